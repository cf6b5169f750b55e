use std::time::Instant;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};

use super::*;
use crate::config::Serve;
use crate::db::{Db, Node};
use crate::server::event_loop;
use crate::tls::Tls;

struct Directory(PathBuf);

impl Directory {
    fn new() -> Self {
        let path = std::env::temp_dir().join(format!("rejoin-raft-{}", random_id()));
        std::fs::create_dir(&path).unwrap();
        Directory(path)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        _ = std::fs::remove_dir_all(&self.0);
    }
}

fn start_event_loop() -> (Handle, Arc<Tls>) {
    let tls = Arc::new(Tls::new(&Serve::default()).unwrap());
    let db = Db::committed(Node::default(), Some(crate::error::Error::NoGroup));
    let thread = event_loop::LoopThread::spawn("test").unwrap();
    (event_loop::start(thread, db, Instant::now(), None, tls.clone()).unwrap().0, tls)
}

struct Stores;

impl StoreBuilder<Types, Log, Machine, Directory> for Stores {
    async fn build(&self) -> Result<(Directory, Log, Machine), StorageError<Types>> {
        let (directory, (handle, _)) = (Directory::new(), start_event_loop());
        let (log, (machine, _)) =
            (Log::open(&directory.0).await.unwrap(), Machine::open(&directory.0, handle).unwrap());
        Ok((directory, log, machine))
    }
}

#[tokio::test]
async fn the_storage_passes_the_suite_of_openraft() {
    Suite::test_all(Stores).await.unwrap();
}

#[tokio::test]
async fn a_heartbeat_gives_up_on_a_stalled_connection_before_an_earlier_call() {
    use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};

    let stalled = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let member = Member { address: format!("http://{}", stalled.local_addr().unwrap()), ..Member::default() };
    let ((handle, tls), (id, secret, documents, callers, logged, sent)) =
        (start_event_loop(), Default::default());
    let name = member.address.parse().unwrap();
    let mut group =
        Network::new(Peers { handle, id, name, secret, tls, documents, callers, logged, sent }).of(1);
    let call = |mut client: network::Client| async move {
        let request = openraft::raft::VoteRequest::new(openraft::Vote::new(1, 1), None);
        client.vote(request, RPCOption::new(Duration::MAX)).await
    };
    let earlier = tokio::spawn(call(group.new_client(2, &member).await));
    let _connection = stalled.accept().await.unwrap();
    sleep(Duration::from_millis(10)).await;
    assert!(call(group.new_heartbeat_client(2, &member).await).await.is_err());
    assert!(!earlier.is_finished());
}

#[tokio::test]
async fn a_restart_finds_the_vote_and_the_entries_that_were_neither_purged_nor_truncated() {
    use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};
    use openraft::testing::log_id;

    let entry = |term, index| log::Entry {
        log_id: log_id::<Types>(term, 1, index),
        payload: openraft::EntryPayload::Normal(Record(vec![0; 5_000].into())),
    };
    let (directory, vote) = (Directory::new(), openraft::Vote::new(2, 1));
    let mut log = Log::open(&directory.0).await.unwrap();
    log.save_vote(&vote).await.unwrap();
    for index in (0..20).step_by(2) {
        log.blocking_append([entry(1, index), entry(1, index + 1)]).await.unwrap();
    }
    log.truncate_after(Some(entry(1, 16).log_id)).await.unwrap();
    log.blocking_append([entry(2, 17)]).await.unwrap();
    let files = directory.0.read_dir().unwrap().count();
    log.purge(entry(1, 14).log_id).await.unwrap();
    assert_eq!(directory.0.read_dir().unwrap().count(), files - 7);
    drop(log);
    let mut log = loop {
        match Log::open(&directory.0).await {
            // The thread of the former log ends in a moment.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => sleep(PAUSE).await,
            log => break log.unwrap(),
        }
    };
    let ids = [entry(1, 14), entry(1, 15), entry(1, 16), entry(2, 17)].map(|entry| entry.log_id);
    let (state, entries) = (log.get_log_state().await.unwrap(), log.try_get_log_entries(..).await.unwrap());
    assert_eq!([state.last_purged_log_id, state.last_log_id], [Some(ids[0]), Some(ids[3])]);
    assert_eq!(entries.iter().map(|entry| entry.log_id).collect::<Vec<_>>(), ids[1..]);
    assert_eq!(log.read_vote().await.unwrap(), Some(vote));
}

