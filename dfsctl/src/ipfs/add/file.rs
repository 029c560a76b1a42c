//! Adds one file: stores it, and publishes it. The digests of its blocks are computed while it is put, so its content is read
//! once. If the same file was added before, it is only read, and nothing is stored.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use dfs_client::v1::PublicationInfo;
use dfs_client::{Client, Progress, PutOptions, Source, Tap};
use ipfs_content::{Profile, make_standalone, send_digests};
use ipfs_format::{FileDigester, FileDigests};
use serde_json::{Value, json};

use super::cid_text;
use crate::file::address::Address;
use crate::file::batch::{Failure, LARGE_BYTES, share_memory};
use crate::file::not_found::of_bucket;
use crate::{CliError, blocking};
use tool_kit::resume::resume_file;

/// How much of a file is read at once if it is only compared.
const PIECE_BYTES: u64 = 1 << 20;

/// A file to add.
pub(super) struct Job {
    /// None: standard input.
    pub source: Option<PathBuf>,
    pub target: Address,
    pub size: u64,
    /// It was named itself, and not found in a folder.
    pub is_standalone: bool,
}

/// A file that is stored and published.
pub(super) type Added = (Address, PublicationInfo);

/// What all files of one command have in common.
pub(super) struct Adder<'a> {
    pub client: &'a Client,
    pub profile: Profile,
    pub progress: &'a Progress,
    /// The command has only one file, which can have all the memory.
    pub is_only_one: bool,
    /// Where puts of large files note how far they are. None: they begin from the start if they are interrupted.
    pub notes: Option<PathBuf>,
    /// Files that are published now, by their paths.
    pub published: HashMap<String, PublicationInfo>,
    pub added: Mutex<Vec<Added>>,
}

impl Adder<'_> {
    pub async fn add(&self, job: Job) -> Result<Value, Failure> {
        let info = match self.same(&job).await {
            Some(info) => info,
            None => self.put(&job).await.map_err(|error| Failure::new(job.name(), error))?,
        };
        let info = match job.is_standalone {
            true => make_standalone(self.client, info)
                .await
                .map_err(|error| Failure::new(job.name(), error.into()))?,
            false => info,
        };
        self.progress.add_file();
        let value = described(&job.target, &info);
        self.added.lock().unwrap_or_else(PoisonError::into_inner).push((job.target, info));
        Ok(value)
    }

    /// The publication of the same content at the same place, if there is one.
    async fn same(&self, job: &Job) -> Option<PublicationInfo> {
        let known = self.published.get(&job.target.path()).filter(|known| known.size == job.size)?;
        let (source, profile, progress) = (job.source.clone()?, self.profile, self.progress.clone());
        // If the file cannot be read, putting it says why.
        let root = blocking(move || digests_of(&source, profile, &progress)).await.ok()?.ok()?.root();
        (known.root[..] == root[..]).then(|| known.clone())
    }

    async fn put(&self, job: &Job) -> Result<PublicationInfo, CliError> {
        let client = if self.is_only_one { self.client.clone() } else { share_memory(self.client, job.size) };
        let path = job.target.path();
        let hashing = Hashing::new(self.profile);
        let note = match (&self.notes, &job.source) {
            (Some(folder), Some(source)) if job.size > LARGE_BYTES => {
                resume_file(folder, &client, source, &job.target)
            }
            _ => None,
        };
        let options = PutOptions {
            progress: Some(self.progress.clone()),
            tap: Some(hashing.tap()),
            resume_file: note,
            ..PutOptions::default()
        };
        let source = match &job.source {
            Some(source) => Source::file(source),
            None => Source::reader(tokio::io::stdin()),
        };
        let done = client.put(&path, source, options).await;
        let done = done.map_err(|error| of_bucket(error, &job.target.bucket))?;
        let digester = hashing.take();
        let digests = blocking(move || digester.finish()).await?;
        let published = send_digests(&client, &path, done.version, digests).await;
        Ok(published
            .map_err(|error| error.context(format!("{} is stored, but not published", job.target)))?)
    }
}

impl Job {
    /// For messages.
    fn name(&self) -> String {
        match &self.source {
            Some(source) => source.display().to_string(),
            None => "standard input".to_owned(),
        }
    }
}

/// Computes the digests of a file while it is put. Clones are the same one.
#[derive(Clone)]
struct Hashing {
    profile: Profile,
    /// With the number of bytes that it has seen.
    digester: Arc<Mutex<(FileDigester, u64)>>,
}

impl Hashing {
    fn new(profile: Profile) -> Self {
        Self { profile, digester: Arc::new(Mutex::new((FileDigester::new(profile), 0))) }
    }

    fn tap(&self) -> Tap {
        let hashing = self.clone();
        Tap::new(move |offset, bytes| hashing.see(offset, bytes))
    }

    fn see(&self, offset: u64, bytes: &[u8]) {
        let mut digester = self.digester.lock().unwrap_or_else(PoisonError::into_inner);
        if offset == 0 {
            *digester = (FileDigester::new(self.profile), 0);
        }
        // If a put has begun from the start again, a piece of the first attempt may still come.
        if offset == digester.1 {
            digester.0.push(bytes);
            digester.1 += bytes.len() as u64;
        }
    }

    fn take(&self) -> FileDigester {
        let mut digester = self.digester.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut digester.0, FileDigester::new(self.profile))
    }
}

/// The digests of a file's blocks. What can be read only once, such as a pipe, is not opened.
pub(super) fn digests_of(path: &Path, profile: Profile, progress: &Progress) -> io::Result<FileDigests> {
    let meta = std::fs::metadata(path)?;
    if !meta.is_file() {
        return Err(ErrorKind::Unsupported.into());
    }
    let mut file = File::open(path)?;
    let likely = meta.len().clamp(1, PIECE_BYTES);
    let (mut piece, mut digester) = (vec![0; likely as usize], FileDigester::new(profile));
    loop {
        match file.read(&mut piece) {
            Ok(0) => return Ok(digester.finish()),
            Ok(length) => {
                digester.push(&piece[..length]);
                progress.add_done(length as u64);
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// What was published, with the address where it is stored.
pub(super) fn described(address: &Address, info: &PublicationInfo) -> Value {
    json!({
        "cid": cid_text(info),
        "path": address.to_string(),
        "folder": info.folder,
        "version": (!info.folder).then_some(info.version),
        "size": info.size,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A put that cannot go on begins from the start. A thread may still be reading the last piece of the first attempt then.
    #[test]
    fn a_late_piece_of_an_earlier_attempt_does_not_count() {
        let profile = Profile::default();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        std::fs::write(&path, "onetwo").unwrap();
        let progress = Progress::new();
        let expected = digests_of(&path, profile, &progress).unwrap().root();
        assert_eq!(progress.snapshot().done_bytes, 6);
        let hashing = Hashing::new(profile);
        for (offset, piece) in [(0, "one"), (3, "TWO"), (0, "one"), (6, "late"), (3, "two"), (3, "two")] {
            hashing.see(offset, piece.as_bytes());
        }
        assert_eq!(hashing.take().finish().root(), expected);
        assert!(digests_of(Path::new("/dev/null"), profile, &progress).is_err());
    }
}
