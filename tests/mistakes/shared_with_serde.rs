//! A shared record that derives a trait of serde.
//!
//! at most: 1
//! says: a `Shared` record cannot derive `Serialize`

rejoin::record! {
    #[derive(Serialize, Shared)]
    struct Shop {
        visits: rejoin::Counter,
    }
}

fn main() {}
