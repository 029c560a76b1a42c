//! The pins of a user, each in a folder of the user's own bucket: `pins/ID/pin.json` says what is wanted and how far it is,
//! and the content is beside it, unless the user has named another place. The JSON is described in docs/reference/formats.md.
//!
//! A program that works on a pin writes the file again from time to time, and only if nobody else has written it meanwhile.
//! So two gateways do not both do the same for long, and a pin that was removed is not brought back.

use std::collections::BTreeMap;

use dfs_client::v1::list_entry::Kind;
use dfs_client::v1::{ListPublicationsRequest, PublicationInfo, UnpublishRequest};
use dfs_client::{Client, Condition, FileRef, Listing, PutOptions, ReadRange};
use dfs_types::limits::MAX_INLINE_BYTES;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use ipfs_format::{Cid, digest_of, parse_cid};
use serde::{Deserialize, Serialize};

use super::own_bucket::{find_own_bucket, own_bucket};
use crate::publish::{OF_ONE_FILE, list};
use crate::{DfsError, ErrorCode, Result};

const FORMAT: u32 = 1;
const FOLDER: &str = "pins/";
const FILE: &str = "pin.json";
/// Pins of one user. All are read to answer a question about them.
pub(super) const MOST_PINS: usize = 10_000;
/// Pins that one user can make in the same moment.
const MOST_AT_ONCE: u64 = 1000;
/// Calls at once.
const TOGETHER: usize = 16;
/// How often a pin is removed again if somebody notes its progress in the same moment.
const TRIES: u32 = 5;

/// What somebody wants to be kept. Names and form are those of the pinning service API.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Pin {
    pub cid: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Addresses of peers that have the content.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<String, String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    Queued,
    Pinning,
    Pinned,
    Failed,
    /// Another pin has taken its place. Its content stays until that one is pinned or removed.
    Replaced,
    /// Nobody shall see it any more. Its content is being deleted.
    Removing,
}

impl State {
    /// As in the file and in the pinning service API.
    pub fn word(self) -> &'static str {
        match self {
            State::Queued => "queued",
            State::Pinning => "pinning",
            State::Pinned => "pinned",
            State::Failed => "failed",
            State::Replaced => "replaced",
            State::Removing => "removing",
        }
    }

    /// Whether the owner has given the pin up. The pinning service API does not show it any more.
    pub fn is_hidden(self) -> bool {
        matches!(self, State::Replaced | State::Removing)
    }
}

/// A pin, and how far it is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Record {
    format: u32,
    pub created_unix_ms: u64,
    pub pin: Pin,
    pub state: State,
    /// For people: how much was fetched, or why it failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub details: String,
    /// `/bucket/key` of the content. Of a folder there is no slash at the end.
    pub path: String,
    /// Of the content.
    #[serde(default)]
    pub size: u64,
    /// The id of the pin whose place this one takes, until that one is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// The id of the pin that has taken the place of this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<String>,
    /// The version of the file that has this.
    #[serde(skip)]
    version: u64,
}

impl Record {
    /// Names the pin in the pinning service API. Two pins of one user are never made in the same millisecond.
    pub fn id(&self) -> String {
        id(self.created_unix_ms)
    }

    /// Changes whenever somebody has written the pin again.
    pub fn version(&self) -> u64 {
        self.version
    }

    fn lost(self) -> Self {
        Self { state: State::Failed, details: "content was deleted, moved or unpublished".to_owned(), ..self }
    }
}

/// In the order of time, as text.
fn id(created_unix_ms: u64) -> String {
    format!("{created_unix_ms:012x}")
}

/// The pins of one user.
#[derive(Clone)]
pub struct Pins {
    client: Client,
    bucket: String,
}

impl Pins {
    /// Makes the user's own bucket if it is missing.
    ///
    /// # Errors
    /// As [`own_bucket`].
    pub async fn open(client: &Client) -> Result<Self> {
        Ok(Self { client: client.clone(), bucket: own_bucket(client).await? })
    }

    /// None: the user has no pins.
    ///
    /// # Errors
    /// As [`find_own_bucket`].
    pub async fn find(client: &Client) -> Result<Option<Self>> {
        let bucket = find_own_bucket(client).await?;
        Ok(bucket.map(|bucket| Self { client: client.clone(), bucket }))
    }

    /// Acts for the user to whom the pins belong.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Names the user among all others.
    pub fn bucket(&self) -> &str {
        &self.bucket
    }

