//! Answers, in the second and the third version of the protocol.

use std::io::Write as _;

use crate::serve::value::decimal::text_of;

/// The largest reply, in bytes. A short request can ask for a long value many times.
pub(super) const LONGEST: usize = 512 << 20;

/// The bytes that are sent to a client. Commands append their answers.
#[derive(Debug, Default)]
pub(super) struct Reply {
    pub(super) bytes: Vec<u8>,
    /// True if the client has asked for the third version of the protocol.
    pub(super) is_resp3: bool,
    /// True if a part was left out because the reply would be too long.
    pub(super) is_too_long: bool,
}

impl Reply {
    fn head(&mut self, kind: u8, number: impl itoa::Integer) {
        self.bytes.push(kind);
        self.bytes.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
        self.end();
    }

    fn end(&mut self) {
        self.bytes.extend_from_slice(b"\r\n");
    }

    pub(super) fn ok(&mut self) {
        self.bytes.extend_from_slice(b"+OK\r\n");
    }

    pub(super) fn simple(&mut self, text: &str) {
        _ = write!(self.bytes, "+{text}\r\n");
    }

    pub(super) fn error(&mut self, message: &str) {
        // A line break would end the error early, and the client would read the rest as another
        // answer.
        _ = write!(self.bytes, "-{}\r\n", message.replace(['\r', '\n'], " "));
    }

    pub(super) fn number(&mut self, number: impl itoa::Integer) {
        self.head(b':', number);
    }

    pub(super) fn flag(&mut self, is_true: bool) {
        self.number(u8::from(is_true));
    }

    pub(super) fn bulk(&mut self, bytes: &[u8]) {
        // The command replaces the whole answer by an error.
        if self.bytes.len() + bytes.len() > LONGEST {
            self.is_too_long = true;
            return;
        }
        self.head(b'$', bytes.len());
        self.bytes.extend_from_slice(bytes);
        self.end();
    }

    /// Appends a line that is already encoded.
    pub(super) fn line(&mut self, line: &[u8]) {
        if self.bytes.len() + line.len() > LONGEST {
            self.is_too_long = true;
            return;
        }
        self.bytes.extend_from_slice(line);
    }

    pub(super) fn float(&mut self, float: f64) {
        if self.is_resp3 {
            _ = write!(self.bytes, ",{}\r\n", text_of(float));
        } else {
            // The second version has no type for such numbers.
            self.bulk(text_of(float).as_bytes());
        }
    }

    pub(super) fn null(&mut self) {
        self.bytes.extend_from_slice(if self.is_resp3 { b"_\r\n" } else { b"$-1\r\n" });
    }

    /// Appends a missing list. The second version of the protocol distinguishes it from a missing
    /// string.
    pub(super) fn no_list(&mut self) {
        self.bytes.extend_from_slice(if self.is_resp3 { b"_\r\n" } else { b"*-1\r\n" });
    }

    pub(super) fn maybe(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    pub(super) fn list(&mut self, len: usize) {
        self.head(b'*', len);
    }

    /// Begins a map with `len` pairs.
    pub(super) fn map(&mut self, len: usize) {
        // The second version has no maps. Keys and values alternate in a list.
        if self.is_resp3 { self.head(b'%', len) } else { self.list(len * 2) }
    }

    pub(super) fn set(&mut self, len: usize) {
        self.head(if self.is_resp3 { b'~' } else { b'*' }, len);
    }

    /// Begins a message that is not an answer to a request.
    pub(super) fn push(&mut self, len: usize) {
        self.head(if self.is_resp3 { b'>' } else { b'*' }, len);
    }

    /// Appends a text for people.
    pub(super) fn text(&mut self, text: &str) {
        if self.is_resp3 {
            // The length includes the format, `txt:`.
            self.head(b'=', text.len() + 4);
            self.bytes.extend_from_slice(b"txt:");
            self.bytes.extend_from_slice(text.as_bytes());
            self.end();
        } else {
            self.bulk(text.as_bytes());
        }
    }

    pub(super) fn bulks<B: AsRef<[u8]>>(&mut self, all: &[B]) {
        self.list(all.len());
        all.iter().for_each(|bytes| self.bulk(bytes.as_ref()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_value_that_is_asked_for_many_times_is_bounded_in_memory() {
        let (mut reply, text) = (Reply::default(), vec![b'x'; 64 << 20]);
        (0..100).for_each(|_| reply.bulk(&text));
        assert!(reply.is_too_long && reply.bytes.len() <= LONGEST);
    }
}
