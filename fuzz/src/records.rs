//! Replays records of a replica, of which any byte may be wrong.

use rejoin::persist::Recovery;
use rejoin::replica::Replicated;
use rejoin::{Codec, Counter, GCounter, LwwMap, Map, OrSet, Replica, ReplicaId, RwSet, record};

record! {
    #[derive(Clone, Debug, PartialEq, Codec)]
    struct Shop {
        books: OrSet<u8>,
        prices: LwwMap<u8, u16>,
        stock: Map<u8, Counter>,
        banned: RwSet<u8>,
    }
}

/// Reads a type, and then records, each after its length. No input may cause a panic, a refused
/// record must change nothing, and the recovered replica can be saved and loaded.
pub fn run(bytes: &[u8]) {
    let Some((kind, rest)) = bytes.split_first() else { return };
    match kind % 4 {
        0 => replay::<Shop>(rest),
        1 => replay::<OrSet<String>>(rest),
        2 => replay::<GCounter>(rest),
        _ => replay::<Counter>(rest),
    }
}

fn replay<D: Replicated>(mut bytes: &[u8]) {
    let mut recovery = Recovery::<D>::new();
    while let Some((len, rest)) = bytes.split_first() {
        let (record, rest) = rest.split_at(usize::from(*len).min(rest.len()));
        let before = recovery.state().digest();
        if recovery.replay(record).is_err() {
            assert_eq!(recovery.state().digest(), before, "a refused record changes nothing");
            break;
        }
        bytes = rest;
    }
    let ids = || ReplicaId::from_u128(0x1234_5678);
    let (state, mut replica) = (recovery.state().digest(), recovery.resume_with_ids(ids));
    let again = Replica::<D>::load(&replica.save().bytes).expect("a saved replica can be loaded");
    assert_eq!((again.state().digest(), again.id()), (state, replica.id()));
}
