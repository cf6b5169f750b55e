//! Bytes of strangers: deep, wide and damaged ones.

use std::assert_matches;
use std::borrow::Cow;

use rejoin::codec::{DecodeErrorKind, Limits};
use rejoin::{Causal, Codec, Delta, Document, Lattice, Replica};

use super::{convert, history, replica};

const UNIT: u8 = 0x01;
const BOOL: u8 = 0x02;
const TUPLE: u8 = 0x14;
const VEC: u8 = 0x15;
const ENUM: u8 = 0x18;
const DOTS: u8 = 0x30;
const DOT_MAP: u8 = 0x31;
const RECORD: u8 = 0x32;
const LIST_OF: u8 = 0x35;

/// Returns bytes after their length.
fn counted(bytes: &[u8]) -> Vec<u8> {
    // The head of a plain vector of bytes has seven.
    bytes.to_vec().encode().split_off(7)
}

fn field(name: &str, codes: &[u8]) -> Vec<u8> {
    [counted(name.as_bytes()), counted(codes)].concat()
}

/// Decodes the first event of a replica from its way to the leaf, and its change.
fn event(id: u128, rest: &[u8]) -> Result<Delta<Document>, DecodeErrorKind> {
    let mut head = Delta::<Document>::default().encode();
    head.truncate(6);
    head[1] = 0x25;
    Delta::decode(&[&head, &id.to_be_bytes()[..], &[1], rest].concat()).map_err(|error| error.kind)
}

/// Returns an event in `records` nested records, each below `maps` maps.
fn below_maps(records: usize, maps: usize) -> Vec<u8> {
    let level = field("a", &[[DOT_MAP, UNIT].repeat(maps), vec![RECORD]].concat());
    [level.repeat(records - 1), field("a", &[DOTS, UNIT]), vec![1]].concat()
}

/// Returns an event whose value has `enums` nested enums, each within `vectors` vectors.
fn below_vectors(enums: usize, vectors: usize) -> Vec<u8> {
    let level = [vec![1], counted(&[vec![VEC; vectors], vec![ENUM]].concat()), vec![1; vectors]].concat();
    [field("a", &[DOTS, ENUM]), vec![1], level.repeat(enums), vec![0]].concat()
}

/// Does everything with a state that a server does.
fn exercise(state: &Causal<Document>) {
    assert_eq!(&convert::<Causal<Document>>(state), state);
    assert_eq!(*state.clone(), **state);
    assert!(format!("{state:?}").starts_with("Causal"));
    #[cfg(feature = "serde")]
    serde_json::to_string(&**state).unwrap();
}

#[test]
fn every_level_counts_against_the_depth() {
    let too_deep = Err(DecodeErrorKind::Limit("levels"));
    assert_eq!(event(1, &below_maps(60, 60)), too_deep);
    assert_eq!(event(1, &below_maps(65, 0)), too_deep);
    assert_eq!(event(1, &below_maps(2, 2_000)), too_deep);
    assert_eq!(event(1, &below_vectors(60, 60)), too_deep);
    assert_eq!(event(1, &below_vectors(64, 0)), too_deep);
    assert_eq!(event(1, &below_vectors(1, 4_000)), too_deep);
    assert_eq!(event(1, &field("a", &[LIST_OF; 4_000])), too_deep);
}

/// The thread of a test has a stack of 2 MB, and a debug build has the largest frames.
#[test]
fn the_deepest_documents_fit_the_stack() {
    for deepest in [below_maps(64, 3), below_maps(5, 62), below_vectors(63, 3), below_vectors(4, 62)] {
        let [first, second] = [1, 2].map(|id| event(id, &deepest).unwrap());
        let [mut here, mut there] = [3, 4].map(replica::<Document>);
        here.apply(first.clone());
        there.apply(second.clone());
        here.join_ref(there.state());
        exercise(here.state());

        let mut both = first;
        both.join(second);
        there.apply(convert(&both));
        assert_eq!(Replica::<Document>::load(&there.save().bytes).unwrap().state(), here.state());
    }
}

