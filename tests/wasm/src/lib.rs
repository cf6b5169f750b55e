//! `#[test]` for WebAssembly, under the name that tests for other platforms use.

#[cfg(target_family = "wasm")]
pub use wasm_bindgen_test::wasm_bindgen_test as test;
