//! `rejoin backup`: writes the data of a node into a file.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use lexopt::{Arg, Parser};

use super::client::Files;
use super::{Operation, check};
use crate::cli::sim::stage::line;
use crate::config::Address;
use crate::storage::backup;

pub(super) const HELP: &str = "\
Writes all data of a node into a file. The node can keep running.

Usage: rejoin backup URL FILE [OPTIONS]   of a running node
       rejoin backup DIR FILE             of the data directory of a stopped node

Try it:
  rejoin backup http://localhost:5000 monday.backup
  rejoin restore monday.backup restored
  rejoin serve 5009 --data restored

A backup of one node is enough, since all nodes have the same data. FILE is replaced only after the
new backup is complete and checked. It is not encrypted.

If you lose a node while others are left, you need no backup: start it with an empty directory. A
backup helps if all nodes are lost, or if values were deleted or overwritten by mistake: see
`rejoin restore --help`.

Options:
      --password FILE   A file with the password of clients, if the node has one
      --tls-ca FILE     The certificate of the authority (PEM) of a node with an https:// address
  -h, --help            Print this
";

/// The timeout for each shard.
const PATIENCE: Duration = Duration::from_secs(60);

/// The arguments of `rejoin backup`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Backup {
    from: Source,
    file: PathBuf,
    files: Files,
}

#[derive(Clone, Debug, PartialEq)]
enum Source {
    Node(Address),
    Directory(PathBuf),
}

pub(super) fn parse(mut parser: Parser) -> Result<Option<Operation>, lexopt::Error> {
    let (mut from, mut file, mut files) = (None, None, Files::default());
    while let Some(arg) = parser.next()? {
        match arg {
            Arg::Short('h') | Arg::Long("help") => return Ok(None),
            Arg::Long("password") => files.password = Some(parser.value()?.into()),
            Arg::Long("tls-ca") => files.tls_ca = Some(parser.value()?.into()),
            Arg::Value(source) if from.is_none() => {
                // A directory may have any name, but hardly one with `://`.
                from = Some(match source.to_str().filter(|text| text.contains("://")) {
                    Some(url) => Source::Node(url.parse()?),
                    None => Source::Directory(source.into()),
                });
            }
            Arg::Value(path) if file.is_none() => file = Some(path.into()),
            other => return Err(other.unexpected()),
        }
    }
    let from = from.ok_or("expected a node, as in `rejoin backup http://localhost:5000 FILE`")?;
    let file = file.ok_or("expected a file, as in `rejoin backup http://localhost:5000 FILE`")?;
    Ok(Some(Operation::Backup(Backup { from, file, files })))
}

pub(super) fn run(Backup { from, file, files }: &Backup) -> Result<ExitCode, String> {
    let failed = |error: std::io::Error| format!("{}: {error}", file.display());
    let mut name = file.clone().into_os_string();
    name.push(".part");
    let part = PathBuf::from(name);
    // The file is written under another name, so an interrupted backup does not replace an older
    // one.
    // A file that is left there would keep its permissions.
    _ = fs::remove_file(&part);
    let mut output = BufWriter::new(File::create_new(&part).map_err(failed)?);
    // If anything fails, the partial file is removed below.
    let written = write(from, files, &mut output).and_then(|()| {
        let output = output.into_inner().map_err(|error| failed(error.into_error()))?;
        // The content must be on the disk before it replaces an older backup.
        output.sync_all().map_err(failed)?;
        fs::rename(&part, file).map_err(failed)?;
        output.metadata().map_err(failed)
    });
    let size = written.inspect_err(|_| drop(fs::remove_file(&part)))?.len();
    line(&format!("{}: {}", file.display(), crate::cli::sim::measure::bytes(size)));
    Ok(ExitCode::SUCCESS)
}

fn write(from: &Source, files: &Files, output: &mut impl Write) -> Result<(), String> {
    match from {
        Source::Node(address) => {
            let named = |error| format!("{address}: {error}");
            let answer = files.read()?.get(address, "/v1/backup", PATIENCE);
            backup::copy(answer.map_err(named)?, output).map_err(named)
        }
        Source::Directory(data) => {
            check::read(data, "use its address, as in `rejoin backup http://localhost:5000 FILE`")?;
            backup::write(data, output)
        }
    }
}
