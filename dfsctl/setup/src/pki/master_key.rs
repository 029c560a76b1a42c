//! Keeps the copies of `master.key` in the servers' folders in step with `authority/master.key`, which `dfsctl key add` and
//! `dfsctl key prune` change. A folder is copied to its server whole, and a server with a retired key does not start.

use std::path::Path;

use chunk_format::keys::Masters;

use super::folder::{Folder, read};
use crate::{CliError, Exit};

const FILE: &str = "master.key";

/// How a server's copy stands to the authority's file.
#[derive(PartialEq, Eq)]
enum Standing {
    /// It has the newest key and none that the authority has retired.
    Current,
    Outdated,
    /// It has a key that is newer than all of the authority's, or another one under the same generation.
    Ahead,
}

fn standing(copy: &Masters, original: &Masters) -> Standing {
    let newest = original.newest().generation;
    let differs =
        copy.iter().any(|key| original.get(key.generation).is_ok_and(|other| other.id() != key.id()));
    if differs || copy.newest().generation > newest {
        Standing::Ahead
    } else if copy.newest().generation < newest
        || copy.iter().any(|key| original.get(key.generation).is_err())
    {
        Standing::Outdated
    } else {
        Standing::Current
    }
}

fn parse(file: &Path) -> Result<Masters, CliError> {
    Masters::parse(&read(file)?).map_err(|error| CliError::failed(format!("{}: {error}", file.display())))
}

/// Refuses if the key was rotated in the folder of some server, so that the authority's is the retired one.
pub(super) fn check_authority(folder: &Folder) -> Result<(), CliError> {
    let file = folder.authority_dir().join(FILE);
    if !file.exists() {
        return Ok(());
    }
    let original = parse(&file)?;
    let entries = std::fs::read_dir(folder.root());
    let entries =
        entries.map_err(|error| CliError::io(format!("reading {}", folder.root().display()), error))?;
    // What a crash left of another authority has no certificate.
    for dir in entries.flatten().map(|entry| entry.path()).filter(|dir| dir.join("cert.pem").exists()) {
        let copy = dir.join(FILE);
        if parse(&copy).is_ok_and(|keys| standing(&keys, &original) == Standing::Ahead) {
            let message = format!("{} has a master key that {} lacks", copy.display(), file.display());
            return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(
                "put the file that the cluster uses in both places: `dfsctl key status` shows its generation, and \
                 `dfsctl key ls FILE` those of a file",
            ));
        }
    }
    Ok(())
}

/// Gives the server in `dir` the authority's file, if its own is missing or outdated. Returns its newest generation.
pub(super) fn hand_out(folder: &Folder, dir: &Path) -> Result<u32, CliError> {
    let (file, copy) = (folder.authority_dir().join(FILE), dir.join(FILE));
    // The operator may keep the original offline.
    if !copy.exists() || (file.exists() && standing(&parse(&copy)?, &parse(&file)?) == Standing::Outdated) {
        folder.write(&copy, read(&file)?.as_bytes())?;
    }
    Ok(parse(&copy)?.newest().generation)
}
