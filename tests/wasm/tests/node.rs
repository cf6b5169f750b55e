//! The tables of the documentation and the records, in WebAssembly.
#![cfg(target_family = "wasm")]

#[macro_use]
extern crate wasm_tests;

#[path = "../../it"]
mod it {
    mod records;
    mod semantics;
}

use rejoin::{LwwRegister, Replica};

#[test]
fn the_clock_and_random_ids_are_those_of_javascript() {
    let mut replica = Replica::<LwwRegister<u8>>::new();
    let before = js_sys::Date::now() as u64;
    replica.edit(|register| register.set(1));
    let after = js_sys::Date::now() as u64;
    assert!((before..=after).contains(&replica.written_at().unwrap()));
    assert_ne!(replica.id(), Replica::<LwwRegister<u8>>::new().id());
}
