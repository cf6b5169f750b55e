//! Counters while nodes come and go. Increments are combined once all nodes have them, and none is
//! lost or counted twice.

use std::time::{Duration, Instant};

use super::common::{Data, Node, free_ports, url};
use super::nodes::{Redis, rejoin, run, with_redis};

/// Returns the number of writes that some node may lack, according to this node.
fn unsettled(node: &Node) -> u64 {
    let status = node.get("/v1/status");
    let (_, rest) = status.split_once("\"unsettled\": ").unwrap();
    rest.split(',').next().unwrap().parse().unwrap()
}

fn expect(node: &Node, what: &str, is_expected: impl Fn(u64) -> bool) {
    let begun = Instant::now();
    while !is_expected(unsettled(node)) {
        assert!(begun.elapsed() < Duration::from_secs(30), "{what}: {}", node.get("/v1/status"));
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Lets each client add 1 `times` times, in one request.
fn count(clients: &mut [(Node, Redis)], times: usize) {
    let commands = vec!["INCR visits"; times].join("; ");
    clients.iter_mut().for_each(|(_, client)| _ = client.ask(&commands));
}

#[test]
fn increments_are_combined_once_all_nodes_have_them() {
    let (data, ports, redis) = (Data::new("counters"), free_ports::<3>(), free_ports::<3>());
    let start = |at: usize, others: &[u16]| with_redis(&data, ports[at], redis[at], others);
    // Each node has the address of the previous one, and learns of the others from it.
    let mut nodes: Vec<_> = (0..3).map(|at| start(at, if at > 0 { &ports[..at] } else { &[] })).collect();
    count(&mut nodes, 1_000);
    nodes.iter().for_each(|(node, _)| expect(node, "all nodes are connected", |count| count < 200));

    drop(nodes.pop());
    count(&mut nodes, 1_000);
    nodes.iter().for_each(|(node, _)| expect(node, "one node is away", |count| count >= 2_000));

    nodes.push(start(2, &ports[..2]));
    nodes.iter().for_each(|(node, _)| expect(node, "the node is back", |count| count < 200));
    for (_, client) in &mut nodes {
        assert_eq!(client.ask("GET visits"), "5000");
    }
}

#[test]
fn a_node_that_will_not_return_can_be_retired() {
    let (data, ports, redis) = (Data::new("settled"), free_ports::<2>(), free_ports::<2>());
    let (node, mut client) = with_redis(&data, ports[0], redis[0], &[]);
    let other = with_redis(&data, ports[1], redis[1], &ports[..1]);
    let name = url(ports[1]);
    node.expect_that("/v1/status", |status| status.contains("\"lacks\": 0"));
    // The answer of the other node follows its entry in the list.
    node.expect_that("/v1/keys/none?consistency=all", |answer| answer.contains("not_found"));
    let retire = ["retire", &name, &url(ports[0]), "--yes"];
    assert!(rejoin(&retire).1.contains("stop it first"));

    drop(other);
    client.ask(&vec!["INCR visits"; 500].join("; "));
    expect(&node, "the node is away", |count| count >= 500);
    run(&retire);
    expect(&node, "the node is retired", |count| count < 200);
    assert!(run(&retire).contains("retired already"));
    assert_eq!(client.ask("GET visits"), "500");
}

/// Each unit is taken once, however many nodes sell units concurrently.
#[test]
fn a_bounded_counter_never_falls_below_zero() {
    let (data, ports, redis) = (Data::new("bounded"), free_ports::<3>(), free_ports::<3>());
    let start = |at: usize| with_redis(&data, ports[at], redis[at], &ports);
    let mut nodes: Vec<_> = (0..3).map(start).collect();
    assert_eq!(nodes[0].1.ask("REJOIN.BOUNDED INCRBY tea 100"), "100 100");
    for (node, _) in &nodes {
        node.expect_that("/v1/status", |status| status.matches("\"lacks\": 0").count() == 2);
    }

    let (mut sold, mut refused) = (0, 0);
    while refused < 100 {
        let at = fastrand::usize(..3);
        let answer = nodes[at].1.ask("REJOIN.BOUNDED DECRBY tea 1");
        if answer.starts_with("NOTENOUGH") {
            refused += 1;
            // This lets the other nodes answer the request for more rights.
            std::thread::sleep(Duration::from_millis(2));
        } else {
            sold += 1;
        }
        if sold == 50 {
            // A restarted node still has its rights.
            drop(nodes.remove(at));
            nodes.insert(at, start(at));
        }
    }
    assert_eq!(sold, 100);
}

#[test]
fn increments_are_combined_although_no_node_is_linked_to_all() {
    let (data, ports, redis) = (Data::new("counters-chain"), free_ports::<4>(), free_ports::<4>());
    let start = |at: usize| {
        let options = ["--no-discovery", "--redis", &redis[at].to_string()].map(String::from);
        (
            Node::start_with(&data, ports[at], &ports[at.saturating_sub(1)..at], &options),
            Redis::connect(redis[at]),
        )
    };
    let mut nodes: Vec<_> = (0..4).map(start).collect();
    count(&mut nodes, 1_000);
    for (node, client) in &mut nodes {
        node.expect("/v1/keys/visits", r#""4000""#);
        expect(node, "the nodes form a chain", |count| count < 1_000);
        assert_eq!(client.ask("GET visits"), "4000");
    }
}
