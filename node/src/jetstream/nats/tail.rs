//! Reads the messages of a subject with requests for "the first one after this sequence number".
//!
//! One request after another would take a round trip for each message. So the numbers are divided
//! into ranges that are read side by side:
//!
//! ```text
//! round 1    (x                               ]
//! round 2     (  x                            ]
//! round 3        ( x            ](   x        ]       x is the message that a request returns
//! ```
//!
//! A consumer would take fewer requests. But the servers must agree on creating one, and JetStream 2.9
//! counts the rest of the stream anew for each message that it delivers: 350 messages among 30,000 took
//! it 220 ms, against 11 ms for 350 requests.

use std::ops::Range;

use futures_util::Stream;
use futures_util::future::try_join_all;
use futures_util::stream::try_unfold;

use crate::jetstream::stream::{MAX_BUFFERED_BYTES, MAX_INLINE_BYTES, Message, Pace, Result};

/// Returns the messages after `after` and up to `last`, in order, and in at least one batch.
pub(super) fn read(
    after: u64,
    last: u64,
    pace: Pace,
    first_after: impl AsyncFn(u64) -> Result<Option<Message>>,
) -> impl Stream<Item = Result<Vec<Message>>> {
    try_unfold((Some(after..last), first_after), move |(range, first_after)| async move {
        let Some(range) = range else { return Ok(None) };
        let (messages, next) = read_batch(range, pace, &first_after).await?;
        let next = Some(next.start..next.end.min(last)).filter(|next| next.start < last);
        Ok(Some((messages, (next, first_after))))
    })
}

/// Reads the messages after the start of a range and up to its end, or the first ones if they are too large. Returns
/// them with the next range, which would fill half a batch at their density.
async fn read_batch(
    Range { start, end }: Range<u64>,
    pace: Pace,
    first_after: impl AsyncFn(u64) -> Result<Option<Message>>,
) -> Result<(Vec<Message>, Range<u64>)> {
    // With 64 ranges, a delta waits up to 20 ms in a server on a busy machine.
    let max = if pace == Pace::Quick { 64 } else { 4 };
    let (mut all, mut ranges, mut cuts, mut bytes) = (Vec::new(), vec![(start, end)], 0, 0);
    loop {
        ranges.retain(|(after, last)| after < last);
        if ranges.is_empty() || bytes >= MAX_BUFFERED_BYTES {
            break;
        }
        let firsts = try_join_all(ranges.iter().map(|(after, _)| first_after(*after))).await?;
        let mut count = ranges.len();
        for ((after, last), first) in std::mem::take(&mut ranges).into_iter().zip(firsts) {
            let Some(first) = first.filter(|first| (after + 1..=last).contains(&first.sequence)) else {
                continue;
            };
            // Each cut wastes a request. Large messages fill the connection even one at a time.
            if 2 * cuts < all.len() && count < max && first.payload.len() <= MAX_INLINE_BYTES {
                let middle = first.sequence.midpoint(last);
                ranges.extend([(first.sequence, middle), (middle, last)]);
                (cuts, count) = (cuts + 1, count + 1);
            } else {
                ranges.push((first.sequence, last));
            }
            bytes += size_of::<Message>() + first.payload.len();
            all.push(first);
        }
    }
    // The messages beyond the first unread range are read again.
    let reached = ranges.first().map_or(end, |(after, _)| *after);
    all.retain(|message| message.sequence <= reached);
    all.sort_unstable_by_key(|message| message.sequence);
    let covered = end.saturating_sub(start) - ranges.iter().map(|(after, last)| last - after).sum::<u64>();
    let len = covered.saturating_mul(MAX_BUFFERED_BYTES as u64 / 2) / bytes.max(1) as u64;
    Ok((all, reached..reached.saturating_add(len.max(1))))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeSet;

    use futures_util::TryStreamExt;
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::jetstream::simulated::{DELAY, run};

    #[test]
    fn a_tail_is_read_in_order_with_few_requests_and_round_trips() {
        // The messages are spread evenly, or close together at one end.
        for (count, among) in [(0, 0..1), (1, 0..9), (3, 0..99), (500, 0..30_000), (500, 29_000..30_000)] {
            run(1, async {
                let stored: BTreeSet<u64> = (0..count).map(|_| fastrand::u64(among.clone())).collect();
                let (requests, begun) = (Cell::new(0), Instant::now());
                let first_after = async |after: u64| {
                    requests.set(requests.get() + 1);
                    sleep(DELAY).await;
                    let first = stored.range(after + 1..).next();
                    Ok(first.map(|&sequence| Message { sequence, time: 0, payload: Vec::new() }))
                };
                let all: Vec<_> = read(2, 29_990, Pace::Quick, first_after).try_concat().await.unwrap();
                assert!(all.iter().map(|message| &message.sequence).eq(stored.range(3..=29_990)));
                assert!(requests.get() <= 3 * all.len() / 2 + 2, "{requests:?} for {}", all.len());
                assert!(begun.elapsed() <= 30 * DELAY, "{:?}", begun.elapsed());
            });
        }
    }

    #[test]
    fn a_long_tail_comes_in_batches_and_little_of_it_is_read_twice() {
        for (count, size, among) in
            [(99, 99_000, 0..300), (9_000, 1_000, 0..30_000), (9_000, 1_000, 20_000..30_000)]
        {
            run(1, async {
                let stored: BTreeSet<u64> = (0..count).map(|_| fastrand::u64(among.clone())).collect();
                let requests = Cell::new(0);
                let first_after = async |after: u64| {
                    requests.set(requests.get() + 1);
                    let first = stored.range(after + 1..).next();
                    Ok(first.map(|&sequence| Message { sequence, time: 0, payload: vec![0; size] }))
                };
                let batches: Vec<_> = read(2, 29_990, Pace::Quick, first_after).try_collect().await.unwrap();
                assert!(
                    batches.iter().flatten().map(|message| &message.sequence).eq(stored.range(3..=29_990))
                );
                assert!(batches.iter().all(|batch| batch.len() * size < 2 * MAX_BUFFERED_BYTES));
                assert!(requests.get() <= 2 * stored.len(), "{requests:?} for {}", stored.len());
            });
        }
    }
}
