//! Objects over the S3 protocol: partitions, garbage, damage and backups.

mod protocol;

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::common::s3::{Answer, KEYS, S3, chunk_files, chunk_name, content};
use crate::common::{Data, Node, free_ports, url};
use crate::nodes::{rejoin, run, until};

const MIB: usize = 1 << 20;

/// A node, running or not.
struct Host {
    data: String,
    ports: [u16; 2],
    key: String,
    node: Option<Node>,
}

fn hosts<const N: usize>(place: &Data) -> [Host; N] {
    fs::write(place.at("key"), KEYS).unwrap();
    std::array::from_fn(|n| Host {
        data: place.at(&n.to_string()),
        ports: free_ports(),
        key: place.at("key"),
        node: None,
    })
}

impl Host {
    /// Starts the node anew. It connects only to `others`.
    fn start(&mut self, others: &[u16], level: &str) {
        self.node = None;
        let options = [
            "--s3",
            &self.ports[1].to_string(),
            "--s3-key",
            &self.key,
            "--s3-consistency",
            level,
            "--no-discovery",
        ];
        self.node = Some(Node::start_in(&self.data, self.ports[0], others, &options.map(Into::into)));
    }

    fn s3(&self) -> S3 {
        S3((Ipv4Addr::LOCALHOST, self.ports[1]).into())
    }

    fn ask(&self, request: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
        self.s3().ask(request, headers, body).unwrap()
    }

    fn ok(&self, request: &str, body: &[u8]) -> Answer {
        let answer = self.ask(request, &[], body);
        assert!(answer.status < 300, "{request}: {}{}", answer.head, String::from_utf8_lossy(&answer.body));
        answer
    }

    fn expect_chunks(&self, count: usize) {
        let begun = Instant::now();
        while chunk_files(&self.data).len() != count {
            assert!(begun.elapsed() < Duration::from_secs(30), "not {count}: {:?}", chunk_files(&self.data));
            sleep(Duration::from_millis(20));
        }
    }
}

fn agree(one: &Host, other: &Host) {
    run(&["status", &url(one.ports[0]), &url(other.ports[0]), "--wait", "30"]);
}

fn connect(one: &mut Host, other: &mut Host, level: &str) {
    (one.node, other.node) = (None, None);
    one.start(&[other.ports[0]], level);
    other.start(&[one.ports[0]], level);
    agree(one, other);
}

fn alone(place: &Data) -> Host {
    let [mut host] = hosts(place);
    host.start(&[], "one");
    host.ok("PUT /shop", b"");
    host
}

#[test]
fn concurrent_puts_keep_their_chunks_until_they_are_deleted() {
    let place = Data::new("objects-versions");
    let [mut one, mut two] = hosts(&place);
    let [earlier, later] = [1, 2].map(|seed| content(seed, MIB + 1));
    for (host, content) in [(&mut one, &earlier), (&mut two, &later)] {
        host.start(&[], "one");
        host.ok("PUT /shop", b"");
        host.ok("PUT /shop/a", content);
    }
    connect(&mut one, &mut two, "one");
    let ids = one.ok("GET /shop?versions=", b"").elements("VersionId");
    for host in [&one, &two] {
        host.expect_chunks(4);
        assert!(host.ok("GET /shop/a", b"").body == later);
        assert!(host.ok(&format!("GET /shop/a?versionId={}", ids[1]), b"").body == earlier);
    }
    assert_eq!(one.ok("GET /shop?max-keys=1&versions=", b"").elements("NextVersionIdMarker"), ids[..1]);
    let page = one.ok(&format!("GET /shop?key-marker=a&version-id-marker={}&versions=", ids[0]), b"");
    assert_eq!(
        (page.elements("VersionId"), page.elements("IsLatest")),
        (ids[1..].into(), vec!["false".into()])
    );

    one.ok(&format!("DELETE /shop/a?versionId={}", ids[0]), b"");
    two.expect_chunks(2);
    assert!(two.ok("GET /shop/a", b"").body == earlier);
    two.ok("PUT /shop/a", b"small");
    one.expect_chunks(0);
    two.expect_chunks(0);
}

