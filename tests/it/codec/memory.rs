//! The memory of decoders: at most 256 bytes for each byte of the input, and the limit.

use std::collections::{BTreeMap, BTreeSet};

use allocation_counter::measure;
use rejoin::codec::{Columns, DecodeErrorKind, Limits};
use rejoin::kernel::{Edit, Editable, Handle};
use rejoin::*;

use super::id;

/// The memory for blocks. Each level of nesting has one block.
const BLOCKS: u64 = 1 << 16;

/// An element of which an absent value takes a single bit.
type Large = Option<[u8; 4096]>;

element! {
    #[derive(Clone, Debug, PartialEq)]
    struct Pair {
        first: Large,
        second: Large,
    }

    #[derive(Clone, Debug, PartialEq)]
    enum Either {
        Nothing = 0,
        Something([u8; 4096]) = 1,
    }
}

record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Wide {
        a: EwFlag,
        b: LwwRegister<String>,
        c: Counter,
        d: OrSet<u8>,
        e: MvRegister<u64>,
        f: Map<u8, Counter>,
        g: LwwRegister<u128>,
        h: RwSet<u8>,
    }
}

record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Tree {
        flag: EwFlag,
        twigs: Map<u8, Tree>,
    }
}

/// Decodes within the limit, from a slice and from a stream, and compares the results. `memory` is
/// the memory beside that for the bytes.
fn decode<T: Codec>(bytes: &[u8], memory: u64) -> Result<(), DecodeErrorKind> {
    let mut limits = Limits::default();
    limits.memory = memory;
    let mut results = [Ok(()), Ok(())];
    let most = 256 * bytes.len() as u64 + BLOCKS + memory;
    let sliced =
        measure(|| results[0] = T::decode_within(bytes, &limits).map(drop).map_err(|error| error.kind));
    assert!(sliced.bytes_max <= most, "{} of {most} for {} bytes", sliced.bytes_max, bytes.len());
    let mut rest = bytes;
    let mut more = |chunk: &mut Vec<u8>| {
        let (some, others) = rest.split_at(rest.len().min(1 << 10));
        chunk.extend_from_slice(some);
        rest = others;
    };
    let streamed = measure(|| {
        results[1] = T::decode_by(&mut more, &limits).map(drop).map_err(|error| error.kind);
    });
    assert!(streamed.bytes_max <= most, "{} of {most} for {} bytes", streamed.bytes_max, bytes.len());
    let [sliced, streamed] = results;
    assert_eq!(sliced, streamed, "streams and slices yield the same result");
    sliced
}

const REFUSED: Result<(), DecodeErrorKind> = Err(DecodeErrorKind::Limit("memory"));

/// 25 kB of input once took 1.6 GB.
#[test]
fn an_absent_value_takes_little_memory() {
    let many = vec![Large::None; 200_000].encode();
    assert_eq!(many.len(), 25_013);
    assert_eq!(decode::<Vec<Large>>(&many, Limits::default().memory), REFUSED);
    assert_eq!(decode::<Vec<Large>>(&many, 0), REFUSED);
    assert_eq!(decode::<Vec<Large>>(&vec![Large::None; 4_000].encode(), Limits::default().memory), Ok(()));
}

#[test]
fn an_absent_value_takes_little_memory_in_every_type() {
    fn refused<T: Codec>(value: &T) {
        assert_eq!(decode::<T>(&value.encode(), 0), REFUSED);
    }
    let none = || Large::None;
    refused(&vec![(none(), 1_u8); 3_000]);
    refused(&vec![((1_u8, none()), 1_u8); 3_000]);
    refused(&vec![Pair { first: none(), second: none() }; 3_000]);
    refused(&vec![Either::Nothing; 3_000]);
    refused(&vec![Some(none()); 3_000]);
    refused(&vec![Some((1_u8, none())); 3_000]);
    refused(&vec![vec![none(); 100]; 100]);
    refused(&vec![Box::new(none()); 3_000]);
    refused(&(0..3_000).map(|n| (n, none())).collect::<BTreeMap<u16, Large>>());
    refused(&(0..200).map(|n| BTreeMap::from([(n, none())])).collect::<Vec<_>>());
    refused(&(0..3_000_u16).map(|n| (n, none())).collect::<BTreeSet<(u16, Large)>>());
    refused(&Max::from(vec![none(); 3_000]));
    refused(&vec![Latest::<Large>::default(); 3_000]);
}

