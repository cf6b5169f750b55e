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

use futures_util::future::try_join_all;

use crate::jetstream::stream::{MAX_INLINE_BYTES, Message, Pace, Result};

/// Returns the messages after `after` and up to `last`, in order.
pub(super) async fn read(
    after: u64,
    last: u64,
    pace: Pace,
    first_after: impl AsyncFn(u64) -> Result<Option<Message>>,
) -> Result<Vec<Message>> {
    // With 64 ranges, a delta waits up to 20 ms in a server on a busy machine.
    let max = if pace == Pace::Quick { 64 } else { 4 };
    let (mut all, mut ranges, mut cuts) = (Vec::new(), vec![(after, last)], 0);
    loop {
        ranges.retain(|(after, last)| after < last);
        if ranges.is_empty() {
            all.sort_unstable_by_key(|message: &Message| message.sequence);
            return Ok(all);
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
            all.push(first);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeSet;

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
                let all = read(2, 29_990, Pace::Quick, first_after).await.unwrap();
                assert!(all.iter().map(|message| &message.sequence).eq(stored.range(3..=29_990)));
                assert!(requests.get() <= 3 * all.len() / 2 + 2, "{requests:?} for {}", all.len());
                assert!(begun.elapsed() <= 30 * DELAY, "{:?}", begun.elapsed());
            });
        }
    }
}