    /// Whether the content of a pin is deleted together with the pin, because the user has named no place for it.
    pub fn has_content_of(&self, record: &Record) -> bool {
        record.path.starts_with(&self.folder(&record.id()))
    }

    /// Notes a new pin. Its content is to be at `path`, or beside the note.
    ///
    /// # Errors
    /// `invalid_argument` if it has no CID; `limit_exceeded` if the user has too many, or the note is too long.
    pub async fn add(
        &self,
        pin: Pin,
        state: State,
        now_unix_ms: u64,
        path: Option<String>,
    ) -> Result<Record> {
        self.create(pin, state, now_unix_ms, path, None).await
    }

    /// The same for a pin that can take the place of another one.
    pub(super) async fn create(
        &self,
        pin: Pin,
        state: State,
        now_unix_ms: u64,
        path: Option<String>,
        replaces: Option<String>,
    ) -> Result<Record> {
        // A CID can be written with slashes too.
        let cid = parse_cid(&pin.cid)
            .map_err(|error| DfsError::new(ErrorCode::InvalidArgument, format!("{:?}: {error}", pin.cid)))?;
        if self.ids().await?.len() >= MOST_PINS {
            let message = format!("a user can have {MOST_PINS} pins: remove some first");
            return Err(DfsError::new(ErrorCode::LimitExceeded, message));
        }
        for created_unix_ms in now_unix_ms..now_unix_ms + MOST_AT_ONCE {
            let own = || format!("{}{}", self.folder(&id(created_unix_ms)), cid);
            let mut record = Record {
                format: FORMAT,
                created_unix_ms,
                pin: pin.clone(),
                state,
                details: String::new(),
                path: path.clone().unwrap_or_else(own),
                size: 0,
                replaces: replaces.clone(),
                replaced_by: None,
                version: 0,
            };
            match self.write(&mut record).await {
                // Another one was made in the same millisecond.
                Err(error) if error.code == ErrorCode::VersionMismatch => {}
                written => return written.map(|()| record),
            }
        }
        Err(DfsError::new(ErrorCode::Overloaded, "too many pins are made at once"))
    }

    /// All pins, the newest first. Those that are hidden are among them.
    pub async fn all(&self) -> Result<Vec<Record>> {
        self.each().await?.try_collect().await
    }

