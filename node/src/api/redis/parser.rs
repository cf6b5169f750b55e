//! Requests: a list of byte strings, or a line of words.
//!
//! ```text
//! *2\r\n $3\r\n GET\r\n $4\r\n na      a list of two parts, of which the second is incomplete
//! ^              ^            ^
//! forgotten so   parts[0]     at       the next call continues here, with len = 4 and missing = 1
//! far
//! ```

use std::ops::Range;

use smallvec::SmallVec;

use crate::peers::strangers;

/// The maximum number of bytes and parts of a request.
const MAX_REQUEST_BYTES: usize = 64 << 20;
const MAX_PARTS: i64 = 1 << 22;
/// The limit for clients that have not sent the password. It is that of Redis.
const MAX_PARTS_UNAUTHENTICATED: i64 = 10;
const MAX_LINE_BYTES: usize = 1 << 16;
/// The capacity of the input, as a multiple of the bytes that have arrived.
const MAX_GROWTH: usize = 4;

/// The input of a client. Each byte is read once, even if the input arrives byte by byte.
#[derive(Default)]
pub(super) struct Reader {
    pub(super) input: Vec<u8>,
    /// The number of bytes that have been read.
    at: usize,
    /// The number of bytes after `at` that were searched for the end of a line.
    searched: usize,
    /// The positions of the parts of an incomplete request, and the number of parts that are
    /// missing.
    parts: Vec<Range<usize>>,
    missing: i64,
    /// The length of the next part, once it is known.
    len: Option<usize>,
    /// The size of the parts, in bytes.
    size: usize,
    /// The words of a line, without their quotes and escapes.
    words: Vec<u8>,
}

/// Input that is no request. The messages are those of Redis.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProtocolError {
    #[error("too big inline request")]
    LongLine,
    #[error("too big bulk count string")]
    LongCount,
    #[error("invalid multibulk length")]
    Count,
    #[error("unauthenticated multibulk length")]
    UnauthenticatedCount,
    #[error("expected '$', got '{0}'")]
    NoBulk(char),
    #[error("invalid bulk length")]
    Length,
    #[error("unauthenticated bulk length")]
    UnauthenticatedLength,
    #[error("unbalanced quotes in request")]
    Quotes,
}

/// The parts of a request.
pub(super) type Parts<'a> = SmallVec<&'a [u8], 8>;

impl Reader {
    /// Appends input. The buffer for a long part grows in few steps to the announced length, with room for `ahead`
    /// further bytes. Doubling would leave as much memory behind, and might take twice the length.
    pub(super) fn extend(&mut self, bytes: &[u8], ahead: usize) {
        let needed = self.input.len() + bytes.len();
        if let Some(len) = self.len.filter(|len| *len > ahead && needed > self.input.capacity()) {
            // Earlier parts count twice, or each of many would move all others. A client may never send this one.
            let capacity = (2 * self.at + len + ahead).min(MAX_GROWTH.saturating_mul(needed));
            self.input.reserve_exact(capacity.saturating_sub(self.input.len()));
        }
        self.input.extend_from_slice(bytes);
    }

    /// Returns the first word of an incomplete request, and its estimated size.
    pub(super) fn incomplete(&self) -> Option<(&[u8], usize)> {
        let name = self.parts.first().filter(|_| self.missing > 0)?;
        let unannounced = (self.at / self.parts.len()).saturating_mul(self.missing as usize - 1);
        Some((&self.input[name.clone()], self.size.saturating_add(unannounced)))
    }

    /// Returns a number of further bytes that most likely belong to the incomplete request.
    pub(super) fn expected(&self) -> usize {
        let announced = self.len.map_or(0, |len| (self.at + len).saturating_sub(self.input.len()));
        announced.max(self.incomplete().map_or(0, |(_, size)| size.saturating_sub(self.input.len()) / 2))
    }

