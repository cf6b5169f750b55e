//! A shared record with a group, which would settle.
//!
//! at most: 1
//! says: `Group<Counter>` cannot be in a shared record
//! says: a `Group` settles

rejoin::record! {
    #[derive(Shared)]
    struct Shop {
        visits: rejoin::sync::Group<rejoin::Counter>,
    }
}

fn main() {}
