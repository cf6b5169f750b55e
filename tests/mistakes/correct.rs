//! No mistake: this compiles.

use rejoin::sync::{Config, Link};
use rejoin::{Counter, LwwRegister, Map, OrSet, Replica, record};

record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Cart {
        items: OrSet<String>,
        note: LwwRegister<String>,
        visits: Map<u8, Counter>,
    }
}

record! { #[derive(Shared)] struct Notes { items: OrSet<String>, visits: Counter, note: rejoin::Text } }

fn main() {
    Replica::<Notes>::new().edit(|notes| notes.note.push("tea"));
    let mut phone = Replica::<Cart>::new();
    let mut laptop = Replica::<Cart>::new();
    laptop.apply(phone.edit(|cart| cart.items.insert("tea".into())).delta);
    let mut link = Link::new(7, Config::default());
    while let Some(frame) = link.poll_frame(&mut phone, 0) {
        println!("{} bytes", frame.len());
    }
}