    /// Returns the next request, or `None` if it is incomplete. An empty request has no answer.
    pub(super) fn request(&mut self, is_unauthenticated: bool) -> Result<Option<Parts<'_>>, ProtocolError> {
        let (max_bytes, max_parts) = if is_unauthenticated {
            (strangers::MAX_BYTES, MAX_PARTS_UNAUTHENTICATED)
        } else {
            (MAX_REQUEST_BYTES, MAX_PARTS)
        };
        if self.missing == 0 {
            self.parts.clear();
            self.size = 0;
            let count = if let Some(count) = self.short_line(b'*') {
                count.into()
            } else {
                let Some(line) = self.line(ProtocolError::LongLine)? else { return Ok(None) };
                let Some(count) = self.input[line.clone()].strip_prefix(b"*") else {
                    return self.words(line).map(Some);
                };
                number(count).ok_or(ProtocolError::Count)?
            };
            if count > max_parts {
                return Err(if is_unauthenticated {
                    ProtocolError::UnauthenticatedCount
                } else {
                    ProtocolError::Count
                });
            }
            // As in Redis, a negative count is an empty request.
            self.missing = count.max(0);
        }
        while self.missing > 0 {
            let len = if let Some(len) = self.len {
                len
            } else if let Some(len) = self.short_line(b'$').map(usize::from) {
                if len > MAX_REQUEST_BYTES - self.size {
                    return Err(ProtocolError::Length);
                }
                self.size += len;
                *self.len.insert(len)
            } else {
                let Some(line) = self.line(ProtocolError::LongCount)? else { return Ok(None) };
                let line = &self.input[line];
                let Some(len) = line.strip_prefix(b"$") else {
                    let first = line.first().map_or(' ', |byte| char::from(*byte));
                    return Err(ProtocolError::NoBulk(first));
                };
                let len = number(len).and_then(|len| usize::try_from(len).ok());
                let len = len
                    // All parts together must stay within the limit for a request.
                    .filter(|len| is_unauthenticated || *len <= MAX_REQUEST_BYTES - self.size)
                    .ok_or(ProtocolError::Length)?;
                // With the password, the check above has bounded the length already.
                if len > max_bytes {
                    return Err(ProtocolError::UnauthenticatedLength);
                }
                self.size += len;
                *self.len.insert(len)
            };
            // Nothing is reserved for the part: a client may announce it, and never send it.
            if self.input.len() < self.at + len + 2 {
                return Ok(None);
            }
            self.parts.push(self.at..self.at + len);
            // As in Redis, the line break after a part is skipped without a check.
            self.at += len + 2;
            (self.len, self.missing) = (None, self.missing - 1);
        }
        // `collect` would build the parts elsewhere, and copy them.
        let mut parts = Parts::with_capacity(self.parts.len());
        self.parts.iter().for_each(|part| parts.push(&self.input[part.clone()]));
        Ok(Some(parts))
    }

    /// Takes the request after a complete one, if it has arrived and is wanted.
    pub(super) fn request_if(&mut self, mut is_wanted: impl FnMut(&[&[u8]]) -> bool) -> Option<Vec<Vec<u8>>> {
        let at = self.at;
        let request =
            self.request(false).ok().flatten().filter(|args| is_wanted(args)).map(|args| owned(&args));
        if request.is_none() {
            (self.at, self.searched, self.missing, self.len) = (at, 0, 0, None);
        }
        request
    }

    /// Returns true if the request after a complete one has arrived and is wanted. It is not taken.
    pub(super) fn is_next(&mut self, mut is_wanted: impl FnMut(&[&[u8]]) -> bool) -> bool {
        let mut is_next = false;
        self.request_if(|args| {
            is_next = is_wanted(args);
            false
        });
        is_next
    }

    /// Removes the bytes of the requests that have been read. The positions in an incomplete one
    /// move with the bytes. A buffer of up to `spare` bytes is kept for the next requests.
    pub(super) fn forget(&mut self, spare: usize) {
        let done =
            if self.missing > 0 { self.parts.first().map_or(self.at, |part| part.start) } else { self.at };
        if done == self.input.len() {
            self.input.clear();
        } else if done > 0 {
            self.input.drain(..done);
        }
        // One large request must not keep its memory as long as the client is connected.
        if self.input.capacity() > spare && self.input.len() < self.input.capacity() / 4 {
            // Unlike `shrink_to`, a copy leaves no small block among the large ones.
            self.input = self.input.clone();
        }
        if self.missing == 0 && self.parts.capacity() * size_of::<Range<usize>>() > spare {
            self.parts = Vec::new();
        }
        self.at -= done;
        self.parts
            .iter_mut()
            .for_each(|part| *part = part.start.saturating_sub(done)..part.end.saturating_sub(done));
    }

    /// Reads the next line if it consists of `kind` and one or two digits, as nearly all do.
    #[inline]
    fn short_line(&mut self, kind: u8) -> Option<u8> {
        let (number, len) = match *self.input[self.at..].strip_prefix(&[kind])? {
            [one @ b'0'..=b'9', b'\r', b'\n', ..] => (one - b'0', 4),
            [ten @ b'0'..=b'9', one @ b'0'..=b'9', b'\r', b'\n', ..] => (10 * (ten - b'0') + (one - b'0'), 5),
            _ => return None,
        };
        (self.at, self.searched) = (self.at + len, 0);
        Some(number)
    }

    /// Returns the position of the next line without its end; `None` if it is incomplete.
    fn line(&mut self, too_long: ProtocolError) -> Result<Option<Range<usize>>, ProtocolError> {
        let begin = self.at;
        // The search continues where it ended, so each byte is searched once.
        let Some(end) = self.input[begin + self.searched..].iter().position(|byte| *byte == b'\n') else {
            self.searched = self.input.len() - begin;
            // A line that never ends must not fill the memory.
            return if self.searched < MAX_LINE_BYTES { Ok(None) } else { Err(too_long) };
        };
        let end = begin + core::mem::take(&mut self.searched) + end;
        self.at = end + 1;
        Ok(Some(begin..if self.input[begin..end].ends_with(b"\r") { end - 1 } else { end }))
    }

    /// Returns the words of a line. A word in quotes can contain spaces and escapes.
    fn words(&mut self, line: Range<usize>) -> Result<Parts<'_>, ProtocolError> {
        self.words.clear();
        let mut rest = self.input[line].iter().copied().peekable();
        let mut ends = Vec::new();
        loop {
            while rest.next_if(u8::is_ascii_whitespace).is_some() {}
            let Some(first) = rest.next() else { break };
            let begin = self.words.len();
            if first == b'"' || first == b'\'' {
                loop {
                    match rest.next().ok_or(ProtocolError::Quotes)? {
                        byte if byte == first => break,
                        b'\\' => {
                            let escaped = rest.next().ok_or(ProtocolError::Quotes)?;
                            match escaped {
                                // Between single quotes, only the quote itself can be escaped.
                                _ if first == b'\'' && escaped != b'\'' => {
                                    self.words.extend([b'\\', escaped])
                                }
                                b'x' => {
                                    let digit =
                                        |byte: Option<u8>| char::from(byte.unwrap_or(b' ')).to_digit(16);
                                    let pair = digit(rest.next()).zip(digit(rest.next()));
                                    let (high, low) = pair.ok_or(ProtocolError::Quotes)?;
                                    self.words.push(u8::try_from(high * 16 + low).unwrap_or_default());
                                }
                                b'n' => self.words.push(b'\n'),
                                b'r' => self.words.push(b'\r'),
                                b't' => self.words.push(b'\t'),
                                b'b' => self.words.push(8),
                                b'a' => self.words.push(7),
                                other => self.words.push(other),
                            }
                        }
                        byte => self.words.push(byte),
                    }
                }
                // As in Redis, only a space or the end of the line may follow the closing quote.
                if rest.peek().is_some_and(|byte| !byte.is_ascii_whitespace()) {
                    return Err(ProtocolError::Quotes);
                }
            } else {
                self.words.push(first);
                self.words.extend(std::iter::from_fn(|| rest.next_if(|byte| !byte.is_ascii_whitespace())));
            }
            ends.push(begin..self.words.len());
        }
        Ok(ends.into_iter().map(|word| &self.words[word]).collect())
    }
}

