//! The names of replicas as names of files.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Returns a name for a file, also on systems that ignore case.
pub(super) fn escaped(name: &str) -> String {
    let escape = |byte| if is_plain(byte) { char::from(byte).into() } else { format!("%{byte:02x}") };
    name.bytes().map(escape).collect()
}

fn is_plain(byte: u8) -> bool {
    // Capital letters are escaped: on some systems `Cart` and `cart` are one file.
    byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte)
}

/// Returns the name of the replica and the log of a snapshot, from the name of its file without the
/// end.
pub(super) fn parse(name: &str) -> Option<(String, u64)> {
    let (escaped, log) = name.rsplit_once('.')?;
    let (mut bytes, mut rest) = (Vec::new(), escaped.as_bytes());
    while let Some((byte, more)) = rest.split_first() {
        rest = more;
        if *byte != b'%' {
            bytes.push(*byte);
            continue;
        }
        let (digits, more) = rest.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(core::str::from_utf8(digits).ok()?, 16).ok()?);
        rest = more;
    }
    Some((String::from_utf8(bytes).ok()?, log.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_replicas_become_names_of_files_and_back() {
        for name in ["cart", "Cart", "a/b", "", "..", "ä", "%41", "a.b"] {
            let escaped = escaped(name);
            assert!(escaped.bytes().all(|byte| byte == b'%' || is_plain(byte)));
            assert_eq!(parse(&format!("{escaped}.7")), Some((String::from(name), 7)));
        }
        assert!(["a", "a.b", "%4.1", "%zz.1"].iter().all(|name| parse(name).is_none()));
    }
}
