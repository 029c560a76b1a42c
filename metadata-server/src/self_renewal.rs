//! `metadata-server renew-certificate`: a member signs its own next certificate from its local state. If all members were off
//! until their certificates expired, there is no quorum to ask. `dfsctl pki renew` runs this, and installs what it prints.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::Parser;
use dfs_types::{Clock as _, DfsError, ErrorCode, OsEntropy, SystemClock};
use metadata_core::query;
use server_kit::{PinnedDir, pinned_dir};

use crate::handlers::enrollment::issuer::certify;
use crate::keyring::Keyring;
use crate::kv::{Compression, StoreOptions};
use crate::raft::{MetadataMachine, state_of_stopped_member};

pub(crate) const COMMAND: &str = "renew-certificate";
const CACHE_BYTES: usize = 4 << 20;

/// Print a new certificate for this metadata server, signed with the issuing CA in its own data directory
#[derive(Parser)]
struct Arguments {
    #[arg(long)]
    id: String,
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Default: standard input
    #[arg(long, value_name = "FILE")]
    master_key_file: Option<PathBuf>,
}

pub(crate) fn run() -> ExitCode {
    let mut arguments = Arguments::parse_from(std::env::args_os().skip(1));
    match PinnedDir::open(&arguments.data_dir) {
        Ok(dir) => arguments.data_dir = dir.leak().path().to_owned(),
        Err(error) => {
            eprintln!("reading the state in {}: {error}", arguments.data_dir.display());
            return ExitCode::FAILURE;
        }
    }
    // In the data directory, so that the tables are linked and not copied.
    let copy = arguments.data_dir.join("renewal");
    drop(std::fs::remove_dir_all(&copy));
    let signed = sign(&arguments, &copy);
    drop(std::fs::remove_dir_all(&copy));
    match signed {
        Ok(chain) => {
            print!("{chain}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{}", pinned_dir::shown(&error.message));
            ExitCode::FAILURE
        }
    }
}

fn sign(arguments: &Arguments, copy: &Path) -> Result<String, DfsError> {
    let Arguments { id, data_dir, master_key_file } = arguments;
    let keyring = match master_key_file {
        Some(file) => Keyring::load(file, Arc::new(OsEntropy))?,
        None => crate::piped_keys::read_keyring()?,
    };
    let options = StoreOptions::new(Compression::None, CACHE_BYTES);
    let state = state_of_stopped_member(data_dir, copy, &options, &MetadataMachine).map_err(|error| {
        DfsError::new(ErrorCode::Io, format!("reading the state in {}: {error}", data_dir.display()))
    })?;
    let server = query::enrolled_server(&state, id)?.ok_or_else(|| {
        DfsError::new(ErrorCode::NotFound, format!("{id} is not enrolled: use `dfsctl pki issue --renew`"))
    })?;
    certify(&state, &keyring, &server, SystemClock::new().unix_millis())
}
