//! Programs and users without the password.

use std::fs;

use crate::common::{Data, Node, free_ports, url};
use crate::log::{logged, start};
use crate::nodes::run;

const PASSWORD: &str = "tea";
const BEARER: &str = "Authorization: Bearer tea\r\n";

/// Writes a password to a file. Returns the path.
fn file(data: &Data, password: &str) -> String {
    fs::write(data.at(password), password).unwrap();
    data.at(password)
}

#[test]
fn password_without_secret() {
    let (data, [port, friend, open, wrong, called]) = (Data::new("password"), free_ports());
    let called = start(&data, called, &[]);
    let node = start(&data, port, &[&url(called.port), "--password", &file(&data, PASSWORD)]);
    assert_eq!(node.ask("PUT", "/v1/keys/card", BEARER, "4111").0, 204);
    let open = start(&data, open, &[&url(port)]);
    let wrong = start(&data, wrong, &[&url(port), "--password", &file(&data, "coffee")]);
    for stranger in [&called, &open] {
        logged(&data, stranger, "this node has neither");
        assert_eq!(stranger.all(), "{}");
    }
    logged(&data, &wrong, "it does not know the secret");
    assert_eq!(wrong.ask("GET", "/replicate", "Authorization: Bearer coffee\r\n", "").2, "{}");

    let friend = start(&data, friend, &[&url(port), "--password", &file(&data, PASSWORD)]);
    logged(&data, &friend, "peer connected");
    while friend.ask("GET", "/v1/keys/card", BEARER, "").2 != "4111" {
        assert!(!logged(&data, &friend, "").contains("peer disconnected"));
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
}

#[test]
#[cfg(unix)]
fn files_are_readable_by_all() {
    use std::os::unix::fs::PermissionsExt;

    let (data, [port]) = (Data::new("modes"), free_ports());
    let [existing, backup, restored] = ["existing", "backup", "restored"].map(|name| data.at(name));
    fs::create_dir(&existing).unwrap();
    let node =
        Node::start_in(&existing, port, &[], &["--shards", "4", "--keep-history", "1"].map(Into::into));
    node.put("card", "4111");
    run(&["backup", &url(port), &backup]);
    run(&["restore", &backup, &restored]);
    let files = [&existing, &restored].into_iter().flat_map(|directory| fs::read_dir(directory).unwrap());
    for path in files.map(|file| file.unwrap().path()).chain([&existing, &backup, &restored].map(Into::into))
    {
        let mode = fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode, if path.is_dir() { 0o700 } else { 0o600 }, "{path:?}");
    }
}
