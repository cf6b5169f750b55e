//! A reader that follows `docs/format.md`, and uses nothing of the crate. It trusts its input.

use std::collections::{BTreeMap, BTreeSet};

use Value::{Bytes, List, Number, Signed, Text, Variant};

/// A value of any type. The derived order is that of keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Value {
    Number(u128),
    Signed(i128),
    Text(String),
    Bytes(Vec<u8>),
    List(Vec<Value>),
    Variant(u8, Vec<Value>),
}

/// A code, the length of an array, and the inner types.
#[derive(Clone, Default)]
struct Type {
    code: u8,
    len: usize,
    parts: Vec<Type>,
}

impl Type {
    fn has_bytes(&self) -> bool {
        match self.code {
            0x01 | 0x11 | 0x14 => self.len > 0 || self.parts.iter().any(Type::has_bytes),
            _ => true,
        }
    }
}

/// The types of the parts of the variants that a column has described.
type Variants = BTreeMap<u8, Vec<Type>>;

/// The bytes that are left to read.
pub(super) struct Untyped<'a>(&'a [u8]);

impl<'a> Untyped<'a> {
    /// Returns a plain value; or the store of a state without settled events, less its dots.
    pub(super) fn decode(bytes: &'a [u8]) -> Value {
        let mut input = Untyped(bytes.strip_prefix(b"rj\x01").unwrap());
        let (kind, of) = (input.byte(), input.types().remove(0));
        let value = if kind == 0 {
            input.value(&of)
        } else {
            let replicas = input.count();
            input.take(16 * replicas);
            (0..replicas).for_each(|_| _ = input.intervals());
            input.version();
            input.stores(&of, 1).remove(0)
        };
        assert!(input.0.is_empty(), "bytes are left");
        value
    }

