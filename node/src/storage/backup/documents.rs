//! The documents in a backup: the backup of the hub, in parts with the same heads as those of the shards.
//! An empty part ends them. So a backup is checked without knowing the format of the hub.

use std::io::{self, BufWriter, Cursor, Read, Write};
use std::path::Path;

use rejoin_net::{Access, Hub};

use crate::storage::StorageError;
use crate::storage::files::DOCUMENTS;
use crate::storage::parts::part;

const PART_BYTES: usize = 64 << 10;

/// Writes the documents of a hub. This blocks, and clients go on meanwhile.
pub(crate) fn write(hub: &Hub, output: impl Write) -> Result<(), StorageError> {
    let mut parts = BufWriter::with_capacity(PART_BYTES, PartWriter(output));
    hub.backup(&mut parts)?;
    parts.flush()?;
    Ok(parts.get_mut().0.write_all(&part(&[]))?)
}

/// Writes the documents in the data directory of a stopped node.
pub(super) fn write_stopped(data: &Path, output: impl Write) -> Result<(), StorageError> {
    tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
        let hub = Hub::open(data.join(DOCUMENTS), async |_, _| None::<Access>)?;
        let written = write(&hub, output);
        hub.close().await;
        written
    })
}

pub(super) fn restore(
    parts: impl Iterator<Item = Result<Vec<u8>, StorageError>>,
    data: &Path,
) -> Result<(), StorageError> {
    Ok(Hub::restore(data.join(DOCUMENTS), &mut PartReader { parts, part: Cursor::default() })?)
}

struct PartWriter<W>(W);

impl<W: Write> Write for PartWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = bytes.len().min(PART_BYTES);
        if len > 0 {
            self.0.write_all(&part(&bytes[..len]))?;
        }
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

struct PartReader<I> {
    parts: I,
    part: Cursor<Vec<u8>>,
}

impl<I: Iterator<Item = Result<Vec<u8>, StorageError>>> Read for PartReader<I> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.position() == self.part.get_ref().len() as u64 {
            let next = self.parts.next().transpose().map_err(io::Error::other)?;
            self.part = Cursor::new(next.unwrap_or_default());
        }
        self.part.read(buffer)
    }
}
