//! The checksums that clients send and ask for, beside the MD5.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use crc_fast::{CrcAlgorithm, checksum_combine};
use s3s::checksum::ChecksumHasher;
use s3s::crypto::{Crc32, Crc32c, Crc64Nvme, Sha1, Sha256};
use s3s::{S3Result, s3_error};

use crate::keyspace::objects::manifest::Head;

/// The names of the algorithms, as in `x-amz-checksum-crc32`.
pub(super) const ALGORITHMS: [&str; 5] = ["crc32", "crc32c", "crc64nvme", "sha1", "sha256"];

/// The types of the checksum of a multipart upload: that of the parts' checksums, or that of the content.
pub(super) const COMPOSITE: &str = "COMPOSITE";
pub(super) const FULL_OBJECT: &str = "FULL_OBJECT";

/// Returns the fields for checksums that many types of `s3s` have, in the order of [`ALGORITHMS`].
macro_rules! fields {
    ($it:expr) => {
        [
            &mut $it.checksum_crc32,
            &mut $it.checksum_crc32c,
            &mut $it.checksum_crc64nvme,
            &mut $it.checksum_sha1,
            &mut $it.checksum_sha256,
        ]
    };
}
pub(super) use fields;

/// Writes the checksum of a head into one of those [`fields`].
pub(super) fn fill(fields: [&mut Option<String>; 5], head: &Head) {
    ALGORITHMS.iter().zip(fields).for_each(|(algorithm, field)| *field = of(head, algorithm).map(Into::into));
}

/// Returns the checksums in those fields, with their algorithms.
pub(super) fn take(fields: [&mut Option<String>; 5]) -> impl Iterator<Item = (&'static str, String)> {
    ALGORITHMS.into_iter().zip(fields).filter_map(|(algorithm, field)| Some((algorithm, field.take()?)))
}

/// Returns the checksum of a head, if it has this algorithm.
pub(super) fn of<'a>(head: &'a Head, algorithm: &str) -> Option<&'a str> {
    head.checksum.as_ref().filter(|(name, _)| name == algorithm).map(|(_, value)| &**value)
}

/// Returns the type of a checksum. A composite one ends in the number of parts.
pub(super) fn kind(value: &str) -> &'static str {
    if value.contains('-') { COMPOSITE } else { FULL_OBJECT }
}

pub(super) fn algorithm(name: &str) -> S3Result<&'static str> {
    let known = ALGORITHMS.into_iter().find(|known| known.eq_ignore_ascii_case(name));
    known.ok_or_else(|| s3_error!(NotImplemented, "the checksums are {}", ALGORITHMS.join(", ")))
}

pub(super) fn hasher(algorithm: Option<&str>) -> ChecksumHasher {
    let is = |name| algorithm == Some(name);
    ChecksumHasher {
        crc32: is("crc32").then(Crc32::default),
        crc32c: is("crc32c").then(Crc32c::default),
        crc64nvme: is("crc64nvme").then(Crc64Nvme::default),
        sha1: is("sha1").then(Sha1::default),
        sha256: is("sha256").then(Sha256::default),
        ..ChecksumHasher::default()
    }
}

pub(super) fn finish(hasher: ChecksumHasher) -> Option<(String, String)> {
    let mut all = hasher.finalize();
    take(fields!(all)).next().map(|(algorithm, value)| (algorithm.into(), value))
}

/// Returns the checksum of an object from those of its parts; `None` if a part has none of this algorithm, or
/// if that cannot give this type.
pub(super) fn combine(algorithm: &str, kind: &str, parts: &[Head]) -> Option<String> {
    let decoded = parts.iter().map(|part| STANDARD.decode(of(part, algorithm)?).ok());
    let sums: Vec<Vec<u8>> = decoded.collect::<Option<_>>()?;
    if kind == COMPOSITE {
        let mut hasher = hasher(Some(algorithm));
        hasher.update(&sums.concat());
        return Some(format!("{}-{}", finish(hasher)?.1, parts.len()));
    }
    let (crc, len) = match algorithm {
        "crc32" => (CrcAlgorithm::Crc32IsoHdlc, 4),
        "crc32c" => (CrcAlgorithm::Crc32Iscsi, 4),
        "crc64nvme" => (CrcAlgorithm::Crc64Nvme, 8),
        _ => return None,
    };
    let number = |bytes: &[u8]| bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
    // All three give 0 for no bytes.
    let whole = sums
        .iter()
        .zip(parts)
        .fold(0, |whole, (sum, part)| checksum_combine(crc, whole, number(sum), part.size));
    Some(STANDARD.encode(&whole.to_be_bytes()[8 - len..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_crcs_of_parts_combine_to_that_of_the_content() {
        for algorithm in &ALGORITHMS[..3] {
            let head = |content: &str| {
                let mut hasher = hasher(Some(algorithm));
                hasher.update(content.as_bytes());
                Head { size: content.len() as u64, checksum: finish(hasher), ..Head::default() }
            };
            let combined = combine(algorithm, FULL_OBJECT, &["green ", "tea", ""].map(head));
            assert_eq!(combined.as_deref(), of(&head("green tea"), algorithm));
        }
    }
}