#[test]
fn a_download_ends_with_its_version_while_that_is_deleted() {
    let place = Data::new("objects-download");
    let (host, large) = (alone(&place), content(1, 20 * MIB));
    host.ok("PUT /shop/a", &large);
    let mut download = host.s3().begin(&host.s3().sign("GET /shop/a", &[], 0), b"").unwrap().body;
    // Once this chunk is gone, a collection has followed the deletion.
    host.ok("PUT /shop/b", &content(2, 5_000));
    host.ok("DELETE /shop/a", b"");
    host.ok("DELETE /shop/b", b"");
    host.expect_chunks(20);
    let mut read = vec![0; large.len()];
    download.read_exact(&mut read).unwrap();
    assert!(read == large);
    host.expect_chunks(0);
}

#[test]
#[cfg(target_os = "linux")]
fn a_chunk_stays_until_the_removal_of_its_manifest_is_durable() {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    let place = Data::new("objects-full");
    let (mut host, bytes) = (alone(&place), content(1, 5_000));
    host.node = None;
    // A write beyond the limit on files then fails as on a full disk, and does not kill the node.
    let script = r#"trap "" XFSZ; exec "$0" serve $1 --s3 $2 --data "$3" --s3-key "$4" >/dev/null 2>&1"#;
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", script, env!("CARGO_BIN_EXE_rejoin")]).args(host.ports.map(|port| port.to_string()));
    let node = Node { port: host.ports[0], process: shell.args([&host.data, &host.key]).spawn().unwrap() };
    agree(&host, &host);
    host.ok("PUT /shop/a", &bytes);

    let limit = Rlimit { current: Some(1), maximum: Some(1) };
    prlimit(Some(Pid::from_child(&node.process)), Resource::Fsize, limit).unwrap();
    assert!(host.ask("DELETE /shop/a", &[], b"").status >= 500);
    sleep(Duration::from_secs(1));
    drop(node);
    host.start(&[], "one");
    assert!(host.ok("GET /shop/a", b"").body == bytes);
}

#[test]
fn a_quorum_has_the_chunks_when_a_put_is_confirmed() {
    let place = Data::new("objects-quorum");
    let [mut one, mut two, mut three] = hosts(&place);
    connect(&mut one, &mut two, "quorum");
    one.ok("PUT /shop", b"");
    let large = content(1, 3 * MIB);
    one.ok("PUT /shop/a", &large);
    (one.node, two.node) = (None, None);
    two.start(&[], "one");
    assert!(two.ok("GET /shop/a", b"").body == large);

    // A node without a disk takes manifests, and no chunk. So the put must not replace the earlier version.
    let [port] = free_ports();
    three.start(&[port], "quorum");
    let _diskless =
        Node::start_with(&place, port, &[three.ports[0]], &["--durability".into(), "none".into()]);
    run(&["status", &url(port), &url(three.ports[0]), "--wait", "30"]);
    three.ok("PUT /shop", b"");
    three.ok("PUT /shop/a", b"small");
    let answer = three.ask("PUT /shop/a", &[], &content(2, 5_000));
    assert!(
        answer.status == 503 && answer.elements("Message")[0].contains("nothing was done: 1 of 2 nodes"),
        "{}",
        answer.head
    );
    assert_eq!(three.ok("GET /shop/a", b"").body, b"small");
}

#[test]
#[cfg(unix)]
fn a_node_that_is_stopped_finishes_its_uploads_and_passes_their_chunks_on() {
    use std::io::Write;

    let place = Data::new("objects-stop");
    let ([mut one, mut two], bytes) = (hosts(&place), content(1, MIB + 1));
    connect(&mut one, &mut two, "one");
    one.ok("PUT /shop", b"");
    let mut upload = TcpStream::connect(one.s3().0).unwrap();
    let head = one.s3().sign("PUT /shop/a", &[], bytes.len()) + "\r\n";
    upload.write_all(&[head.as_bytes(), &bytes[..MIB]].concat()).unwrap();
    sleep(Duration::from_secs(1));
    let mut node = one.node.take().unwrap();
    node.signal("-TERM");
    while one.ask("GET /shop", &[], b"").status != 503 {
        sleep(Duration::from_millis(20));
    }
    upload.write_all(&bytes[MIB..]).unwrap();
    let mut answer = String::new();
    upload.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    node.process.wait().unwrap();
    assert!(two.ok("GET /shop/a", b"").body == bytes);
}

