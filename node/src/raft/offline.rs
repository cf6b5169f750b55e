//! The strong keys in the data directory of a stopped node.

use std::io;
use std::path::Path;

use openraft::LogIdOptionExt;
use rejoin::Replica;

use super::log::Log;
use super::machine::{self, Position};
use crate::db::proposal::{decode, encode};
use crate::db::{Db, Node};
use crate::keyspace::entry::Keys;
use crate::keyspace::indexing::Indexed;
use crate::storage::strong::{DIRECTORY, RESTORED, SNAPSHOT, Voter};

/// The size of the entries that are read at a time, in bytes.
const READ_BYTES: usize = 4 << 20;

/// Returns the encoded head and the keys; `None` if the node has none.
///
/// The node may have stopped before it learnt that its last entries were committed, and their clients may have
/// had their answers. So these count too.
pub(crate) fn read(data: &Path) -> io::Result<Option<(Vec<u8>, Replica<Keys>)>> {
    let directory = data.join(DIRECTORY);
    // The keys may be the only copy, and do not depend on the ids in a damaged file.
    let has_group = Voter::read(&directory).map_or(true, |voter| voter.is_some_and(|it| it.group.is_some()));
    let open = || tokio::runtime::Builder::new_current_thread().build()?.block_on(Log::open(&directory));
    let Some(file) = machine::find(&directory.join(if has_group { SNAPSHOT } else { RESTORED }))? else {
        // A node that is joining has neither a snapshot nor entries.
        let is_lost = has_group && !open()?.entries(0..u64::MAX, 1)?.is_empty();
        return if is_lost { Err(machine::damaged()) } else { Ok(None) };
    };
    let (position, head, state) = machine::read(&file)?;
    if !has_group {
        return Ok(Some((encode(&head), Replica::over(state))));
    }
    let mut next = decode::<Position>(&position).map_err(io::Error::other)?.last_log_id.next_index();
    let mut db = Db::committed(Node::default(), None);
    db.install(next, head, Indexed::new(Replica::over(state)));
    let log = open()?;
    // A gap would follow a snapshot that had just arrived.
    while let entries = log.entries(next..u64::MAX, READ_BYTES)?
        && entries.first().is_some_and(|first| first.log_id.index == next)
    {
        entries.iter().try_for_each(|entry| machine::apply(&mut db, entry)).map_err(io::Error::other)?;
        next += entries.len() as u64;
    }
    let head = db.capture().map_or(head, |(_, head, _)| head);
    Ok(Some((encode(&head), db.keys.unload(0))))
}
