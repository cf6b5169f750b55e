//! A hub and two clients, each a process, of which one is killed at each random moment.

use std::collections::BTreeSet;
use std::env;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rejoin::{Causal, Codec};
use rejoin_net::{Access, Client, Hub, Options};

use super::{Cart, add, serve, until};

const NAME: &str = "kills::no_confirmed_edit_is_lost";
/// Makes the test a child: its name, the address of the hub, and the directory.
const CHILD: &str = "REJOIN_TEST_CHILD";

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        _ = (self.0.kill(), self.0.wait());
    }
}

async fn child(name: &str, address: &str, directory: &Path) {
    if name == "hub" {
        let (_hub, _, task) =
            serve(directory.join(name), &Options::default(), address.parse().unwrap()).await;
        return task.await.unwrap();
    }
    let client = Client::open(directory.join(name), &format!("ws://{address}/sync"), "write").unwrap();
    let cart = client.document::<Cart>("cart").await.unwrap();
    loop {
        let item = fastrand::u64(..).to_string();
        add(&cart, &item).await;
        println!("\nconfirmed {item}.");
        tokio::time::sleep(Duration::from_millis(fastrand::u64(..20))).await;
    }
}

/// `REJOIN_KILLS` sets the number of kills.
#[tokio::test]
async fn no_confirmed_edit_is_lost() {
    if let Ok(role) = env::var(CHILD) {
        let [name, address, directory] = role.splitn(3, ' ').collect::<Vec<_>>()[..] else {
            panic!("{role}")
        };
        return child(name, address, directory.as_ref()).await;
    }
    let (directory, confirmed) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(BTreeSet::new())));
    // The system does not assign ports of this range, so no other test takes it while the hub is down.
    let free = |port| std::net::TcpListener::bind(("127.0.0.1", port)).ok()?.local_addr().ok();
    let address = std::iter::repeat_with(|| fastrand::u16(24_000..30_000)).find_map(free).unwrap();
    let start = |name: &str| {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", NAME, "--nocapture"]).stdout(Stdio::piped());
        let mut child =
            command.env(CHILD, format!("{name} {address} {}", directory.path().display())).spawn().unwrap();
        let (lines, confirmed) = (BufReader::new(child.stdout.take().unwrap()).lines(), confirmed.clone());
        std::thread::spawn(move || {
            let items =
                lines.filter_map(|line| Some(line.ok()?.strip_circumfix("confirmed ", '.')?.to_owned()));
            items.for_each(|item| _ = confirmed.lock().unwrap().insert(item));
        });
        Some(Process(child))
    };
    let names = ["hub", "ada", "ben"];
    let (mut processes, count) = (names.map(start), || confirmed.lock().unwrap().len());
    for kill in 0..env::var("REJOIN_KILLS").map_or(12, |kills| kills.parse().unwrap()) {
        // Most kills hit a system that is at work, and the others its start.
        let before = count();
        until(|| count() > before || kill % 4 == 3).await;
        tokio::time::sleep(Duration::from_millis(fastrand::u64(..20))).await;
        let victim = [0, 1, 0, 2, 0][kill % 5];
        let exit = processes[victim].take().unwrap().0.try_wait().unwrap();
        assert_eq!(exit, None, "{} has ended by itself", names[victim]);
        if victim == 0 {
            // The disk is read before the restart, since the clients would send a lost edit again.
            let expected = confirmed.lock().unwrap().clone();
            let hub = Hub::open(directory.path().join("hub"), async |_, _| None::<Access>).unwrap();
            let state = Causal::<Cart>::decode(&hub.read("cart").await.unwrap().unwrap().encode()).unwrap();
            assert!(expected.iter().all(|item| state.items.contains(item)), "after {kill} kills");
            hub.close().await;
        }
        processes[victim] = start(names[victim]);
    }
    println!("{} edits were confirmed", count());
}
