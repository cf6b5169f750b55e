//! The result of a story, for people and as JSON.

use rejoin::sim::Report;
use serde::{Serialize, Serializer};

/// The figures of a story.
#[derive(Clone, Default, PartialEq, Serialize)]
pub(crate) struct Summary {
    pub(crate) story: &'static str,
    pub(crate) seed: u64,
    /// The number of nodes that run at the end.
    pub(crate) replicas: usize,
    pub(crate) converged: bool,
    /// The duration of the repair, in round trips of mean delay, rounded up.
    pub(crate) rounds: u64,
    pub(crate) bytes: u64,
    pub(crate) frames: u64,
    pub(crate) writes: u64,
    /// The time from the end of all faults until all nodes were equal.
    pub(crate) repair_ms: u64,
    /// The conditions that did not hold.
    pub(crate) violations: Vec<String>,
    /// The figures that only this story has.
    #[serde(serialize_with = "rounded")]
    pub(crate) measured: Vec<(&'static str, f64)>,
}

impl Summary {
    /// Collects the figures of a run. `mean` is the mean delay of a frame.
    pub(crate) fn new(story: &'static str, report: &Report, repair_ms: u64, mean: u64) -> Self {
        Summary {
            story,
            seed: report.seed,
            replicas: report.replicas,
            converged: report.converged,
            // A round trip takes two frames.
            rounds: repair_ms.div_ceil(2 * mean.max(1)),
            bytes: report.bytes,
            frames: report.frames,
            writes: report.writes,
            repair_ms,
            violations: report.violations.iter().map(ToString::to_string).collect(),
            measured: Vec::new(),
        }
    }

    /// Returns true if the nodes were equal at the end, and every condition held.
    pub(crate) fn has_passed(&self) -> bool {
        self.converged && self.violations.is_empty()
    }
}

/// Writes figures as an object, in their order.
fn rounded<S: Serializer>(figures: &[(&'static str, f64)], serializer: S) -> Result<S::Ok, S::Error> {
    // JSON has no infinite numbers, and three decimals are enough for people.
    let round = |value: f64| if value.is_finite() { (value * 1e3).round() / 1e3 } else { 0.0 };
    serializer.collect_map(figures.iter().map(|(name, value)| (name, round(*value))))
}

/// Returns the exit status: 0 if every story went well, else 1.
pub(crate) fn exit_code(summaries: &[Summary]) -> u8 {
    u8::from(!summaries.iter().all(Summary::has_passed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_violation_is_an_exit_code() {
        let well = Summary { story: "nodes", converged: true, ..Summary::default() };
        let apart = Summary { converged: false, ..well.clone() };
        let bad = Summary { violations: vec!["sold \"twice\"".into()], ..well.clone() };
        assert_eq!(exit_code(&[]), 0);
        assert_eq!(exit_code(&[well.clone(), well.clone()]), 0);
        assert_eq!(exit_code(&[well.clone(), apart, well.clone()]), 1);
        assert_eq!(exit_code(&[well, bad.clone()]), 1);
        let measured = vec![("third", 1.0 / 3.0), ("endless", f64::INFINITY)];
        let json = serde_json::to_value(Summary { measured, ..bad }).unwrap();
        assert_eq!(json["measured"], serde_json::json!({ "third": 0.333, "endless": 0.0 }));
        assert_eq!(json["violations"][0], "sold \"twice\"");
    }
}