    /// The same, one after the other. For servers, because all pins of one user can take gigabytes.
    pub async fn each(&self) -> Result<BoxStream<'_, Result<Record>>> {
        let reads = self.ids().await?.into_iter().rev().map(move |id| async move { self.read(&id).await });
        Ok(stream::iter(reads).buffered(TOGETHER).try_filter_map(future::ok).boxed())
    }

    /// # Errors
    /// `not_found` if there is no such pin, or it is hidden.
    pub async fn get(&self, id: &str) -> Result<Record> {
        let is_id = id.len() <= 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        let found = if is_id { self.read(id).await? } else { None };
        let found = found.filter(|record| !record.state.is_hidden());
        found.ok_or_else(|| DfsError::new(ErrorCode::NotFound, "there is no such pin"))
    }

    /// The pin as it is now, also if it is hidden. None: it is gone.
    pub async fn read_again(&self, record: &Record) -> Result<Option<Record>> {
        self.read(&record.id()).await
    }

    /// Writes down what has changed.
    ///
    /// # Errors
    /// `version_mismatch` if somebody else has written the pin, or removed it.
    pub async fn save(&self, record: &mut Record) -> Result<()> {
        let before = record.version;
        self.write(record).await?;
        // The bucket keeps all versions. Nobody needs those of a note.
        let older = FileRef::from(self.file(&record.id())).at_version(before);
        if let Err(error) = self.client.delete(older, Condition::default(), false).await {
            tracing::debug!(%error, "an older note of a pin stays");
        }
        Ok(())
    }

    /// Whether all content of a pin is there and published. Its owner can have deleted, moved or unpublished any part. It takes a
    /// call for each 1,000 files.
    pub async fn is_kept(&self, record: &Record) -> Result<bool> {
        let Some(root) = self.root_of(record).await? else { return Ok(false) };
        let mut missing = if root.folder { root.size } else { 0 };
        let mut request = ListPublicationsRequest { prefix: root.path, ..Default::default() };
        let mut counted = String::new();
        while missing > 0 {
            let page = list(&self.client, request.clone()).await?;
            for file in page.publications {
                // A file can be published in several profiles.
                if !file.folder
                    && file.current
                    && file.stored_bytes == file.data_bytes
                    && file.path != counted
                {
                    (missing, counted) = (missing.saturating_sub(file.size), file.path);
                }
            }
            if page.next_page.is_empty() {
                break;
            }
            request.page = page.next_page;
        }
        Ok(missing == 0)
    }

    /// The pin as its owner shall see it. Its note does not change when the content goes, so this asks [`Self::is_kept`].
    pub async fn checked(&self, record: Record) -> Result<Record> {
        let is_lost = record.state == State::Pinned && !self.is_kept(&record).await?;
        Ok(if is_lost { record.lost() } else { record })
    }

    /// The same with one call, for long lists. It does not notice that a folder has lost only some of its files.
    pub async fn checked_root(&self, record: Record) -> Result<Record> {
        let is_lost = record.state == State::Pinned && self.root_of(&record).await?.is_none();
        Ok(if is_lost { record.lost() } else { record })
    }

    /// The publication of the pinned CID at the pin's path, if that is served.
    async fn root_of(&self, record: &Record) -> Result<Option<PublicationInfo>> {
        let root = parse_cid(&record.pin.cid).ok().and_then(|cid| digest_of(&cid)).unwrap_or_default();
        let prefix = record.path.clone();
        let request = ListPublicationsRequest { prefix, limit: OF_ONE_FILE, ..Default::default() };
        let found = list(&self.client, request).await?.publications;
        Ok(found.into_iter().find(|found| {
            found.path.trim_end_matches('/') == record.path
                && found.root[..] == root[..]
                && found.current
                && found.stored_bytes == found.data_bytes
        }))
    }

    /// Notes that a pin is to be removed, or that another one has taken its place. Its content is deleted later.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn hide(&self, id: &str, replaced_by: Option<String>) -> Result<Record> {
        let mut tries = 0;
        loop {
            let mut record = self.get(id).await?;
            record.state = if replaced_by.is_some() { State::Replaced } else { State::Removing };
            record.replaced_by.clone_from(&replaced_by);
            tries += 1;
            match self.save(&mut record).await {
                Err(error) if error.code == ErrorCode::VersionMismatch && tries < TRIES => {}
                saved => return saved.map(|()| record),
            }
        }
    }

    /// Removes a pin, and those that it has replaced. First nobody gets the content any more, and then it is deleted. If that
    /// is broken off, the next call goes on. Content at a place that the user has named stays there, as any other file, but is
    /// not published any more. Neither is anything else at or below that place, because a publication does not name its pin.
    pub async fn remove(&self, record: Record) -> Result<()> {
        let record = self.begin_removal(record).await?;
        self.finish_removal(&record).await
    }

    /// Writes down that a pin is being removed.
    pub(super) async fn begin_removal(&self, mut record: Record) -> Result<Record> {
        let mut tries = 0;
        while record.state != State::Removing {
            record.state = State::Removing;
            tries += 1;
            match self.save(&mut record).await {
                // The program that works on the pin has noted how far it is.
                Err(error) if error.code == ErrorCode::VersionMismatch && tries < TRIES => {
                    match self.read(&record.id()).await? {
                        Some(now) => record = now,
                        None => break,
                    }
                }
                saved => saved?,
            }
        }
        Ok(record)
    }

    async fn finish_removal(&self, record: &Record) -> Result<()> {
        end(&self.client, &record.path).await?;
        // Only the note of this pin leads to them, so they go before it.
        self.remove_replaced(record).await?;
        self.clear(&record.id()).await
    }

    /// To be called if a pin cannot be saved while somebody works on it. If it was removed, this ends and deletes what has come
    /// since then. Otherwise it was replaced, or somebody else works on it too and may go on.
    pub async fn clean_up(&self, record: &Record) -> Result<()> {
        match self.read_again(record).await? {
            Some(now) if now.state != State::Removing => Ok(()),
            _ => self.finish_removal(record).await,
        }
    }

    /// Deletes everything that is stored of a pin, for good. The note comes last.
    pub(super) async fn clear(&self, id: &str) -> Result<()> {
        let note = self.file(id);
        let mut listing = Listing::under(&self.bucket, format!("{FOLDER}{id}/"));
        listing.include_deleted = true;
        let content = self.client.list_all(listing).try_filter_map(|entry| {
            std::future::ready(Ok(match entry.kind {
                Some(Kind::File(file)) if file.path != note => Some(file.path),
                _ => None,
            }))
        });
        content.try_for_each_concurrent(TOGETHER, |path| self.purge(path)).await?;
        self.purge(note).await
    }

    async fn purge(&self, path: String) -> Result<()> {
        match self.client.delete(path, Condition::default(), true).await {
            Err(error) if !error.code.is_not_found() => Err(error),
            _ => Ok(()),
        }
    }

    /// `/bucket/pins/ID/`
    fn folder(&self, id: &str) -> String {
        format!("/{}/{FOLDER}{id}/", self.bucket)
    }

    fn file(&self, id: &str) -> String {
        format!("{}{FILE}", self.folder(id))
    }

    /// The oldest first.
    async fn ids(&self) -> Result<Vec<String>> {
        let mut listing = Listing::under(&self.bucket, FOLDER);
        listing.delimiter = "/".to_owned();
        let mut ids = Vec::new();
        let mut entries = std::pin::pin!(self.client.list_all(listing).take(MOST_PINS));
        while let Some(entry) = entries.try_next().await? {
            if let Some(Kind::CommonPrefix(prefix)) = entry.kind {
                ids.extend(prefix.trim_end_matches('/').rsplit('/').next().map(str::to_owned));
            }
        }
        Ok(ids)
    }

    /// None: it was removed, or nobody can read it.
    pub(super) async fn read(&self, id: &str) -> Result<Option<Record>> {
        let opened = self.client.open_read(self.file(id), ReadRange::default()).await;
        let content = match opened {
            Ok(content) => content,
            Err(error) if error.code.is_not_found() => return Ok(None),
            Err(error) => return Err(error),
        };
        let version = content.info.version;
        if content.info.deleted || content.info.size > MAX_INLINE_BYTES as u64 {
            return Ok(None);
        }
        let pieces: Vec<_> = content.try_collect().await?;
        match serde_json::from_slice::<Record>(&pieces.concat()) {
            Ok(record) if record.format == FORMAT && self::id(record.created_unix_ms) == id => {
                Ok(Some(Record { version, ..record }))
            }
            Ok(_) => Ok(None),
            Err(error) => {
                tracing::warn!(%error, id, "the note of a pin cannot be read");
                Ok(None)
            }
        }
    }

    /// Writes the file, if it is still as the record knows it.
    async fn write(&self, record: &mut Record) -> Result<()> {
        let text = serde_json::to_vec(record)
            .map_err(|error| DfsError::new(ErrorCode::Internal, format!("the note of a pin: {error}")))?;
        if text.len() > MAX_INLINE_BYTES {
            return Err(DfsError::new(
                ErrorCode::LimitExceeded,
                "name, origins and meta of a pin are too long",
            ));
        }
        let options = PutOptions {
            if_version: Some(record.version),
            content_type: "application/json".to_owned(),
            ..PutOptions::default()
        };
        record.version = self.client.put(&self.file(&record.id()), text, options).await?.version;
        Ok(())
    }
}

