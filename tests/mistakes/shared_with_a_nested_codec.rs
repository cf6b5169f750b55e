//! A shared record with a nested one that would refuse unknown fields.
//!
//! at most: 1
//! says: `rejoin::Map<u32, Card>` cannot be in a shared record
//! says: for a nested record, write `#[derive(Shared)]` on it too

rejoin::record! {
    #[derive(Shared)]
    struct Board {
        cards: rejoin::Map<u32, Card>,
    }

    #[derive(Codec)]
    struct Card {
        votes: rejoin::Counter,
    }
}

fn main() {}
