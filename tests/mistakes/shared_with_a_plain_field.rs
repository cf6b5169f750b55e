//! A shared record with a plain lattice as a field.
//!
//! at most: 4
//! says: a plain lattice cannot be in a record or a map
//! says: write `Counter` instead of `GCounter`

rejoin::record! {
    #[derive(Shared)]
    struct Shop {
        visits: rejoin::GCounter,
    }
}

fn main() {}
