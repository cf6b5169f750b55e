//! A record without `derive(Shared)`, where a shared one is expected.
//!
//! at most: 1
//! says: `Shop` is not a shared record
//! says: #[derive(Shared)]

rejoin::record! {
    #[derive(Codec)]
    struct Shop {
        visits: rejoin::Counter,
    }
}

fn open<T: rejoin::Shared>() {}

fn main() {
    open::<Shop>();
}