/// Ends what is published at a path and below.
pub(super) async fn end(client: &Client, path: &str) -> Result<()> {
    let mut request = UnpublishRequest { path: path.to_owned(), below: true, ..Default::default() };
    loop {
        match client.unpublish(request.clone()).await {
            Ok(done) if done.more => request.after = done.searched_to,
            Ok(_) => return Ok(()),
            // Somebody has removed the bucket.
            Err(error) if error.code.is_not_found() => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

/// Whether a pin is for this content, however its CID is written.
impl Pin {
    pub fn is_for(&self, cid: &Cid) -> bool {
        parse_cid(&self.cid).is_ok_and(|own| own.hash() == cid.hash())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_of_earlier_releases_can_be_read() {
        // The format of this file never changes: see docs/reference/formats.md.
        let text = r#"{"format":1,"created_unix_ms":1766566800000,"pin":{"cid":"QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn","name":"a","meta":{"b":"c"}},"state":"pinned","path":"/ipfs-ann/pins/019b4f962a80/Qm","size":4}"#;
        let record: Record = serde_json::from_str(text).unwrap();
        assert_eq!(
            (record.state, record.id().as_str(), record.pin.meta["b"].as_str()),
            (State::Pinned, "019b4f962a80", "c")
        );
        assert_eq!(serde_json::to_string(&record).unwrap(), text);
    }

    #[test]
    fn states_have_the_words_of_the_interface() {
        for state in
            [State::Queued, State::Pinning, State::Pinned, State::Failed, State::Replaced, State::Removing]
        {
            assert_eq!(serde_json::to_value(state).unwrap(), state.word());
        }
    }
}
