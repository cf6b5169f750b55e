//! `rejoin token`: signs a token for a client of the hub.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{ArgGroup, Args};

use crate::cli::output::document;
use crate::documents::token::{AccessKey, Claims, Permission};
use crate::system::clock;

const EXAMPLE: &str = "\
Try it:
  openssl rand -hex 32 > access.key
  rejoin token --access-key access.key --prefix lists/ --write --expires 1h
  rejoin serve 5000 --access-key access.key";

/// Print a token that gives a client access to documents
///
/// The token is a JWT that is signed with HS256, so your own server can create one with any JWT
/// library. Its claims are `prefix` or `name`, `access` ("read" or "write"), and `exp`.
///
/// A token cannot be revoked, except by replacing the key on all nodes.
#[derive(Debug, PartialEq, Args)]
#[command(after_help = EXAMPLE, group = ArgGroup::new("documents").required(true))]
pub(crate) struct Token {
    /// The file that `rejoin serve --access-key` names
    #[arg(long, value_name = "FILE")]
    access_key: PathBuf,
    /// Give access to all documents whose names begin with this
    #[arg(long, group = "documents")]
    prefix: Option<String>,
    /// Give access to the document with this name
    #[arg(long, group = "documents")]
    name: Option<String>,
    /// Permit edits as well as reading
    #[arg(long)]
    write: bool,
    /// The time for which the token is valid, such as 90s, 15m, 1h or 30d
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = seconds)]
    expires: u32,
}

pub(super) fn run(Token { access_key, prefix, name, write, expires }: Token) -> Result<ExitCode, String> {
    let key = AccessKey::read(&access_key).map_err(|error| error.to_string())?;
    let access = if write { Permission::Write } else { Permission::Read };
    let exp = Some((clock().div_ceil(1_000) + u64::from(expires)).into());
    document(format!("{}\n", key.sign(&Claims { prefix, name, access, exp, nbf: None })).as_bytes())?;
    Ok(ExitCode::SUCCESS)
}

fn seconds(text: &str) -> Result<u32, &'static str> {
    let with_unit = |(unit, seconds)| text.strip_suffix(unit)?.parse::<u32>().ok()?.checked_mul(seconds);
    let seconds = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400)].into_iter().find_map(with_unit);
    seconds.ok_or("expected a time such as 90s, 15m, 1h or 30d")
}