#[test]
fn a_node_that_cannot_store_chunks_serves_those_of_its_peers() {
    let place = Data::new("objects-unwritable");
    let ([mut one, mut two], bytes) = (hosts(&place), content(1, 5_000));
    connect(&mut one, &mut two, "one");
    fs::write(format!("{}/objects", two.data), "not a directory").unwrap();
    one.ok("PUT /shop", b"");
    one.ok("PUT /shop/a", &bytes);
    two.node.as_ref().unwrap().expect_that("/v1/status", |status| status.contains(r#""missing": 1"#));
    assert_eq!(two.ok("GET /shop?list-type=2&metadata=true", b"").elements("Key"), ["a"]);
    assert!(two.ok("GET /shop/a", b"").body == bytes);
    fs::remove_file(format!("{}/objects", two.data)).unwrap();
    two.expect_chunks(1);
}

#[test]
fn staged_chunks_stay_until_their_node_has_caught_up_with_the_writer() {
    let place = Data::new("objects-staged");
    let ([mut writer, mut peer], [port]) = (hosts(&place), free_ports());
    connect(&mut writer, &mut peer, "all");
    writer.ok("PUT /shop", b"");
    let options = ["--durability", "none", "--no-discovery"].map(Into::into);
    let _diskless = Node::start_with(&place, port, &[writer.ports[0]], &options);
    run(&["status", &url(port), &url(writer.ports[0]), "--wait", "30"]);
    assert_eq!(writer.ask("PUT /shop/a", &[], &content(1, 5_000)).status, 503);
    writer.node = None;
    // The peer cannot know that no manifest was written.
    sleep(Duration::from_secs(3));
    assert_eq!(chunk_files(&peer.data).len(), 1);
    writer.start(&[peer.ports[0]], "all");
    peer.expect_chunks(0);
}

#[test]
#[cfg(target_os = "linux")]
fn downloads_that_are_not_read_take_little_memory_and_stop_no_other() {
    let place = Data::new("objects-unread");
    let (host, large) = (alone(&place), content(1, 20 * MIB));
    host.ok("PUT /shop/a", &large);
    let begin_many = || {
        let unread = [(); 100].map(|()| host.s3().begin(&host.s3().presign("GET /shop/a", 0), b"").unwrap());
        assert!(host.ok("GET /shop/a", b"").body == large);
        (unread, crate::budget::peak(host.node.as_ref().unwrap()))
    };
    let ((_first, before), (_second, after)) = (begin_many(), begin_many());
    assert!(after < before + 50, "{before} MiB, and then {after}");
}

/// Returns the headers of an `aws-chunked` body with a CRC32 in its trailer.
fn aws_chunked(len: &str) -> [(&str, &str); 3] {
    [
        ("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
        ("x-amz-decoded-content-length", len),
        ("x-amz-trailer", "x-amz-checksum-crc32"),
    ]
}

/// Returns the head of a chunk that the node must buffer until it can check the signature.
fn signed_chunk(len: usize) -> Vec<u8> {
    format!("{len:x};chunk-signature={}\r\n", "0".repeat(64)).into_bytes()
}

#[test]
fn uploads_with_small_aws_chunks_do_not_wait_for_each_other() {
    let place = Data::new("objects-chunked");
    let host = alone(&place);
    let chunk = |bytes: &[u8]| [format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
    let _stalled: [TcpStream; 20] = std::array::from_fn(|n| {
        let head = host.s3().sign("PUT /shop/a", &aws_chunked("99000000"), 100 * MIB) + "\r\n";
        let mut stream = TcpStream::connect(host.s3().0).unwrap();
        stream.write_all(&[head.into_bytes(), chunk(&content(n as u64, MIB))].concat()).unwrap();
        stream
    });
    host.expect_chunks(20);
    let large = vec![b'a'; 3_000_000];
    let body = [&chunk(&large)[..], b"0\r\nx-amz-checksum-crc32:3LJ36g==\r\n\r\n"].concat();
    assert_eq!(host.ask("PUT /shop/b", &aws_chunked("3000000"), &body).status, 200);
    assert!(host.ok("GET /shop/b", b"").body == large);
}

/// Sends the head of a request, and no body.
fn stall(host: &Host, head: &str) -> TcpStream {
    let mut stream = TcpStream::connect(host.s3().0).unwrap();
    stream.write_all(format!("{head}expect: 100-continue\r\n\r\n").as_bytes()).unwrap();
    stream
}

/// Returns true if a stalled request gets its buffer within some seconds. It is then told to continue.
fn is_admitted(mut stream: &TcpStream, seconds: u64) -> bool {
    let mut status = [0; 12];
    stream.set_read_timeout(Some(Duration::from_secs(seconds))).unwrap();
    stream.read_exact(&mut status).is_ok() && &status == b"HTTP/1.1 100"
}

#[test]
fn uploads_completions_and_copies_each_have_a_limit_of_their_own() {
    let place = Data::new("objects-budgets");
    let host = alone(&place);
    host.ok("PUT /shop/a", b"tea");
    let upload = host.s3().sign("PUT /shop/b", &aws_chunked("99000000"), 100 * MIB);
    let completion = host.s3().sign("POST /shop/b?uploadId=1", &[], 100);
    let _stalled = [(upload, 128), (completion, 64)].map(|(head, limit)| {
        let running: Vec<_> = (0..limit).map(|_| stall(&host, &head)).collect();
        assert!(running.iter().all(|stream| is_admitted(stream, 20)));
        assert!(!is_admitted(&stall(&host, &head), 1), "{head}");
        running
    });
    assert_eq!(host.ask("PUT /shop/c", &[("x-amz-copy-source", "shop/a")], b"").status, 200);
}

#[test]
fn stalled_requests_with_a_large_xml_block_no_smaller_ones() {
    let place = Data::new("objects-stalled-xml");
    let host = alone(&place);
    let mut stalled = Vec::new();
    for request in ["POST /shop/a?uploadId=1", "POST /shop?delete="] {
        let head = host.s3().sign(request, &[], 16 * MIB);
        for _ in 0..20 {
            let mut stream = stall(&host, &head);
            assert!(is_admitted(&stream, 20), "{request}");
            stream.write_all(b"<").unwrap();
            stalled.push(stream);
        }
    }
    host.ok("PUT /shop/b", &vec![1; 3 * MIB]);
    assert!(is_admitted(&stall(&host, &host.s3().sign("POST /shop/b?uploadId=1", &[], 100)), 20));
}

#[test]
fn a_large_xml_waits_only_for_other_large_ones() {
    let place = Data::new("objects-large-xml");
    let host = alone(&place);
    // Each request takes a large buffer. It sends more than the sockets can hold, so the node has read it.
    let take_all = |head: String, start: &[u8]| {
        [(); 16].map(|()| {
            let mut stream = stall(&host, &head);
            stream.write_all(&[start, &vec![b' '; 14 * MIB]].concat()).unwrap();
            stream
        })
    };
    let xml = format!("<Delete>{}<Object><Key>a</Key></Object></Delete>", " ".repeat(2 * MIB));
    let delete = || host.ok("POST /shop?delete=", xml.as_bytes()).elements("Key");
    let uploads =
        take_all(host.s3().sign("PUT /shop/a", &aws_chunked("99000000"), 100 * MIB), &signed_chunk(15 * MIB));
    assert_eq!(delete(), ["a"]);
    drop(uploads);
    let completions = take_all(host.s3().sign("POST /shop/a?uploadId=1", &[], 16 * MIB), b"");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(delete);
        sleep(Duration::from_secs(2));
        assert!(!waiting.is_finished());
        drop(completions);
        assert_eq!(waiting.join().unwrap(), ["a"]);
    });
}

#[test]
fn a_chunk_beyond_the_declared_length_is_not_buffered() {
    let place = Data::new("objects-long-chunk");
    let host = alone(&place);
    let head = host.s3().sign("PUT /shop/a", &aws_chunked("1"), 2 * MIB);
    let answer = host.s3().send(&head, &[signed_chunk(MIB), vec![0; 65_600]].concat()).unwrap();
    assert_eq!(answer.elements("Code"), ["EntityTooLarge"]);
}

#[test]
fn only_a_few_connections_of_presigned_urls_are_kept_alive() {
    let place = Data::new("objects-guests");
    let host = alone(&place);
    host.ok("PUT /shop/a", b"tea");
    let guests = [(); 40].map(|()| host.s3().begin(&host.s3().presign("GET /shop/a", 0), b"").unwrap());
    assert!(guests.iter().all(|guest| guest.status == 200));
    assert_eq!(guests.iter().filter(|guest| !guest.head.contains("Connection: close")).count(), 32);
    assert!(!host.ok("GET /shop/a", b"").head.contains("Connection: close"));
}

#[test]
fn a_peer_does_not_confirm_a_chunk_that_it_has_lost() {
    let place = Data::new("objects-lost");
    let ([mut one, mut two], bytes) = (hosts(&place), content(1, 5_000));
    connect(&mut one, &mut two, "all");
    one.ok("PUT /shop", b"");
    one.ok("PUT /shop/a", &bytes);
    fs::remove_file(chunk_files(&two.data).remove(0)).unwrap();
    one.ok("PUT /shop/b", &bytes);
    assert_eq!(chunk_files(&two.data).len(), 1);
}

#[test]
fn a_node_that_cannot_be_called_passes_its_chunks_on() {
    let place = Data::new("objects-nat");
    let ([mut hub, edge], [nowhere], bytes) = (hosts(&place), free_ports(), content(1, 3 * MIB));
    hub.start(&[], "one");
    let options = ["--s3", &edge.ports[1].to_string(), "--s3-key", &edge.key, "--advertise", &url(nowhere)];
    let _edge = Node::start_in(&edge.data, edge.ports[0], &[hub.ports[0]], &options.map(Into::into));
    edge.ok("PUT /shop", b"");
    edge.ok("PUT /shop/a", &bytes);
    hub.expect_chunks(3);
    assert!(hub.ok("GET /shop/a", b"").body == bytes);
}

#[test]
fn a_node_that_has_lost_its_keys_keeps_its_chunks_for_the_manifests_of_others() {
    let place = Data::new("objects-salvage");
    let ([mut one, mut two], bytes) = (hosts(&place), content(1, 5_000));
    connect(&mut one, &mut two, "all");
    one.ok("PUT /shop", b"");
    one.ok("PUT /shop/a", &bytes);
    (one.node, two.node) = (None, None);
    fs::remove_dir_all(format!("{}/objects", two.data)).unwrap();
    for file in fs::read_dir(&one.data).unwrap() {
        _ = fs::remove_file(file.unwrap().path());
    }
    one.start(&[two.ports[0]], "one");
    one.node.as_ref().unwrap().expect("/health/ready", "ok");
    sleep(Duration::from_secs(1));
    two.start(&[one.ports[0]], "one");
    agree(&one, &two);
    assert!(two.ok("GET /shop/a", b"").body == bytes);
}

#[test]
fn a_replaced_node_is_ready_only_with_its_chunks_and_frees_them_while_a_member_is_away() {
    let place = Data::new("objects-replaced");
    let [mut one, mut two, mut away] = hosts(&place);
    connect(&mut one, &mut away, "one");
    away.node = None;
    one.ok("PUT /shop", b"");
    one.ok("PUT /shop/a", &content(1, 40 * MIB));
    two.start(&[one.ports[0]], "one");
    two.node.as_ref().unwrap().expect("/health/ready", "ok");
    assert_eq!(chunk_files(&two.data).len(), 40);

    two.start(&[one.ports[0]], "one");
    agree(&one, &two);
    two.ok("DELETE /shop/a", b"");
    two.expect_chunks(0);
}

#[test]
fn a_new_node_that_cannot_store_its_chunks_is_not_ready() {
    let place = Data::new("objects-unready");
    let [mut one, mut two] = hosts(&place);
    one.start(&[], "one");
    one.ok("PUT /shop", b"");
    one.ok("PUT /shop/a", &content(1, MIB));
    two.start(&[], "one");
    // No chunk can be stored while this is a file.
    let objects = format!("{}/objects", two.data);
    fs::write(&objects, b"").unwrap();
    one.start(&[two.ports[0]], "one");
    let node = two.node.as_ref().unwrap();
    node.expect_that("/metrics", |metrics| metrics.contains("rejoin_missing_chunks 1\n"));
    // The manifest may arrive before the report that makes this a join.
    node.expect_that("/health/ready", |answer| answer.contains("behind"));
    sleep(Duration::from_millis(500));
    assert!(node.get("/health/ready").contains("behind"));

    // A restart does not end the join.
    (one.node, two.node) = (None, None);
    fs::remove_file(objects).unwrap();
    two.start(&[], "one");
    let node = two.node.as_ref().unwrap();
    assert!(node.get("/health/ready").contains("behind"));
    one.start(&[two.ports[0]], "one");
    node.expect("/health/ready", "ok");

    // Afterwards a lost chunk does not keep it from serving in a partition.
    (one.node, two.node) = (None, None);
    let [chunk] = &chunk_files(&two.data)[..] else { panic!("the chunk was not fetched") };
    fs::remove_file(chunk).unwrap();
    two.start(&[], "one");
    two.node.as_ref().unwrap().expect("/health/ready", "ok");
}

#[test]
fn a_bucket_that_an_object_has_kept_stays_for_later_uploads() {
    let place = Data::new("objects-kept");
    let [one, _two] = after_concurrent(&place, ["DELETE /shop", "PUT /shop/a"]);
    let id = one.ok("POST /shop/b?uploads=", b"").elements("UploadId").concat();
    one.ok("DELETE /shop/a", b"");
    one.ok(&format!("PUT /shop/b?partNumber=1&uploadId={id}"), b"tea");
}

#[test]
fn a_bucket_that_is_created_again_survives_a_concurrent_deletion() {
    let place = Data::new("objects-recreated");
    after_concurrent(&place, ["DELETE /shop", "PUT /shop"])[0].ok("GET /shop", b"");
}

/// Returns two nodes with a bucket, which have each executed a request during a partition.
fn after_concurrent(place: &Data, requests: [&str; 2]) -> [Host; 2] {
    let [mut one, mut two] = hosts(place);
    connect(&mut one, &mut two, "all");
    one.ok("PUT /shop", b"");
    (one.node, two.node) = (None, None);
    for (host, request) in [&mut one, &mut two].into_iter().zip(requests) {
        host.start(&[], "one");
        host.ok(request, b"");
        host.node = None;
    }
    connect(&mut one, &mut two, "one");
    [one, two]
}

#[test]
fn an_upload_with_a_damaged_part_replaces_nothing() {
    let place = Data::new("objects-part");
    let (host, bytes) = (alone(&place), content(1, 100_000));
    host.ok("PUT /shop/a", b"former");
    let id = host.ok("POST /shop/a?uploads=", b"").elements("UploadId").concat();
    let put = || host.ok(&format!("PUT /shop/a?partNumber=1&uploadId={id}"), &bytes);
    put();
    let etag = host.ok(&format!("GET /shop/a?uploadId={id}"), b"").elements("ETag").concat();
    let parts = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
    let parts = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
    let complete = || host.ask(&format!("POST /shop/a?uploadId={id}"), &[], parts.as_bytes()).status;
    fs::write(chunk_files(&host.data).remove(0), content(2, 100_000)).unwrap();
    assert_eq!((complete(), &*host.ok("GET /shop/a", b"").body), (503, &b"former"[..]));
    put();
    assert!(complete() == 200 && host.ok("GET /shop/a", b"").body == bytes);
}

#[test]
fn a_damaged_chunk_is_never_served_and_is_fetched_again() {
    let place = Data::new("objects-damage");
    let [mut one, mut two] = hosts(&place);
    connect(&mut one, &mut two, "all");
    let bytes = content(1, 100_000);
    one.ok("PUT /shop", b"");
    one.ok("PUT /shop/a", &bytes);
    (one.node, two.node) = (None, None);
    assert!(run(&["check", &one.data]).contains("1 chunks   intact"));
    let file = chunk_files(&one.data).remove(0);
    let (objects, aside) = (format!("{}/objects", one.data), place.at("aside"));
    fs::rename(&objects, &aside).unwrap();
    assert_eq!(rejoin(&["check", &one.data]).0, 1);
    fs::rename(&aside, &objects).unwrap();
    fs::write(&file, content(2, 100_000)).unwrap();
    let (status, printed) = rejoin(&["check", &one.data]);
    assert!(status == 1 && printed.contains(&format!("{} DAMAGED", chunk_name(&bytes))), "{printed}");
    assert_eq!(rejoin(&["backup", &one.data, &place.at("backup")]).0, 1);
    assert_eq!(
        ["backup", "backup.incomplete"].map(|name| fs::exists(place.at(name)).unwrap()),
        [false, true]
    );

    one.start(&[], "one");
    assert_eq!(one.ask("PUT /shop/b", &[("x-amz-copy-source", "shop/a")], b"").status, 503);
    assert_eq!(one.ask("GET /shop/a", &[], b"").status, 503);
    assert!(one.node.as_ref().unwrap().get("/metrics").contains("rejoin_missing_chunks 1\n"));
    let own = url(one.ports[0]);
    assert!(rejoin(&["status", &own, &own]).1.contains("lacks 1 chunks"));
    assert!(rejoin(&["retire", &url(two.ports[0]), &own]).1.contains("lacks 1 chunks"));
    assert_eq!(rejoin(&["backup", &own, &place.at("backup")]).0, 1);
    two.start(&[one.ports[0]], "one");
    agree(&one, &two);
    assert!(fs::read(&file).unwrap() == bytes);
}

#[test]
fn a_copy_fetches_the_chunks_that_its_node_lacks() {
    let place = Data::new("objects-copy-fetches");
    let [mut one, mut two] = hosts(&place);
    connect(&mut one, &mut two, "all");
    let bytes = content(1, 100_000);
    one.ok("PUT /shop", b"");
    one.ok("PUT /shop/a", &bytes);
    let file = chunk_files(&one.data).remove(0);
    fs::remove_file(&file).unwrap();
    assert_eq!(one.ask("PUT /shop/b", &[("x-amz-copy-source", "shop/a")], b"").status, 200);
    assert!(fs::read(&file).unwrap() == bytes);
}

#[test]
fn a_check_says_when_it_skips_the_chunks() {
    let place = Data::new("objects-unchecked");
    let mut host = alone(&place);
    host.ok("PUT /shop/a", &content(1, 5_000));
    host.node = None;
    fs::write(format!("{}/identity", host.data), "damaged").unwrap();
    let (status, printed) = rejoin(&["check", &host.data]);
    assert!(status == 1 && printed.contains("chunks of objects were not read"), "{printed}");
}

#[test]
fn a_scrub_finds_damage_that_no_client_has_read() {
    let place = Data::new("objects-scrub");
    let mut host = alone(&place);
    host.ok("PUT /shop/a", &content(1, 5_000));
    host.node = None;
    fs::write(chunk_files(&host.data).remove(0), "damaged").unwrap();
    // The node has last scrubbed in 1970.
    let digest = rejoin::Codec::digest(&"0".to_owned());
    fs::write(format!("{}/objects/scrub", host.data), format!("0\n{digest:032x}\n")).unwrap();
    host.start(&[], "one");
    host.node.unwrap().expect_that("/metrics", |metrics| metrics.contains("rejoin_damaged_chunks_total 1"));
}

#[test]
fn a_backup_has_the_chunks() {
    let place = Data::new("objects-backup");
    let ([mut old, mut new], large) = (hosts(&place), content(1, 2 * MIB + 1));
    old.start(&[], "one");
    old.ok("PUT /shop", b"");
    old.ok("PUT /shop/a", &large);
    run(&["backup", &url(old.ports[0]), &place.at("running")]);
    old.node = None;
    run(&["backup", &old.data, &place.at("stopped")]);
    for (backup, shards) in [("running", "1"), ("stopped", "4")] {
        new.data = place.at(&format!("{backup}-data"));
        let printed = run(&["restore", &place.at(backup), &new.data, "--shards", shards]);
        assert!(printed.contains(": 0 keys") && printed.contains("The objects were restored"), "{printed}");
        new.start(&[], "one");
        assert!(new.ok("GET /shop/a", b"").body == large);
    }
    let (status, printed) = rejoin(&["restore", &place.at("running"), &place.at("many"), "--shards", "256"]);
    assert!(status == 2 && printed.contains("at most 128 shards"), "{printed}");
}

#[test]
fn a_slow_backup_keeps_only_its_own_chunks() {
    let place = Data::new("objects-slow-backup");
    let host = alone(&place);
    host.ok("PUT /shop/a", &content(1, 30 * MIB));
    let mut backup = TcpStream::connect((Ipv4Addr::LOCALHOST, host.ports[0])).unwrap();
    write!(backup, "GET /v1/backup HTTP/1.0\r\nHost: localhost:{}\r\n\r\n", host.ports[0]).unwrap();
    backup.read_exact(&mut vec![0; MIB]).unwrap();
    host.ok("PUT /shop/b", &content(2, 5_000));
    host.ok("DELETE /shop/a", b"");
    host.ok("DELETE /shop/b", b"");
    host.expect_chunks(30);
    assert!(std::io::copy(&mut backup, &mut std::io::sink()).unwrap() > 29 * MIB as u64);
    host.expect_chunks(0);
}

#[test]
fn a_node_at_the_address_of_a_lost_member_counts_once() {
    let place = Data::new("objects-moved");
    let [mut writer, mut moved, mut lost, diskless] = hosts(&place);
    let ports = [&writer, &moved, &lost, &diskless].map(|host| host.ports[0]);
    for (at, host) in [&mut writer, &mut moved, &mut lost].into_iter().enumerate() {
        host.start(&ports[at + 1..], "quorum");
    }
    let _diskless = Node::start_in(&diskless.data, ports[3], &[], &["--durability", "none"].map(Into::into));
    [&moved, &lost, &diskless].into_iter().for_each(|other| agree(&writer, other));
    (moved.node, lost.node) = (None, None);
    lost.data = moved.data;
    lost.start(&ports[..1], "one");
    writer.node.as_ref().unwrap().expect_that("/v1/status", |status| !status.contains(&url(ports[1])));
    until(|| (writer.ask("PUT /shop", &[], b"").status == 200).then_some(()));
    // Three nodes have a manifest, but only two can have chunks.
    let put = || writer.ask("PUT /shop/large", &[], &content(1, 5_000)).elements("Message").concat();
    let refusal = until(|| Some(put()).filter(|message| !message.contains("1 of ")));
    assert!(refusal.contains("2 of "), "{refusal}");
}

#[test]
fn options_that_cannot_work_are_refused() {
    let place = Data::new("objects-options");
    let ([port, s3], key) = (free_ports().map(|port| port.to_string()), place.at("key"));
    fs::write(&key, "no secret").unwrap();
    for (options, says) in [
        (&[][..], "needed together"),
        (&["--s3-key", &key, "--durability", "none"], "needs a disk"),
        (&["--s3-key", &key, "--nats", "nats://localhost:1"], "needs links"),
        (&["--s3-key", &key], "ACCESS_KEY:SECRET"),
    ] {
        let (status, printed) =
            rejoin(&[&["serve", &port, "--s3", &s3, "--data", &place.at("data")], options].concat());
        assert!(status != 0 && printed.contains(says), "{printed}");
    }
}