    fn take(&mut self, n: usize) -> &'a [u8] {
        self.0.split_off(..n).unwrap()
    }

    fn byte(&mut self) -> u8 {
        self.take(1)[0]
    }

    fn number(&mut self) -> u128 {
        let len = self.0.iter().position(|byte| *byte < 0x80).unwrap() + 1;
        self.take(len).iter().rfold(0, |n, byte| n << 7 | u128::from(byte & 0x7F))
    }

    fn signed(&mut self) -> i128 {
        let n = self.number();
        (n >> 1).cast_signed() ^ -(n & 1).cast_signed()
    }

    fn count(&mut self) -> usize {
        self.number().try_into().unwrap()
    }

    fn string(&mut self) -> &'a [u8] {
        let len = self.count();
        self.take(len)
    }

    /// Reads a length, and the types in so many bytes.
    fn types(&mut self) -> Vec<Type> {
        let mut input = Untyped(self.string());
        std::iter::from_fn(|| (!input.0.is_empty()).then(|| input.one_type())).collect()
    }

    fn one_type(&mut self) -> Type {
        let code = self.byte();
        let len = if code == 0x11 { self.count() } else { 0 };
        let parts = match code {
            0x13 | 0x15 | 0x16 | 0x30 => 1,
            0x17 | 0x31 => 2,
            0x14 => self.count(),
            _ => 0,
        };
        Type { code, len, parts: (0..parts).map(|_| self.one_type()).collect() }
    }

    fn value(&mut self, of: &Type) -> Value {
        match of.code {
            0x01 | 0x14 => List(of.parts.iter().map(|part| self.value(part)).collect()),
            0x02 | 0x03 => Number(self.byte().into()),
            0x04..=0x07 | 0x0F | 0x22 => Number(self.number()),
            0x08..=0x0C => Signed(self.signed()),
            0x0D | 0x0E => {
                let mut bytes = self.take(if of.code == 0x0D { 4 } else { 8 }).to_vec();
                if bytes[0] < 0x80 {
                    bytes.iter_mut().for_each(|byte| *byte = !*byte);
                } else {
                    bytes[0] ^= 0x80;
                }
                Bytes(bytes)
            }
            0x10 => text(self.string()),
            0x11 => Bytes(self.take(of.len).into()),
            0x12 | 0x20 => self.id(),
            0x13 => List((0..self.byte()).map(|_| self.value(&of.parts[0])).collect()),
            0x15 => List(blocks(self.count()).flat_map(|n| self.block(&of.parts[0], n)).collect()),
            0x16 | 0x17 => {
                let (mut previous, mut variants) = (None, Variants::new());
                let entries = (0..self.count()).map(|_| {
                    let key = self.key(&of.parts[0], &mut previous, &mut variants);
                    of.parts.get(1).map_or(key.clone(), |value| List(vec![key, self.value(value)]))
                });
                List(entries.collect())
            }
            0x18 => self.variant(&mut Variants::new()),
            0x21 => self.dot(),
            0x23 => List(vec![Number(self.number()), self.id()]),
            0x24 => self.version(),
            0x26 => {
                let byte = self.byte();
                List(vec![Number((byte / 2).into()), List((0..byte % 2).map(|_| self.dot()).collect())])
            }
            code => panic!("{code:#x} does not describe its bytes"),
        }
    }

    fn id(&mut self) -> Value {
        Bytes(self.take(16).into())
    }

    fn dot(&mut self) -> Value {
        List(vec![self.id(), Number(self.number())])
    }

    fn intervals(&mut self) -> Vec<u128> {
        let mut counters = Vec::new();
        for _ in 0..self.count() {
            let first = counters.last().map_or(1, |last| last + 2) + self.number();
            counters.extend(first..=first + self.number());
        }
        counters
    }

    fn version(&mut self) -> Value {
        let mut dots = Vec::new();
        for _ in 0..self.count() {
            let id = self.id();
            dots.extend(self.intervals().into_iter().map(|counter| List(vec![id.clone(), Number(counter)])));
        }
        List(dots)
    }

    fn variant(&mut self, variants: &mut Variants) -> Value {
        let head = self.number();
        let variant = u8::try_from(head >> 1).unwrap();
        let parts = variants.entry(variant).or_default();
        if head & 1 == 1 {
            *parts = self.types();
        }
        Variant(variant, parts.iter().map(|part| self.value(part)).collect())
    }

    fn key(&mut self, of: &Type, previous: &mut Option<Value>, variants: &mut Variants) -> Value {
        let key = match (of.code, &*previous) {
            (0x04..=0x07, Some(Number(n))) => Number(n + self.number() + 1),
            (0x08..=0x0C, Some(Signed(n))) => Signed(n.wrapping_add_unsigned(self.number() + 1)),
            (0x10, Some(Text(before))) => text(&[&before.as_bytes()[..self.count()], self.string()].concat()),
            (0x18, _) => self.variant(variants),
            _ => self.value(of),
        };
        // Floats are kept as their usual bytes here, which have another order.
        assert!(matches!(of.code, 0x0D | 0x0E) || previous.as_ref() < Some(&key), "keys are ascending");
        previous.insert(key).clone()
    }

    fn bits(&mut self, n: usize) -> Vec<bool> {
        let bytes = self.take(n.div_ceil(8));
        (0..n).map(|at| bytes[at / 8] >> (at % 8) & 1 == 1).collect()
    }

    /// Reads a block of a vector.
    fn block(&mut self, of: &Type, n: usize) -> Vec<Value> {
        self.take(if of.has_bytes() { 0 } else { n });
        self.column(of, n)
    }

    fn column(&mut self, of: &Type, n: usize) -> Vec<Value> {
        match of.code {
            0x02 => self.bits(n).into_iter().map(|bit| Number(bit.into())).collect(),
            0x13 => {
                let are_some = self.bits(n);
                let mut values =
                    self.column(&of.parts[0], are_some.iter().filter(|is| **is).count()).into_iter();
                are_some.into_iter().map(|is| List(values.by_ref().take(is.into()).collect())).collect()
            }
            0x14 => {
                let columns: Vec<_> = of.parts.iter().map(|part| self.column(part, n)).collect();
                (0..n).map(|at| List(columns.iter().map(|column| column[at].clone()).collect())).collect()
            }
            0x18 => {
                let mut variants = Variants::new();
                (0..n).map(|_| self.variant(&mut variants)).collect()
            }
            0x04..=0x06 if n >= 128 => {
                self.long(n).into_iter().map(|n| Number(n.cast_unsigned().into())).collect()
            }
            0x08..=0x0B if n >= 128 => self.long(n).into_iter().map(|n| Signed(n.into())).collect(),
            0x22 if n >= 128 => {
                let repeats = if self.byte() == 1 { self.bits(n - 1) } else { vec![false; n - 1] };
                let (bits, mut at) = (self.number(), 0);
                let all = self.long(n - repeats.iter().filter(|is| **is).count());
                let numbers = [true].into_iter().chain(repeats).map(|is_same| {
                    at += usize::from(!is_same);
                    u128::from(all[at].cast_unsigned())
                });
                numbers.map(|n| Number((n >> bits << 16) + n % (1 << bits))).collect()
            }
            0x22 if n > 0 => {
                let mut times = vec![self.number()];
                for is_same in self.bits(n - 1) {
                    let later = if is_same { 0 } else { self.signed() };
                    times.push(times[times.len() - 1].wrapping_add_signed(later));
                }
                times.into_iter().map(Number).collect()
            }
            _ => (0..n).map(|_| self.value(of)).collect(),
        }
    }

    /// Reads a long column of numbers.
    fn long(&mut self, n: usize) -> Vec<i64> {
        let (form, least) = (usize::from(self.byte()), self.signed());
        let (width, mut number) = (form.saturating_sub(2), least);
        let bits = self.bits(n * width);
        let numbers = (0..n).map(|at| {
            number = match form {
                0 => least + self.number().cast_signed(),
                1 => number + self.signed(),
                _ => least + bits[at * width..][..width].iter().rfold(0, |n, bit| n << 1 | i128::from(*bit)),
            };
            i64::from_le_bytes(number.to_le_bytes()[..8].try_into().unwrap())
        });
        numbers.collect()
    }

    /// Reads packed bytes.
    fn packed(&mut self) -> Vec<u8> {
        let n = self.count();
        if n < 128 {
            return self.take(n).into();
        }
        let bits_of =
            |bytes: &'a [u8]| bytes.iter().flat_map(|byte| (0..8).rev().map(move |at| byte >> at & 1));
        let mut head = bits_of(self.string());
        let mut take = |n| head.by_ref().take(n).fold(0, |n, bit| n << 1 | bit);
        let occurring: Vec<u8> = (0..=255).filter(|_| take(1) == 1).collect();
        let frequent: Vec<_> = occurring.iter().copied().filter(|_| take(1) == 1).map(Some).collect();
        // For the frequent byte before, and the length and the value of a code.
        let mut codes = BTreeMap::new();
        for before in [None].iter().chain(&frequent) {
            let lengths = occurring.iter().map(|byte| (if take(1) == 1 { take(4) + 1 } else { 0 }, *byte));
            let mut next = 0_u32;
            for (len, byte) in lengths.filter(|(len, _)| *len > 0).collect::<BTreeSet<_>>() {
                codes.insert((*before, len, next >> (11 - len)), byte);
                next += 1 << (11 - len);
            }
        }
        let mut bytes = Vec::new();
        for quarter in 1..=4 {
            let (mut bits, mut before, mut len, mut code) = (bits_of(self.string()), Some(0), 0, 0);
            while bytes.len() < n.min(quarter * n.div_ceil(4)) {
                (len, code) = (len + 1, code << 1 | u32::from(bits.next().unwrap()));
                if let Some(byte) = codes.get(&(before.filter(|_| frequent.contains(&before)), len, code)) {
                    bytes.push(*byte);
                    (before, len, code) = (Some(*byte), 0, 0);
                }
            }
        }
        bytes
    }

    /// Reads a long block of strings that are keys.
    fn packed_keys(&mut self, n: usize) -> Vec<Value> {
        let (before, mut key) = (self.0.len(), Vec::new());
        let (lengths, prefixes, mut suffixes) = (self.long(n), self.packed(), self.packed().into_iter());
        self.take((n + n.max(suffixes.len() / 2)).saturating_sub(before - self.0.len()));
        let keys = lengths.into_iter().zip(prefixes).map(|(len, prefix)| {
            key.truncate(prefix.into());
            key.resize_with(len.try_into().unwrap(), || suffixes.next().unwrap());
            text(&key)
        });
        keys.collect()
    }

    fn runs(&mut self, n: usize) -> Vec<usize> {
        let mut numbers = Vec::new();
        while numbers.len() < n {
            let number = self.count();
            let again = if numbers.len() + 1 < n { self.count() } else { 0 };
            numbers.extend(vec![number; again + 1]);
        }
        numbers
    }

    /// Reads a column of stores: the values of `Dots`, the entries of `DotMap`, the fields of records.
    fn stores(&mut self, of: &Type, n: usize) -> Vec<Value> {
        if of.code == 0x32 {
            return self.records(n);
        }
        let sizes = self.runs(n);
        let mut are_first = sizes.iter().flat_map(|size| (0..*size).map(|at| at == 0));
        let mut parts = Vec::new();
        for block in blocks(sizes.iter().sum()) {
            if of.code == 0x30 {
                self.runs(block);
                if block < 128 {
                    (0..block).for_each(|_| _ = self.signed());
                } else {
                    self.long(block);
                }
                parts.extend(self.column(&of.parts[0], block));
                continue;
            }
            let is_packed = of.parts[0].code == 0x10 && sizes.iter().sum::<usize>() >= 512;
            let mut keys = if is_packed { self.packed_keys(block) } else { Vec::new() };
            let (mut previous, mut variants) = (None, Variants::new());
            for is_first in are_first.by_ref().take(block).filter(|_| !is_packed) {
                if is_first {
                    (previous, variants) = (None, Variants::new());
                }
                keys.push(self.key(&of.parts[0], &mut previous, &mut variants));
            }
            let stores = self.stores(&of.parts[1], block);
            parts.extend(keys.into_iter().zip(stores).map(|(key, store)| List(vec![key, store])));
        }
        let mut parts = parts.into_iter();
        sizes.iter().map(|size| List(parts.by_ref().take(*size).collect())).collect()
    }

    fn records(&mut self, n: usize) -> Vec<Value> {
        let mut records = vec![Vec::new(); n];
        for _ in 0..self.count() {
            let (name, of) = (text(self.string()), self.types().remove(0));
            let (users, mut next) = (if n > 32 { self.count() } else { 0 }, 0);
            let gaps = if users == 0 { vec![0; n] } else { self.runs(users) };
            for (gap, store) in gaps.iter().zip(self.stores(&of, gaps.len())) {
                next += gap + 1;
                records[next - 1].extend((store != List(vec![])).then(|| List(vec![name.clone(), store])));
            }
        }
        records.into_iter().map(List).collect()
    }
}

fn text(bytes: &[u8]) -> Value {
    Text(str::from_utf8(bytes).unwrap().into())
}

/// Returns the lengths of the blocks of `n` values.
fn blocks(n: usize) -> impl Iterator<Item = usize> {
    (0..n).step_by(1_024).map(move |first| (n - first).min(1_024))
}
