//! The operator's denylist, with the answers of HTTP for what is in it. `ipfs/content/src/denylist.rs` reads the list.

use std::path::Path;

use dfs_client::{DfsError, ErrorCode};
use http::StatusCode;
use ipfs_content::{Denied, Root};
use ipfs_format::Cid;
use server_kit::{Problem, Shutdown};

/// Clones share the list. Each check is that of [`ipfs_content::Denylist`], and its error is the answer for the caller.
#[derive(Clone, Default)]
pub struct Denylist(ipfs_content::Denylist);

impl Denylist {
    /// # Errors
    /// If the file cannot be read, or is no such list.
    pub fn load(file: &Path) -> Result<Self, DfsError> {
        ipfs_content::Denylist::load(file).map(Self)
    }

    /// Reads the file again at each SIGHUP, if there is one.
    ///
    /// # Errors
    /// If the system does not let us listen to signals.
    pub fn reload_at_hangup(&self, shutdown: &Shutdown) -> Result<(), DfsError> {
        let list = self.0.clone();
        if !list.is_kept_in_a_file() {
            return Ok(());
        }
        let refused = |error: std::io::Error| DfsError::new(ErrorCode::Io, format!("signals: {error}"));
        server_kit::shutdown::on_hangup(shutdown, move || list.reload_in_background()).map_err(refused)
    }

    pub fn check(&self, root: &Root, path: &[String]) -> Result<(), Problem> {
        self.0.check(root, path).map_err(answer)
    }

    pub fn check_block(&self, cid: &Cid) -> Result<(), Problem> {
        self.0.check_block(cid).map_err(answer)
    }

    pub fn check_way(&self, roots: &[Cid], names: &[String]) -> Result<(), Problem> {
        self.0.check_way(roots, names).map_err(answer)
    }
}

fn answer(denied: Denied) -> Problem {
    let (status, why) = match denied {
        Denied::Gone => (StatusCode::GONE, "this gateway does not give out this content"),
        Denied::Illegal => {
            let why = "this gateway does not give out this content, for legal reasons";
            (StatusCode::UNAVAILABLE_FOR_LEGAL_REASONS, why)
        }
    };
    Problem::new(ErrorCode::NotFound, why).with_status(status)
}
