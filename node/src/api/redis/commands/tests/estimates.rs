//! The counts of a HyperLogLog, and its cost.

use rejoin::Codec;

use super::{Node, repeated, text_in, two_of};

/// The lengths, the bits and the counts are those of Redis 7.0.
#[test]
fn counts_and_strings_are_those_of_redis() {
    for (elements, answers) in [(100, "287 592 100"), (1_000, "1870 3591 994"), (20_000, "12304 14788 19902")]
    {
        let mut node = Node::new();
        node.run(&repeated("PFADD h", "element-#", elements));
        let read =
            |node: &mut Node| ["STRLEN h", "BITCOUNT h 16 -1", "PFCOUNT h"].map(|it| node.ask(it)).join(" ");
        assert_eq!(read(&mut node), answers);
        assert_eq!(node.ask("GET h; SET h $; PFADD h element-7"), "0");
        assert_eq!(read(&mut node), answers);
    }
}

#[test]
fn concurrent_additions_count_as_on_one_node() {
    let (mut nodes, mut random) = ([(); 3].map(|()| Node::new()), fastrand::Rng::with_seed(4));
    let mut single = Node::new();
    for step in 0..150 {
        let now = nodes[0].db.keys.now() + 1;
        nodes.iter_mut().for_each(|node| node.db.keys.set_now(now));
        let [node, other] = two_of(&mut nodes, &mut random);
        if step > 8 && random.u8(..3) == 0 {
            node.receive(other);
        } else {
            let command = repeated("PFADD h", &format!("{step}-#"), 1 << random.u8(..9));
            node.run(&command);
            single.run(&command);
        }
        // A copy computes the count that the key itself may have kept.
        assert_eq!(node.ask("PFCOUNT h"), node.ask("PFCOUNT h absent"), "step {step}");
    }
    for (to, from) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
        let [node, other] = nodes.get_disjoint_mut([to, from]).unwrap();
        node.join(other);
    }
    for node in &mut nodes {
        assert_eq!(node.ask("PFCOUNT h"), single.ask("PFCOUNT h"));
        assert!(node.run("GET h") == single.run("GET h"));
    }
}

#[test]
fn the_elements_of_a_concurrent_creation_survive_additions_and_a_deletion_that_has_not_seen_it() {
    for is_later in [false, true] {
        let [mut oslo, mut lima, mut rome] = [(); 3].map(|()| Node::new());
        let now = oslo.db.keys.now();
        lima.db.keys.set_now(if is_later { now + 1_000 } else { now - 1_000 });
        oslo.run("PFADD h a; PFADD h b");
        lima.run("PFADD h c; PFADD h d");
        rome.join(&oslo);
        rome.run("DEL h");
        oslo.join(&lima);
        assert_eq!(oslo.ask("PFADD h e; PFCOUNT h"), "5");
        oslo.join(&rome);
        assert_eq!([oslo.ask("PFADD h c d"), oslo.ask("PFADD h b")], ["0", "1"]);
    }
}

#[test]
fn a_change_of_the_string_applies_to_the_raised_registers() {
    let mut node = Node::new();
    let mut expected = text_in(&node.run(&(repeated("PFADD h", "#", 5_000) + "; GET h"))).to_vec();
    expected[9_000] = b'x';
    assert!(text_in(&node.run("SETRANGE h 9000 x; GET h")) == expected);
    node.run("COPY h copy");
    for key in ["h", "copy"] {
        node.run(&repeated(&format!("PFADD {key}"), "new#", 500));
    }
    assert!(node.run("GET h") == node.run("GET copy"));
}

#[test]
fn a_key_with_few_elements_is_created_in_one_event_and_has_the_same_string() {
    for count in [0, 1, 12, 13] {
        let mut node = Node::new();
        node.run(&repeated("PFADD h", "#", count));
        assert_eq!(node.version().dot_count(), if count <= 12 { 1 } else { 2 });
        node.run(&format!("PFADD later; {}", repeated("PFADD later", "#", count)));
        assert!(node.run("GET h") == node.run("GET later"));
        assert_eq!(node.ask(&repeated("PFADD h", "#", count)), "0");
        let expected = [count.to_string(), "-1".into(), (count + 1).to_string()];
        assert_eq!(["PFCOUNT h", "TTL h", "PFADD h new; PFCOUNT h"].map(|it| node.ask(it)), expected);
    }
}

#[test]
fn an_expiry_applies_to_a_new_key_unless_it_had_passed_unseen() {
    let [mut oslo, mut lima] = [(); 2].map(|()| Node::new());
    let now = oslo.db.keys.now();
    oslo.db.keys.set_now(now + 10_000);
    oslo.run("PFADD seen a; PFADD unseen a");
    lima.run("PFADD unseen b; EXPIRE unseen 5");
    lima.join(&oslo);
    assert_eq!(lima.ask("TTL unseen"), "-1");
    assert_eq!(lima.ask("EXPIRE seen 5; TTL seen"), "5", "the clock of the creator is ahead");
}

#[test]
fn a_merge_reports_the_fault_of_its_target_first() {
    let mut node = Node::new();
    node.run("SET text x; SADD set x");
    for (keys, error) in [("text set", "not a valid HyperLogLog"), ("set text", "wrong kind of value")] {
        let answer = node.ask(&format!("EVAL return(redis.pcall(unpack(ARGV)).err) 0 PFMERGE {keys}"));
        assert!(answer.contains(error), "{keys}: {answer}");
    }
}

#[test]
fn an_addition_sends_one_block() {
    let mut node = Node::new();
    node.run(&repeated("PFADD h", "#", 20_000));
    let sizes = (0..600).map(|n| {
        let before = node.version();
        node.run(&format!("PFADD h new{n}"));
        node.db.keys.replica(0).since(&before).unwrap().encode().len()
    });
    let largest = sizes.max().unwrap();
    assert!((384..600).contains(&largest), "{largest}");
}