#[tokio::test]
async fn a_call_for_the_same_id_in_another_group_is_refused() {
    let (directory, tls) = (Directory::new(), Arc::new(Tls::new(&Serve::default()).unwrap()));
    let db = Db::committed(Node::default(), Some(crate::error::Error::NoGroup));
    let (handle, _) = event_loop::start(
        event_loop::LoopThread::spawn("test").unwrap(),
        db,
        Instant::now(),
        None,
        tls.clone(),
    )
    .unwrap();
    let (id, name) = (NodeId(1), "http://localhost:1".parse().unwrap());
    let (secret, documents, callers, logged, sent) = Default::default();
    let peers = Peers { handle: handle.clone(), id, name, secret, tls, documents, callers, logged, sent };
    Voter::store(&directory.0.join(DIRECTORY), 1, Some(2), false).unwrap();
    let group = Group::start(Stored::read(&directory.0).unwrap(), peers, handle);
    let refusal = group.answer([3, group.id], Call::Chunk(Blob::EMPTY), &mut None).await.err();
    assert_eq!(refusal.map(|error| error.to_string()).as_deref(), Some("it belongs to another group"));
    group.stop().await;
}

#[test]
fn a_copy_of_a_directory_gets_a_new_id() {
    use crate::storage::strong::LOG;

    fn mark(path: &Path) -> std::path::PathBuf {
        let mut files = path.read_dir().unwrap().map(|file| file.unwrap().path());
        files.find(|file| file.extension().is_some_and(|it| it == "mark")).unwrap()
    }
    let keeps_id_after = |has_stopped, change: fn(&Path)| {
        let directory = Directory::new();
        Voter::store(&directory.0, 1, Some(2), has_stopped).unwrap();
        // The clock of a file system is coarse.
        std::thread::sleep(Duration::from_millis(20));
        change(&directory.0);
        Voter::read(&directory.0).unwrap().unwrap().next_id(&directory.0) == 1
    };
    let keeps_id = |change| keeps_id_after(false, change);
    assert!(keeps_id(|path| std::fs::write(path.join(LOG), "an entry").unwrap()));
    assert!(!keeps_id(|path| std::fs::write(mark(path), "").unwrap()), "overwritten in place");
    if std::env::temp_dir().metadata().unwrap().created().is_ok() {
        assert!(keeps_id_after(true, |path| std::fs::hard_link(mark(path), path.join("link")).unwrap()));
    }
    assert!(!keeps_id_after(true, |path| {
        let (old, voter) = (mark(path), std::fs::read(path.join("voter")).unwrap());
        Voter::store(path, 1, Some(2), false).unwrap();
        std::fs::write(old, "").and(std::fs::write(path.join("voter"), voter)).unwrap();
    }));
    assert!(!keeps_id(|path| std::fs::remove_file(path.join(LOG)).unwrap()));
    assert!(!keeps_id(|path| {
        std::fs::copy(path.join(LOG), path.join("copy")).unwrap();
        std::fs::rename(path.join("copy"), path.join(LOG)).unwrap();
    }));
}

#[test]
fn a_new_node_waits_for_its_seat_although_it_sees_five_voters() {
    let waits = |role: &str, has_leader: bool, address| {
        let (voters, leader) =
            (["a", "b", "c", "d", "e"].map(String::from).into(), has_leader.then(|| "a".into()));
        super::StrongStatus { role: role.into(), leader, voters, ..Default::default() }
            .is_becoming_voter(address)
    };
    assert!(waits("joining", true, "f") && waits("learner", false, "f") && waits("learner", true, "e"));
    assert!(!waits("learner", true, "f") && !waits("voter", false, "e"));
}
