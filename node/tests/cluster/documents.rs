//! Clients of the hubs, and the check that no confirmed edit is lost.
//!
//! Each device makes a few edits, and is then discarded. So no client can repair a loss by sending its
//! edits again.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use fastrand::Rng;
use rejoin::{OrSet, record};
use tokio::time::{sleep, timeout};

use crate::client::{Client, HTTP};
use crate::cluster::program;
use crate::host::address;
use crate::load::Shared;

/// The file with the access key.
pub(crate) const KEY: &str = "/run/access-key";
const DOCUMENTS: usize = 4;
const EDITS_OF_A_DEVICE: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(2);

record! {
    #[derive(Shared)]
    struct List {
        items: OrSet<u32>,
    }
}

/// The items whose insertion a hub has confirmed, by the names of their documents.
pub(crate) type Confirmed = BTreeMap<String, BTreeSet<u32>>;

/// Edits documents until the clients are to stop. Each device begins at the first node, and moves on to the
/// others if that fails.
pub(crate) fn run(shared: &Mutex<Shared>, mut rng: Rng, nodes: &[usize]) {
    let args = ["token", "--access-key", KEY, "--prefix", "lists/", "--write"];
    let token = String::from_utf8(Command::new(program()).args(args).output().unwrap().stdout).unwrap();
    let urls: Vec<String> = nodes.iter().map(|node| format!("ws://{}:{HTTP}/sync", address(*node))).collect();
    let (folder, is_running) = (format!("/run/device-{}", nodes[0]), || shared.lock().unwrap().is_running);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    while is_running() {
        runtime.block_on(async {
            let name = format!("lists/{}", rng.usize(..DOCUMENTS));
            let client = rejoin_net::Client::open(&folder, &urls.join(","), &token).unwrap();
            let list = client.document::<List>(&name).await.unwrap();
            for _ in (0..EDITS_OF_A_DEVICE).take_while(|_| is_running()) {
                let item = rng.u32(..);
                list.edit(|list| _ = list.items.insert(item)).await.unwrap();
                if let Ok(Ok(())) = timeout(TIMEOUT, list.synced()).await {
                    shared.lock().unwrap().confirmed.entry(name.clone()).or_default().insert(item);
                }
                sleep(Duration::from_millis(rng.u64(..500))).await;
            }
        });
        fs::remove_dir_all(&folder).unwrap();
    }
}

/// Succeeds if the first nodes have equal documents, with every confirmed edit in them.
pub(crate) fn check(nodes: usize, confirmed: &Confirmed) -> Result<(), String> {
    for (name, confirmed) in confirmed {
        let read = |node| -> Result<BTreeSet<u32>, String> {
            let mut document = Client::new(node).get(&format!("/v1/documents/{name}"))?;
            // A new node has no such document while its stream has no leader.
            Ok(serde_json::from_value::<Option<_>>(document["items"].take()).unwrap().unwrap_or_default())
        };
        let all = (0..nodes).map(read).collect::<Result<Vec<_>, _>>()?;
        for (node, items) in all.iter().enumerate() {
            if let Some(lost) = confirmed.difference(items).next() {
                return Err(format!("host {node} lacks the confirmed item {lost} in {name}"));
            }
            if let Some(item) = items.symmetric_difference(&all[0]).next() {
                return Err(format!("hosts 0 and {node} disagree about the item {item} in {name}"));
            }
        }
    }
    Ok(())
}
