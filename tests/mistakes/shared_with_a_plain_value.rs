//! A shared record with a plain lattice as a value, whose type is only a name.
//!
//! at most: 1
//! says: `LwwRegister<GCounter>` cannot be in a shared record
//! says: plain lattices such as `GCounter` cannot be keys or values

rejoin::record! {
    #[derive(Shared)]
    struct Shop {
        visits: rejoin::LwwRegister<rejoin::GCounter>,
    }
}

fn main() {}