/// A stream may have to be read to its end before its bytes pay for the memory. [`decode`] compares
/// both at each limit.
#[test]
fn a_stream_needs_no_more_memory_than_a_slice() {
    let bytes = vec![Large::None; 12_000].encode();
    let (mut refused, mut read) = (0, 1 << 26);
    while refused + 1 < read {
        let memory = u64::midpoint(refused, read);
        let enough = decode::<Vec<Large>>(&bytes, memory).is_ok();
        *(if enough { &mut read } else { &mut refused }) = memory;
    }
    assert!((12_000 * 4_000..12_000 * 4_200).contains(&read), "{read}");
}

#[test]
fn present_values_are_read_within_the_limit() {
    fn read<T: Codec>(value: &T) {
        assert_eq!(decode::<T>(&value.encode(), 0), Ok(()));
    }
    read(&vec![[7_u8; 4096]; 2_000]);
    read(&vec![Some([7_u8; 4096]); 1_030]);
    read(&vec![(Some([7_u8; 4096]), 1_u8); 1_030]);
    read(&vec![Pair { first: Some([7_u8; 4096]), second: Some([8_u8; 4096]) }; 1_030]);
    read(&vec![Either::Something([7_u8; 4096]); 1_030]);
    read(&vec![7_u64; 100_000]);
    read(&vec![Option::<u64>::None; 100_000]);
    read(&vec![Option::<String>::None; 100_000]);
    read(&vec![(Option::<u64>::None, Option::<u32>::None); 100_000]);
    read(&vec![vec![true; 9]; 10_000]);
    read(&(0..100_000_u32).collect::<BTreeSet<_>>());
    read(&(0..100_000_u32).map(|n| (n, String::new())).collect::<BTreeMap<_, _>>());
    read(&vec![(); 100_000]);
}

#[test]
fn maps_in_maps() {
    type Deep = BTreeMap<String, BTreeMap<String, BTreeMap<String, BTreeMap<String, u8>>>>;
    fn one<T>(inner: T) -> BTreeMap<String, T> {
        BTreeMap::from([(String::new(), inner)])
    }
    let deep: Vec<Deep> = vec![one(one(one(one(7)))); 3_000];
    assert_eq!(decode::<Vec<Deep>>(&deep.encode(), 0), Ok(()));
    let large: Vec<BTreeMap<Option<[u8; 64]>, u8>> = vec![BTreeMap::from([(None, 7)]); 3_000];
    assert_eq!(
        decode::<Vec<BTreeMap<Option<[u8; 64]>, u8>>>(&large.encode(), 0),
        REFUSED,
        "tree nodes have room for eleven entries"
    );
}

type Root<S> = Replica<S>;

/// Returns a state, and the delta that creates it.
fn written<S: Columns + 'static>(write: impl FnOnce(&mut <S as Editable>::Edit<'_>)) -> (Vec<u8>, Vec<u8>) {
    let mut writer = Root::<S>::with_id(id(1));
    let delta = writer.edit_at(1, write).delta;
    (writer.state().encode(), delta.encode())
}

/// Returns whether the state and the delta can be read without any memory beside that for their
/// bytes.
fn both<S: Columns + 'static>(write: impl FnOnce(&mut <S as Editable>::Edit<'_>)) -> [bool; 2] {
    let (state, delta) = written::<S>(write);
    let within = [decode::<Causal<S>>(&state, 0), decode::<Delta<S>>(&delta, 0)];
    let default = Limits::default().memory;
    assert_eq!(decode::<Causal<S>>(&state, default), Ok(()), "{} bytes", state.len());
    assert_eq!(decode::<Delta<S>>(&delta, default), Ok(()), "{} bytes", delta.len());
    within.map(|result| {
        assert!([Ok(()), REFUSED].contains(&result), "{result:?}");
        result.is_ok()
    })
}

