//! The formats in which values are encoded, and the conditions for each.

use std::fmt::Debug;

use rejoin::Codec;
use rejoin::codec::{DecodeError, Limits};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::MEMORY;

/// A format of serde. JSON describes itself; postcard consists of lengths and raw bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// `serde_json`.
    Json,
    /// `postcard`.
    Postcard,
}

impl Format {
    const ALL: [Format; 2] = [Format::Json, Format::Postcard];

    /// Encodes a value.
    ///
    /// # Panics
    ///
    /// If the value cannot be encoded, which does not happen to types of this crate.
    pub fn encode<T: Serialize>(self, value: &T) -> Vec<u8> {
        match self {
            Format::Json => serde_json::to_vec(value).expect("types of this crate can be encoded"),
            Format::Postcard => postcard::to_vec(value).expect("types of this crate can be encoded"),
        }
    }

    /// Decodes bytes. Returns the message of the error if they are not valid.
    pub(crate) fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, String> {
        match self {
            Format::Json => serde_json::from_slice(bytes).map_err(|error| error.to_string()),
            Format::Postcard => match postcard::take_from_bytes(bytes) {
                Ok((value, [])) => Ok(value),
                Ok(_) => Err("bytes are left over".to_string()),
                Err(error) => Err(error.to_string()),
            },
        }
    }

    /// Decodes bytes like [`decode`](Self::decode), and checks that memory is in proportion to
    /// them, whatever lengths they contain.
    pub(crate) fn decode_within_bounds<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, String> {
        // Serde reserves at most a mebibyte for a length that it reads.
        within_bounds((5 << 18) + 256 * bytes.len(), || self.decode(bytes))
    }
}

/// Returns limits without any memory beyond the proportion to the bytes.
pub(crate) fn limits() -> Limits {
    let mut limits = Limits::default();
    limits.memory = 0;
    limits
}

/// Decodes bytes of the binary format, and checks that memory is in proportion to them.
pub(crate) fn decode_own<T: Codec>(bytes: &[u8]) -> Result<T, DecodeError> {
    // The constant part is for a block of the input, and for the values in it.
    within_bounds((1 << 16) + 256 * bytes.len(), || T::decode_within(bytes, &limits()))
}

fn within_bounds<T>(bound: usize, decode: impl FnOnce() -> T) -> T {
    let before = MEMORY.current_usage();
    MEMORY.reset_peak_usage();
    let value = decode();
    let taken = MEMORY.peak_usage().saturating_sub(before);
    assert!(taken <= bound, "decoding took {taken} bytes, of which at most {bound} can be needed");
    value
}

/// Checks that a value is decoded to an equal one, which is encoded to the same bytes.
///
/// # Panics
///
/// If they differ.
pub(crate) fn survives_in<T: Serialize + DeserializeOwned + PartialEq + Debug>(format: Format, value: &T) {
    let bytes = format.encode(value);
    match format.decode::<T>(&bytes) {
        Ok(back) => {
            assert_eq!(&back, value, "{format:?} changes the value");
            assert_eq!(format.encode(&back), bytes, "equal values, different {format:?}");
        }
        // A deep value that was decoded from postcard may exceed the recursion limit of JSON.
        Err(error) if format == Format::Json && error.contains("recursion limit") => {}
        Err(error) => panic!("an encoded value cannot be decoded from {format:?}: {error}\n{value:?}"),
    }
}

/// Checks the round trip of a value in every format of serde.
///
/// # Panics
///
/// If the values or the bytes differ.
pub(crate) fn survives<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    Format::ALL.iter().for_each(|format| survives_in(*format, value));
}

/// Checks the round trip of a value in the binary format.
///
/// # Panics
///
/// If the values or the bytes differ.
pub(crate) fn survives_in_own<T: Codec + PartialEq + Debug>(value: &T) {
    let bytes = value.encode();
    match T::decode(&bytes) {
        Ok(back) => {
            assert_eq!(&back, value, "the binary format changes the value");
            assert_eq!(back.encode(), bytes, "equal values, different bytes");
        }
        Err(error) => panic!("an encoded value cannot be decoded: {error}\n{value:?}"),
    }
}
