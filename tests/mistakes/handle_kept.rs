//! A handle that is used after its transaction. The borrow checker words the error.
//!
//! at most: 2
//! says: `cart` is only valid in the closure body

use rejoin::{OrSet, Replica, record};

record! {
    struct Cart {
        items: OrSet<String>,
    }
}

fn main() {
    let mut phone = Replica::<Cart>::new();
    let mut kept = None;
    phone.edit(|cart| kept = Some(cart));
    kept.unwrap().items.insert("tea".into());
}
