//! Prints the CIDs of files and folders on this machine, as `ipfs add --recursive --hidden` does. It needs no cluster, and stores
//! nothing.
//!
//! `cargo run --release -p ipfs-format --example cids -- unixfs-v0-2015 pictures film.mkv`

use std::error::Error;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use ipfs_format::{Cid, Entry, FileDigester, Profile, folder, symlink};

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [profile, paths @ ..] = args.as_slice() else { return Err("usage: cids PROFILE PATH...".into()) };
    let names = Profile::ALL.map(Profile::name).join(", ");
    let profile = Profile::from_name(profile).ok_or_else(|| format!("the profiles are {names}"))?;
    for path in paths {
        print(profile, Path::new(path))?;
    }
    Ok(())
}

/// Prints a line for a file or a folder, after the lines for everything in it. Returns what a link to it says: its CID, and
/// the bytes of all its blocks.
fn print(profile: Profile, path: &Path) -> Result<(Cid, u64), Box<dyn Error>> {
    let kind = fs::symlink_metadata(path)?.file_type();
    let (cid, dag_size) = if kind.is_symlink() {
        let (cid, block) = symlink(profile, &text(fs::read_link(path)?.into_os_string())?);
        (cid, block.len() as u64)
    } else if kind.is_dir() {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let (cid, dag_size) = print(profile, &entry.path())?;
            entries.push(Entry { name: text(entry.file_name())?, cid, dag_size });
        }
        let folder = folder(profile, entries)?;
        (folder.cid, folder.dag_size)
    } else {
        let mut file = BufReader::with_capacity(1 << 20, File::open(path)?);
        let mut digester = FileDigester::new(profile);
        loop {
            let piece = file.fill_buf()?;
            if piece.is_empty() {
                break;
            }
            digester.push(piece);
            let read = piece.len();
            file.consume(read);
        }
        let digests = digester.finish();
        (digests.cid(), digests.layout.dag_size())
    };
    println!("{cid} {}", path.display());
    Ok((cid, dag_size))
}

fn text(name: OsString) -> Result<String, String> {
    name.into_string().map_err(|name| format!("{} is not UTF-8", name.display()))
}