#[test]
fn types_that_describe_no_bytes_are_refused() {
    let kind = |codes: &[u8]| event(1, &[field("a", codes), vec![1]].concat()).unwrap_err();
    assert_eq!(kind(&[DOTS, 0x1F, 1, b'x']), DecodeErrorKind::Value("a type that describes its bytes"));
    assert_matches!(kind(&[DOTS, 0x2F]), DecodeErrorKind::Newer(_));
    for codes in [&[][..], &[UNIT], &[DOTS], &[DOTS, RECORD], &[DOTS, UNIT, UNIT], &[DOTS, TUPLE, 9, UNIT]] {
        assert_eq!(kind(codes), DecodeErrorKind::Type);
    }
    assert_eq!(kind(&[DOTS; 5_000]), DecodeErrorKind::Limit("bytes in a type"));
    assert_matches!(event(1, &field(&"a".repeat(257), &[DOTS, UNIT])), Err(DecodeErrorKind::Limit(_)));
}

#[test]
fn memory_is_in_proportion_to_the_bytes() {
    // Each value takes one bit, whatever surrounds it in its type.
    let wrapped = [[TUPLE, 3, UNIT, UNIT].repeat(50), vec![BOOL]].concat();
    let options = [vec![0x13; 8], vec![TUPLE, 2, BOOL, BOOL]].concat();
    for (of, bits) in [(wrapped, 1), (options, 10)] {
        let values = [vec![0x80, 0x80, 4], vec![0xFF; bits << 13]].concat();
        let rest = [field("a", &[&[DOTS, VEC][..], &of].concat()), vec![1], values].concat();
        let mut bytes = Vec::new();
        let used = allocation_counter::measure(|| bytes = event(1, &rest).unwrap().encode());
        assert!(used.bytes_max < 256 * bytes.len() as u64, "{used:?}");
    }

    // A key without bytes takes a node of a tree in each of these maps.
    let mut server = replica::<Document>(9);
    for id in 1..=8 {
        server.apply(event(id, &[field(&id.to_string(), &[RECORD]), below_maps(2, 60)].concat()).unwrap());
    }
    let (bytes, mut limits) = (server.state().encode(), Limits::default());
    limits.memory = 0;
    let used = allocation_counter::measure(|| drop(Causal::<Document>::decode_within(&bytes, &limits)));
    assert!(used.bytes_max < 256 * bytes.len() as u64, "{used:?}");
}

#[test]
fn a_record_may_have_any_number_of_fields() {
    let mut servers = [1, 2].map(replica::<Document>);
    for id in 10..2_010_u16 {
        let rest = [field(&id.reverse_bits().to_string(), &[DOTS, UNIT]), vec![1]].concat();
        servers[usize::from(id % 2)].apply(event(id.into(), &rest).unwrap());
    }
    let [mut here, there] = servers;
    here.join(there.into_state());
    exercise(here.state());
    assert_eq!(format!("{:?}", **here.state()).matches("[Unit]").count(), 2_000);
}

#[test]
fn damaged_bytes_are_refused_or_have_one_form() {
    let (deltas, _) = history();
    let (mut samples, mut base) = (Vec::new(), Causal::<Document>::new());
    for some in deltas.chunks(8).take(8) {
        let mut state = Causal::<Document>::new();
        some.iter().for_each(|delta| _ = state.try_apply(convert(delta)));
        samples.extend(some.iter().map(Codec::encode).chain([state.encode()]));
    }
    deltas[..32].iter().step_by(2).for_each(|delta| _ = base.try_apply(convert(delta)));

    let (mut random, mut accepted) = (1_u64, 0);
    let mut below = |n: usize| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(random >> 40).unwrap() % n
    };
    for _ in 0..crate::cases(1_500) {
        let mut bytes = samples[below(samples.len())].clone();
        for _ in 0..=below(2) {
            let (at, byte) = (below(bytes.len()), u8::try_from(below(0x38)).unwrap());
            match below(5) {
                0 => bytes[at] = byte,
                1 => bytes[at] ^= 1 << below(8),
                2 => bytes[at] = bytes[at].wrapping_add(1),
                3 => bytes.insert(at, byte),
                _ => _ = bytes.remove(at),
            }
        }
        let mut state = base.clone();
        if let Ok(delta) = Delta::<Document>::decode(&bytes) {
            assert_eq!(delta.encode(), bytes);
            _ = state.try_apply(delta);
        } else if let Ok(other) = Causal::<Document>::decode(&bytes) {
            assert_eq!(other.encode(), bytes);
            _ = state.try_join(Cow::Owned(other));
        } else {
            continue;
        }
        accepted += 1;
        assert_eq!(convert::<Causal<Document>>(&state), state, "after {bytes:?}");
    }
    assert!(accepted > 0);
}
