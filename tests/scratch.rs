#![allow(missing_docs, dead_code)]
#[path = "it"]
mod it {
    pub mod moves;
}
fn cases<N: std::str::FromStr>(moderate: N) -> N {
    std::env::var("REJOIN_CASES").ok().and_then(|cases| cases.parse().ok()).unwrap_or(moderate)
}
