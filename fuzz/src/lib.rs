//! The functions that the fuzz targets run. Each accepts any bytes, and panics if a condition is
//! violated.

pub mod codec;
pub mod costliest;
pub mod crossed;
pub mod decode;
pub mod document;
mod forge;
pub mod forgeries;
pub mod formats;
pub mod frames;
pub mod histories;
pub mod hostile;
pub mod records;
pub mod roots;
mod source;
mod tamper;
mod wire;

/// Counts all memory, so that the tests can tell how much a decoder has taken.
#[global_allocator]
pub(crate) static MEMORY: peak_alloc::PeakAlloc = peak_alloc::PeakAlloc;

/// Defines a fuzz target that runs `$run`; or, without a fuzzer, a program that runs it on files.
#[macro_export]
macro_rules! target {
    ($run:path) => {
        #[cfg(fuzzing)]
        libfuzzer_sys::fuzz_target!(|bytes: &[u8]| $run(bytes));

        #[cfg(not(fuzzing))]
        fn main() {
            for file in std::env::args_os().skip(1) {
                $run(&std::fs::read(&file).expect("a file to run on"));
                println!("{}: no violation", file.display());
            }
        }
    };
}
