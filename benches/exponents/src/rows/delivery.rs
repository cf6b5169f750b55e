//! Operations, delivered exactly once.

use rejoin::op::Mint;
use rejoin::op::{CausalInbox, Envelope, InboxLimits, OpLog};
use rejoin::op::{OpSet, SetOp};
use rejoin::{OpBased, Version};

use super::{Row, each, id, row, times};
use crate::cost::measured;

pub const ROWS: &[Row] = &[
    row("OpSet::effect prepare_insert", "one member that n have inserted", |order| {
        let mut set = OpSet::<u64>::new();
        let ops: Vec<_> = order.iter().map(|n| set.prepare_insert(7, &mut Mint::new(id(*n)))).collect();
        measured(|| ops.into_iter().for_each(|op| set.effect(op)));
    }),
    row("CausalInbox::new send", "n times", |order| {
        let (mut inbox, mut sum) = (CausalInbox::new(id(0)), Sum(0));
        times(order, |n| inbox.send(&mut sum, |_, _| Some(n)));
    }),
    each("CausalInbox::receive poll deliver", "of one sender", |order| {
        let envelopes = sent(order);
        let (mut inbox, mut sum) = (CausalInbox::new(id(u64::MAX >> 1)), Sum(0));
        times(order, |n| {
            inbox.receive(envelopes[n as usize].clone()).expect("room");
            let _ = inbox.poll().map(|op| sum.effect(op));
            inbox.deliver(&mut sum)
        });
        assert!(inbox.delivered().dot_count() == order.len() as u128);
    }),
    row("CausalInbox::receive send", "n senders that have heard of each other", |order| {
        let (mut hub, mut sum) = (CausalInbox::new(id(u64::MAX >> 1)), Sum(0));
        times(order, |n| {
            let envelope = CausalInbox::new(id(n)).send(&mut Sum(0), |_, _| Some(n)).expect("an operation");
            hub.receive(envelope).expect("room");
            hub.deliver(&mut sum);
            hub.send(&mut sum, |_, _| Some(n))
        });
    }),
    row("CausalInbox::discard", "each of n senders", |order| {
        let mut inbox = waiting(order);
        times(order, |n| inbox.discard(id(n)));
    }),
    row("CausalInbox::replica log delivered room_taken waiting", "n times, n wait", |order| {
        let inbox = waiting(order);
        times(order, |_| {
            let read = (inbox.replica(), inbox.log().iter().len(), inbox.delivered().is_empty());
            (read, inbox.room_taken(), inbox.waiting().len())
        });
    }),
    row("CausalInbox::known missing", "n wait", |order| {
        let inbox = waiting(order);
        measured(|| (inbox.known(), inbox.missing()));
    }),
    row("CausalInbox::resume into_log", "n operations", |order| {
        let log = log(order);
        measured(|| CausalInbox::resume(id(0), log, InboxLimits::default()).into_log());
    }),
    row("OpLog::version iter since resend, Envelope::dot after op", "n operations", |order| {
        let log = log(order);
        let half: Version = log.iter().take(order.len() / 2).map(Envelope::dot).collect();
        measured(|| {
            let read =
                log.iter().map(|envelope| envelope.op() + envelope.after().iter().len() as u64).sum::<u64>();
            (read, log.since(&half).map(|missing| missing.len()), log.resend(log.version()).count())
        });
    }),
    row("CausalInbox::into_log", "its bytes and back, n operations of n senders", |order| {
        let (mut inbox, mut sum) = (CausalInbox::new(id(u64::MAX >> 1)), Sum(0));
        for n in order {
            let envelope = CausalInbox::new(id(*n)).send(&mut Sum(0), |_, _| Some(*n)).expect("an operation");
            inbox.receive(envelope).expect("room");
            inbox.deliver(&mut sum);
        }
        let log = inbox.into_log();
        measured(|| {
            use rejoin::Codec;
            let json = serde_json::to_vec(&log).expect("a log");
            let loaded: OpLog<u64> = serde_json::from_slice(&json).expect("a log");
            (loaded, OpLog::<u64>::decode(&log.encode()).expect("its bytes"))
        });
    }),
    row("OpSet::effect", "removals of n members, as operations", |order| {
        let (mut set, mut mint) = (OpSet::<u64>::new(), Mint::new(id(0)));
        let inserts: Vec<SetOp<u64>> = order.iter().map(|n| set.prepare_insert(*n, &mut mint)).collect();
        inserts.into_iter().for_each(|op| set.effect(op));
        let removals: Vec<_> = order.iter().filter_map(|n| set.prepare_remove(n)).collect();
        measured(|| removals.into_iter().for_each(|op| set.effect(op)));
    }),
];

/// A state for which operations are numbers.
struct Sum(u64);

impl OpBased for Sum {
    type Op = u64;

    fn effect(&mut self, op: u64) {
        self.0 = self.0.wrapping_add(op);
    }
}

fn sent(order: &[u64]) -> Vec<Envelope<u64>> {
    let mut sender = CausalInbox::new(id(0));
    order.iter().map(|n| sender.send(&mut Sum(0), |_, _| Some(*n)).expect("an operation")).collect()
}

fn log(order: &[u64]) -> OpLog<u64> {
    let mut sender = CausalInbox::new(id(0));
    order.iter().for_each(|n| drop(sender.send(&mut Sum(0), |_, _| Some(*n))));
    sender.into_log()
}

/// An inbox that has the second operation of each of n senders, and waits for the first.
fn waiting(order: &[u64]) -> CausalInbox<u64> {
    let mut inbox = CausalInbox::new(id(u64::MAX >> 1));
    for n in order {
        let mut sender = CausalInbox::new(id(*n));
        sender.send(&mut Sum(0), |_, _| Some(1));
        inbox.receive(sender.send(&mut Sum(0), |_, _| Some(2)).expect("an operation")).expect("room");
    }
    inbox
}
