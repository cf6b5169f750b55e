//! Other nodes see a request whole or not at all, whether its writes are pushed, relayed or transferred.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use crate::common::{Data, Redis, free_ports, url, with_redis};
use crate::nodes::run;

/// Writes the same number to two keys at the ends of the store and to some between, with each kind of
/// request in turn, until `check` returns. `check` gets a function that reads the number on a node.
fn while_writing(port: u16, check: impl FnOnce(&dyn Fn(&mut Redis) -> u32)) {
    struct Stop<'a>(&'a AtomicBool);

    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Relaxed);
        }
    }

    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let (mut client, padding) = (Redis::connect(port), "x".repeat(1_000));
            for n in (1..).take_while(|_| !is_over.load(Relaxed)) {
                // The values between take several frames.
                let between: Vec<String> = (0..40).map(|at| format!("key{} {padding}", at * 97)).collect();
                if n % 3 == 0 {
                    let script = "for\ti=1,#ARGV,2\tdo\tredis.call('set',ARGV[i],ARGV[i+1])end";
                    assert_eq!(
                        client.ask(&format!("EVAL {script} 0 a {n} {} z {n}", between.join(" "))),
                        "(nil)"
                    );
                    continue;
                }
                if n % 3 == 1 {
                    assert_eq!(client.ask(&format!("MSET a {n} {} z {n}", between.join(" "))), "+OK");
                    continue;
                }
                let sets = [format!("a {n}")].into_iter().chain(between).chain([format!("z {n}")]);
                client.ask("MULTI");
                sets.for_each(|set| assert_eq!(client.ask(&format!("SET {set}")), "+QUEUED"));
                assert!(client.ask("EXEC").starts_with("[+OK"));
            }
        });
        let _stop = Stop(&is_over);
        check(&|client| {
            let answer = client.ask("MGET a z");
            let (first, last) = answer[1..answer.len() - 1].split_once(' ').unwrap();
            assert_eq!(first, last, "a part of a request");
            first.parse().unwrap_or(0)
        });
    });
}

#[test]
fn a_new_node_and_one_behind_it_never_see_a_part_of_a_request() {
    let (data, [a, b, c, ra, rb, rc]) = (Data::new("whole-requests"), free_ports());
    let (_one, mut first) = with_redis(&data, a, ra, &[]);
    for batch in 0..40 {
        let pairs: Vec<String> =
            (0..100).map(|at| format!("key{} {}", batch * 100 + at, "v".repeat(500))).collect();
        assert_eq!(first.ask(&format!("MSET {}", pairs.join(" "))), "+OK");
    }
    let mut others = Vec::new();
    while_writing(ra, |read| {
        for (port, redis, peer) in [(b, rb, a), (c, rc, b)] {
            let (node, mut client) = with_redis(&data, port, redis, &[peer]);
            let (begun, target) = (std::time::Instant::now(), read(&mut first) + 20);
            while read(&mut client) < target {
                assert!(begun.elapsed().as_secs() < 120, "the writes do not arrive");
            }
            others.push((node, client));
        }
    });
    run(&["status", &url(a), &url(b), "--wait", "60"]);
    assert!(others.iter_mut().all(|(_, client)| client.ask("DBSIZE") == ":4002"));
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_reuses_the_memory_of_the_slices_that_it_has_sent() {
    use crate::budget::peak;

    let (data, [a, b, ra, rb]) = (Data::new("sent-slices"), free_ports());
    let start = |port, redis: u16, peers: &[&str]| {
        let options = ["--durability", "none", "--redis", &redis.to_string()];
        (crate::log::start(&data, port, &[peers, &options].concat()), Redis::connect(redis))
    };
    let ((sender, mut writer), small, large) = (start(a, ra, &[]), "x".repeat(8_000), "y".repeat(100_000));
    // These fill thousands of the allocator's pages.
    (0..25_000).for_each(|n| assert_eq!(writer.ask(&format!("SET {n} {small}")), "+OK"));
    let (before, (receiver, _)) = (peak(&sender), start(b, rb, &[&url(a)]));
    for n in (0..600).take_while(|_| peak(&receiver) < before - 20) {
        assert_eq!(writer.ask(&format!("SET large{} {large}", n % 10)), "+OK");
        thread::sleep(std::time::Duration::from_millis(10));
    }
    run(&["status", &url(a), &url(b), "--wait", "120"]);
    assert!(peak(&sender) < before + 90, "from {before} to {} MiB", peak(&sender));
}