fn number(digits: &[u8]) -> Option<i64> {
    str::from_utf8(digits).ok()?.parse().ok()
}

pub(super) fn borrowed(request: &[Vec<u8>]) -> Parts<'_> {
    request.iter().map(Vec::as_slice).collect()
}

pub(super) fn owned(args: &[&[u8]]) -> Vec<Vec<u8>> {
    args.iter().map(|argument| argument.to_vec()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(input: &[u8]) -> (Vec<Vec<String>>, Option<String>) {
        let (mut reader, mut found) = (Reader { input: input.to_vec(), ..Reader::default() }, Vec::new());
        loop {
            match reader.request(false) {
                Ok(Some(parts)) => {
                    found.push(parts.iter().map(|part| String::from_utf8(part.to_vec()).unwrap()).collect());
                }
                Ok(None) => return (found, None),
                Err(error) => return (found, Some(error.to_string())),
            }
        }
    }

    #[test]
    fn many_long_parts_move_the_buffer_few_times() {
        let (mut reader, mut capacities) = (Reader::default(), std::collections::BTreeSet::new());
        let input = ["*1000\r\n".into(), format!("$500\r\n{:500}\r\n", "").repeat(1_000)].concat();
        for piece in input.as_bytes().chunks(100) {
            reader.extend(piece, 100);
            reader.request(false).unwrap();
            capacities.insert(reader.input.capacity());
        }
        assert!(capacities.len() < 20, "{capacities:?}");
    }

    #[test]
    fn the_buffer_for_a_long_part_follows_its_bytes_up_to_its_length() {
        let (mut reader, piece) = (Reader::default(), [b'x'; 1_000]);
        reader.extend(b"*1\r\n$1100000\r\n", piece.len());
        for _ in 0..1_100 {
            assert!(reader.request(false).unwrap().is_none());
            reader.extend(&piece, piece.len());
            assert!(reader.input.capacity() <= (MAX_GROWTH * reader.input.len()).min(1_102_000));
        }
        reader.extend(b"\r\n", piece.len());
        assert_eq!(reader.request(false).unwrap().unwrap()[0].len(), 1_100_000);
    }

    #[test]
    fn requests_are_lists_or_lines() {
        let input = b"*2\r\n$3\r\nGET\r\n$4\r\na\r\nb\r\nset k  \"a b\\x41\\n\" 'it\\'s' \r\n\r\n*0\r\n*1\r\n$4\r\nPI";
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<String>>();
        let expected =
            vec![words(&["GET", "a\r\nb"]), words(&["set", "k", "a bA\n", "it's"]), words(&[]), words(&[])];
        assert_eq!(read(input), (expected, None));
        for end in 0..input.len() {
            assert!(read(&input[..end]).1.is_none(), "the rest is on its way");
        }
    }

    /// Reading the request from its beginning for each byte would take hours here.
    #[test]
    fn a_request_that_arrives_byte_by_byte_is_read_once() {
        let parts = 1 << 16;
        let input =
            [format!("*{parts}\r\n"), "$1\r\nx\r\n".repeat(parts), "a".repeat(60_000), "\n".into()].concat();
        let (mut reader, mut found) = (Reader::default(), Vec::new());
        for byte in input.bytes() {
            reader.input.push(byte);
            while let Some(parts) = reader.request(false).unwrap().map(|parts| parts.len()) {
                found.push(parts);
                reader.forget(1 << 16);
            }
        }
        assert_eq!((found, reader.input.len()), (vec![parts, 1], 0));
    }

    #[test]
    fn places_move_when_earlier_requests_are_forgotten() {
        let mut reader =
            Reader { input: b"PING\r\n*2\r\n$4\r\nECHO\r\n$5\r\nhe".to_vec(), ..Reader::default() };
        assert_eq!(reader.request(false).unwrap().unwrap()[..], [b"PING"]);
        assert!(reader.request(false).unwrap().is_none());
        reader.forget(1 << 16);
        reader.input.extend(b"llo\r\n");
        assert_eq!(reader.request(false).unwrap().unwrap()[..], [&b"ECHO"[..], b"hello"]);
        reader.forget(1 << 16);
        assert!(reader.input.is_empty());
    }

    #[test]
    fn lengths_are_bounded_before_anything_is_kept() {
        for (input, error) in [
            (&b"*1\r\n$1000000000\r\n"[..], "invalid bulk length"),
            (b"*1\r\n$-1\r\n", "invalid bulk length"),
            (b"*10000000\r\n", "invalid multibulk length"),
            (b"*x\r\n", "invalid multibulk length"),
            (b"*1\r\n:5\r\n", "expected '$', got ':'"),
            (b"set a \"b\r\n", "unbalanced quotes in request"),
            ("a".repeat(1 << 16).as_bytes(), "too big inline request"),
        ] {
            assert_eq!(read(input), (vec![], Some(error.to_owned())));
        }
        let mut reader = Reader { input: b"*100\r\n".to_vec(), ..Reader::default() };
        assert_eq!(reader.request(true).unwrap_err().to_string(), "unauthenticated multibulk length");
        let mut reader = Reader { input: b"*1\r\n$20000\r\n".to_vec(), ..Reader::default() };
        assert_eq!(reader.request(true).unwrap_err().to_string(), "unauthenticated bulk length");
    }
}