type Deep = Map<u16, Map<u8, Map<u8, Map<u8, EwFlag>>>>;

#[test]
fn sets_and_maps_are_read() {
    assert_eq!(both::<OrSet<u64>>(|set| set.extend(0..50_000)), [true; 2]);
    assert_eq!(both::<OrSet<String>>(|set| set.extend((0..9_000).map(|n| n.to_string()))), [true; 2]);
    // Packed keys: with long prefixes, and with suffixes whose codes have one bit.
    assert_eq!(both::<OrSet<String>>(|set| set.extend((0..9_000).map(|n| format!("{n:064}")))), [true; 2]);
    assert_eq!(
        both::<OrSet<String>>(|set| set.extend((0..9_000).map(|n| format!("{n:b}{:099}", 0)))),
        [true; 2]
    );
    assert_eq!(
        both::<LwwMap<u32, String>>(|map| (0..9_000).for_each(|n| _ = map.insert(n, "x".into()))),
        [true; 2]
    );
    assert_eq!(both::<Map<u16, Counter>>(|map| (0..50_000).for_each(|n| map.entry(n).add(1))), [true; 2]);
    assert_eq!(
        both::<Map<u16, Map<u8, MvRegister<u8>>>>(|map| (0..9_000).for_each(|n| map.entry(n).entry(1).set(1))),
        [true; 2]
    );
    let deep = |map: &mut Edit<'_, Deep>| {
        (0..9_000).for_each(|n| map.entry(n).entry(1).entry(1).entry(1).enable());
    };
    assert_eq!(both::<Deep>(deep), [true; 2]);
}

#[test]
fn removals_are_read() {
    let mut set = Root::<OrSet<u32>>::with_id(id(1));
    set.edit(|set| set.extend(0..50_000));
    let removals = set.edit(|set| (0..50_000).step_by(2).for_each(|n| _ = set.remove(&n))).delta;
    assert_eq!(decode::<Delta<OrSet<u32>>>(&removals.encode(), 0), Ok(()));
    let mut count = Root::<Counter>::with_id(id(1));
    (0..9_000).for_each(|_| drop(count.edit(|count| count.add(1)).delta));
    assert_eq!(decode::<Causal<Counter>>(&count.state().encode(), 0), Ok(()));
    let reset = count.edit(|count| count.reset()).delta;
    assert_eq!(decode::<Delta<Counter>>(&reset.encode(), 0), Ok(()));
}

/// A record takes memory for all of its fields, even if only one is used.
/// With smaller pointers, more of these fit.
#[test]
#[cfg_attr(not(target_pointer_width = "64"), ignore = "the limits are those of 64 bits")]
fn records_with_little_in_them() {
    fn write(tree: &mut Handle<'_, Tree>, levels: u8) {
        if levels == 0 { tree.flag.enable() } else { write(&mut tree.twigs.entry(1), levels - 1) }
    }

    let flags = |map: &mut Edit<'_, Map<u32, Wide>>| (0..9_000).for_each(|n| map.entry(n).a.enable());
    assert_eq!(both::<Map<u32, Wide>>(flags), [false; 2]);
    let some = |map: &mut Edit<'_, Map<String, Wide>>| {
        for n in 0..9_000 {
            let mut wide = map.entry(format!("customer {n}"));
            wide.b.set("a name".into());
            wide.c.add(1);
        }
    };
    assert_eq!(both::<Map<String, Wide>>(some), [true; 2]);
    // Packing leaves the keys enough bytes to pay for their records.
    let named = |map: &mut Edit<'_, Map<String, Wide>>| {
        (0..9_000).for_each(|n| map.entry(format!("user{n}@example.com")).a.enable());
    };
    assert_eq!(both::<Map<String, Wide>>(named), [true; 2]);
    let chains = |map: &mut Edit<'_, Map<u16, Tree>>| (0..300).for_each(|n| write(&mut map.entry(n), 60));
    assert_eq!(both::<Map<u16, Tree>>(chains), [true, false]);
}

