//! A shared record with a key whose bytes and order only its own code knows.
//!
//! at most: 1
//! says: `OrSet<Vec<Seat>>` cannot be in a shared record
//! says: an `Element` by hand does not describe its bytes and its order

use rejoin::codec::{DecodeError, Element, Input, Output, Shape};
use rejoin::{OrSet, Replica, element, record};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Rank(std::cmp::Reverse<u8>);

impl Element for Rank {
    fn shape(shape: &mut Shape) {
        u8::shape(shape);
    }

    fn write(&self, out: &mut Output<'_>) {
        self.0.0.write(out);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(Rank(std::cmp::Reverse(input.byte()?)))
    }
}

element! {
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
    enum Seat {
        Ranked(Option<Rank>) = 0,
        Beside(Box<Seat>) = 1,
    }
}

record! {
    #[derive(Shared)]
    struct Hall {
        rows: OrSet<Vec<Seat>>,
    }
}

fn main() {
    Replica::<Hall>::new().edit(|hall| hall.rows.insert(Vec::new()));
}
