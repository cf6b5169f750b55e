//! Answers, in RESP2 and RESP3.

use std::io::Write as _;

use crate::db::budget::{FREE_BYTES, Lease, is_capacity_free};
use crate::keyspace::database::name_of;
use crate::keyspace::entry::Value;
use crate::keyspace::entry::decimal::text_of;
use crate::keyspace::entry::pages::Text;

/// The size up to which a reply grows by doubling.
const MAX_COPIED_BYTES: usize = 4 << 20;

/// The bytes that are sent to a client. Commands append their answers.
#[derive(Default)]
pub(super) struct Reply {
    pub(super) bytes: Vec<u8>,
    pub(super) lease: Lease,
    /// True if the client has asked for RESP3.
    pub(super) is_resp3: bool,
    /// True if a part was left out because the lease could not grow. So is everything after it.
    pub(super) is_too_long: bool,
    /// True while an answer is appended in any case, since it may be all that is left of a value.
    pub(super) is_vital: bool,
}

impl Reply {
    /// Returns true if the reply has less than `max_bytes`, and room for another short answer.
    pub(super) fn has_room(&mut self, max_bytes: usize) -> bool {
        self.bytes.len() < max_bytes
            && !self.is_too_long
            && self.lease.cover(self.bytes.len() + FREE_BYTES / 2)
    }

    /// Removes everything after the first `len` bytes, and frees its memory.
    pub(super) fn discard(&mut self, len: usize) {
        self.bytes.truncate(len);
        self.bytes.shrink_to_fit();
        self.lease.set(len);
        self.is_too_long = false;
    }

    /// Appends bytes that are already encoded.
    #[inline]
    pub(super) fn put(&mut self, bytes: &[u8]) {
        if self.reserve(bytes.len()) {
            rejoin::codec::append(&mut self.bytes, bytes);
        }
    }

    /// Makes room for further bytes. Returns false if they must be left out.
    #[inline]
    pub(super) fn reserve(&mut self, more: usize) -> bool {
        let len = self.bytes.len() + more;
        self.is_too_long = self.is_too_long || !self.lease.cover(len) && !self.is_vital;
        if !self.is_too_long && len > self.bytes.capacity() {
            self.grow(more);
        }
        !self.is_too_long
    }

    #[cold]
    fn grow(&mut self, more: usize) {
        if self.bytes.len() + more > MAX_COPIED_BYTES && is_capacity_free() {
            // Each doubling would leave a copy that the allocator returns late. Capacity takes no
            // memory until it is written.
            _ = self.bytes.try_reserve_exact(self.lease.limit().saturating_sub(self.bytes.len()));
        }
        // The line break after a large value must not double the buffer.
        self.bytes.reserve(more + 2);
    }

    fn head(&mut self, kind: u8, number: impl itoa::Integer) {
        let mut buffer = itoa::Buffer::new();
        match *buffer.format(number).as_bytes() {
            // With a constant length, the copy needs no call.
            [one] => self.put(&[kind, one, b'\r', b'\n']),
            [ten, one] => self.put(&[kind, ten, one, b'\r', b'\n']),
            ref digits => {
                self.put(&[kind]);
                self.put(digits);
                self.end();
            }
        }
    }

    #[inline]
    fn end(&mut self) {
        self.put(b"\r\n");
    }

    pub(super) fn ok(&mut self) {
        self.put(b"+OK\r\n");
    }

    pub(super) fn simple(&mut self, text: &str) {
        self.put(b"+");
        self.put(text.as_bytes());
        self.end();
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

    /// Appends the answer to `WAIT`, or that to `WAITAOF`.
    pub(super) fn waited(&mut self, has_disk: Option<bool>, others: usize) {
        if let Some(has_disk) = has_disk {
            self.list(2);
            self.flag(has_disk);
        }
        self.number(others);
    }

    pub(super) fn bulk(&mut self, bytes: &[u8]) {
        self.joined([bytes]);
    }

    /// Appends one string that consists of some parts.
    #[inline]
    pub(super) fn joined<const N: usize>(&mut self, parts: [&[u8]; N]) {
        self.head(b'$', parts.iter().map(|part| part.len()).sum::<usize>());
        parts.iter().for_each(|part| self.put(part));
        self.end();
    }

    pub(super) fn string(&mut self, text: &Text<'_>) {
        self.head(b'$', text.len());
        text.pieces().for_each(|piece| self.put(&piece));
        self.end();
    }

    #[inline]
    pub(super) fn value(&mut self, value: &Value<'_>) {
        if let Some(bytes) = value.whole() {
            return self.bulk(bytes);
        }
        self.head(b'$', value.len());
        value.chunks().iter().for_each(|chunk| self.put(chunk));
        self.end();
    }

    pub(super) fn values(&mut self, all: &[Value<'_>]) {
        self.list(all.len());
        all.iter().for_each(|value| self.value(value));
    }

    pub(super) fn maybe_value(&mut self, value: Option<Value<'_>>) {
        match value {
            Some(value) => self.value(&value),
            None => self.null(),
        }
    }

    /// Appends the name of a key, without its database.
    pub(super) fn key(&mut self, key: &[u8]) {
        self.bulk(name_of(key));
    }

    pub(super) fn float(&mut self, float: f64) {
        self.float_text(&text_of(float));
    }

    pub(super) fn float_text(&mut self, text: &str) {
        if self.is_resp3 {
            self.put(format!(",{text}\r\n").as_bytes());
        } else {
            // RESP2 has no type for such numbers.
            self.bulk(text.as_bytes());
        }
    }

    pub(super) fn null(&mut self) {
        self.put(if self.is_resp3 { b"_\r\n" } else { b"$-1\r\n" });
    }

    /// Appends a missing list. RESP2 distinguishes it from a missing string.
    pub(super) fn no_list(&mut self) {
        self.put(if self.is_resp3 { b"_\r\n" } else { b"*-1\r\n" });
    }

    pub(super) fn maybe(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    pub(super) fn maybe_float(&mut self, float: Option<f64>) {
        match float {
            Some(float) => self.float(float),
            None => self.null(),
        }
    }

    pub(super) fn list(&mut self, len: usize) {
        self.head(b'*', len);
    }

    /// Begins a map with `len` pairs.
    pub(super) fn map(&mut self, len: usize) {
        // RESP2 has no maps. Keys and values alternate in a list.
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
            self.put(b"txt:");
            self.put(text.as_bytes());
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