#[test]
fn absent_large_values_take_little_memory() {
    let nothing = |map: &mut Edit<'_, Map<u16, MvRegister<Large>>>| {
        (0..3_000).for_each(|n| map.entry(n).set(None));
    };
    let (state, delta) = written::<Map<u16, MvRegister<Large>>>(nothing);
    assert_eq!(decode::<Causal<Map<u16, MvRegister<Large>>>>(&state, 0), REFUSED);
    assert_eq!(decode::<Delta<Map<u16, MvRegister<Large>>>>(&delta, 0), REFUSED);
    let something = |map: &mut Edit<'_, Map<u16, MvRegister<Large>>>| {
        (0..1_500).for_each(|n| map.entry(n).set(Some([7; 4096])));
    };
    assert_eq!(both::<Map<u16, MvRegister<Large>>>(something), [true; 2]);
}

#[test]
fn versions_with_gaps() {
    let dot = |id, n| Dot::new(ReplicaId::from_u128(id), n).unwrap();
    let of_one: Version = (1..50_000).map(|n| dot(1, 2 * n)).collect();
    let of_many: Version = (1..9_000).flat_map(|id| [dot(id, 2), dot(id, 4)]).collect();
    for version in [of_one, of_many] {
        assert_eq!(decode::<Version>(&version.encode(), 0), Ok(()));
        let mut state = Root::<OrSet<u64>>::with_id(id(1));
        let first = state.edit(|set| set.insert(1)).delta.encode();
        assert_eq!(decode::<Delta<OrSet<u64>>>(&first, 0), Ok(()));
    }
}

/// The input claims a billion members, and has none.
#[test]
fn claimed_lengths_take_no_more_memory_than_allowed() {
    let billion = [0x80, 0x94, 0xEB, 0xDC, 0x03];
    let table = [&[1][..], &1_u128.to_be_bytes(), &[1, 0, 100]].concat();
    let state = [&b"rj\x01\x01\x04\x31\x06\x30\x01"[..], &table, &[0], &billion, &[1; 1000]].concat();
    assert_eq!(decode::<Causal<OrSet<u64>>>(&state, 0), REFUSED);
    let delta = [&super::delta_head(2, &[0x31, 0x06, 0x30, 0x01])[..], &table, &billion, &[1; 1000]].concat();
    assert_eq!(decode::<Delta<OrSet<u64>>>(&delta, 0), REFUSED);
    let values = [&b"rj\x01\x00\x02\x15\x06"[..], &billion, &[1; 1000]].concat();
    assert_eq!(decode::<Vec<u64>>(&values, 0), REFUSED);
}

/// Each letter is a run of its own, which takes one or two bytes.
#[test]
fn texts_that_were_typed_backwards() {
    let mut text = Root::<Text>::with_id(id(1));
    (0..30_000).for_each(|_| drop(text.edit(|text| text.insert(0, "a")).delta));
    for _ in 0..2 {
        let bytes = text.state().encode();
        assert!([Ok(()), REFUSED].contains(&decode::<Causal<Text>>(&bytes, 0)));
        assert_eq!(decode::<Causal<Text>>(&bytes, Limits::default().memory), Ok(()));
        let delta = text.edit(|text| text.clear()).delta.encode();
        assert_eq!(decode::<Delta<Text>>(&delta, 0), Ok(()));
    }
}

#[test]
fn deletions_of_every_other_letter() {
    let mut text = Root::<Text>::with_id(id(1));
    text.edit(|text| text.push(&"a".repeat(60_000)));
    let removal = text.edit(|text| (0..30_000).for_each(|at| text.remove(at..at + 1))).delta;
    assert_eq!(decode::<Delta<Text>>(&removal.encode(), Limits::default().memory), Ok(()));
    assert!([Ok(()), REFUSED].contains(&decode::<Delta<Text>>(&removal.encode(), 0)));
    assert_eq!(decode::<Causal<Text>>(&text.state().encode(), Limits::default().memory), Ok(()));
    assert!([Ok(()), REFUSED].contains(&decode::<Causal<Text>>(&text.state().encode(), 0)));
    assert_eq!(both::<List<u64>>(|list| list.extend(0..50_000)), [true; 2]);
}
