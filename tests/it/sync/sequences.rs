//! Texts and lists over links: beside other fields, with long and with short logs.

use rejoin::replica::LogBounds;
use rejoin::sync::Config;
use rejoin::{List, LwwRegister, Map, OrSet, Replica, ReplicaId, RichText, RwSet, Text, record};

use super::net::{Pair, mix};

record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Page {
        title: LwwRegister<u64>,
        tags: OrSet<u64>,
        banned: RwSet<u64>,
        body: Text,
        steps: List<u64>,
        pages: Map<u64, Text>,
        note: RichText<u64, bool>,
    }
}

type Writing = Replica<Page>;

fn write(replica: &mut Writing, random: u64, has_text: bool) {
    let (what, at, value) = (random % 16, (random >> 8) as usize, random >> 32 & 0xFF);
    replica.edit_at(0, |page| match what {
        0 => page.title.set(value),
        1..=3 => _ = page.tags.insert(value),
        4 => _ = page.tags.remove(&value),
        5 => _ = page.banned.remove(value),
        _ if !has_text => _ = page.tags.insert(value + 1_000),
        6..=9 => {
            let start = at % (page.body.len() + 1);
            let end = (start + value as usize % 5).min(page.body.len());
            page.body.replace(start..end, &"häuser"[..[0, 1, 3, 7][value as usize % 4]]);
        }
        10 | 11 => {
            let start = at % (page.steps.len() + 1);
            page.steps.insert_all(start, [value, 7]);
        }
        12 if !page.steps.is_empty() => {
            let start = at % page.steps.len();
            page.steps.remove(start);
        }
        12 if page.note.text().is_empty() => page.note.push("a note"),
        12 => {
            let start = at % page.note.text().len();
            page.note.insert(start, "new");
            page.note.mark(start..start + 2, value % 3, value > 99);
        }
        13 | 14 => {
            let mut text = page.pages.entry(value % 3);
            let start = at % (text.len() + 1);
            text.insert(start, "page");
        }
        _ => _ = page.pages.remove(&(value % 3)),
    });
}

fn replicas() -> [Writing; 2] {
    [1, 2].map(|n| Writing::with_id(ReplicaId::from_u128(n)))
}

#[test]
fn sequences_become_equal_after_any_time_apart() {
    for seed in 0..crate::cases(18) {
        let [mut a, mut b] = replicas();
        let log =
            [LogBounds::default(), LogBounds { entries: 0, bytes: 0 }, LogBounds { entries: 20, bytes: 900 }];
        a.keep_log(log[seed as usize % 3]);
        b.keep_log(log[seed as usize / 3 % 3]);
        let mut pair = Pair::new(a, b, seed);
        pair.config(|config: &mut Config| config.max_frame = [400, 4_000, 1 << 16][seed as usize % 3]);
        (pair.loss, pair.doubled, pair.latest) = (seed % 4 * 5, seed % 3 * 10, 1 + seed % 7);
        let mut random = seed;
        for round in 0..6 {
            for side in [0, 1] {
                for _ in 0..[3, 40, 400][(seed + round + side) as usize % 3] {
                    random = mix(random);
                    // The first texts may arrive by a comparison of facts.
                    write(&mut pair.replicas[side as usize], random, round > 1);
                }
            }
            for _ in 0..random % 12 {
                pair.step();
                random = mix(random);
                write(&mut pair.replicas[random as usize % 2], random >> 3, round > 0);
            }
            if round % 2 == 1 {
                pair.run();
                let [a, b] = &pair.replicas;
                assert_eq!(a.state(), b.state(), "seed {seed}, round {round}");
            }
        }
    }
}
