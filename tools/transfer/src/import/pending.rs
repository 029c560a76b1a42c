//! The locks and ACLs that `finish` will set.
//!
//! Nobody can take back a compliance lock, or a read of what was public. So they go into a temporary file first, and exactly
//! those are applied whose summary the operator has accepted, whatever the source says later.

use std::cell::RefCell;
use std::fmt;

use dfs_client::v1::{self, LockMode};
use dfs_client::{Client, ErrorCode, FileRef, Progress};
use dfs_types::{Clock as _, SystemClock};
use futures::{TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use tokio::fs::File;
use tokio::io::{AsyncBufReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::sync::Mutex;
use tool_kit::{CliError, blocking, format};

use super::Importer;
use super::access::AccessSummary;

const CHANGES_TOGETHER: usize = 64;

pub(super) struct PendingChanges {
    blocks_acls: bool,
    pub locks: RefCell<LockSummary>,
    pub access: RefCell<AccessSummary>,
    /// A line of JSON for each [`PendingChange`].
    spool: Mutex<BufWriter<File>>,
}

#[derive(Serialize, Deserialize, Default)]
struct PendingChange {
    path: String,
    version: u64,
    /// Mode and end.
    retention: Option<(i32, u64)>,
    legal_hold: bool,
    /// Grantee and right.
    grants: Vec<(Vec<u8>, i32)>,
}

#[derive(Serialize, Default, Clone)]
pub struct LockSummary {
    compliance: RetentionSummary,
    governance: RetentionSummary,
    legal_holds: u64,
    /// Retentions that are over. They are not copied.
    expired: u64,
    pub default_retention: Option<String>,
}

#[derive(Serialize, Default, Clone)]
struct RetentionSummary {
    count: u64,
    longest_until: Option<String>,
    longest_path: Option<String>,
    #[serde(skip)]
    longest_ms: u64,
}

impl LockSummary {
    fn add(&mut self, lock: &PendingChange) {
        self.legal_holds += u64::from(lock.legal_hold);
        let Some((mode, until_ms)) = lock.retention else { return };
        let of_mode =
            if mode == LockMode::Compliance as i32 { &mut self.compliance } else { &mut self.governance };
        of_mode.count += 1;
        if until_ms > of_mode.longest_ms {
            of_mode.longest_ms = until_ms;
            of_mode.longest_until = Some(format::time(until_ms));
            of_mode.longest_path = Some(lock.path.clone());
        }
    }
}

impl fmt::Display for LockSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, of_mode) in [
            ("compliance locks, which nobody can lift", &self.compliance),
            ("governance locks", &self.governance),
        ] {
            write!(f, "{name}: {}", of_mode.count)?;
            if let (Some(until), Some(path)) = (&of_mode.longest_until, &of_mode.longest_path) {
                write!(f, ", the longest until {until} on dfs:/{}", format::printable(path))?;
            }
            writeln!(f)?;
        }
        writeln!(f, "legal holds: {}\nexpired locks, left out: {}", self.legal_holds, self.expired)?;
        write!(
            f,
            "default retention of new versions: {}",
            self.default_retention.as_deref().unwrap_or("none")
        )
    }
}

impl PendingChanges {
    /// `blocks_acls`: grants are only counted.
    pub async fn new(blocks_acls: bool) -> Result<Self, CliError> {
        let file = File::from_std(blocking(tempfile::tempfile).await?.map_err(spool_error)?);
        let spool = Mutex::new(BufWriter::new(file));
        Ok(Self { blocks_acls, locks: RefCell::default(), access: RefCell::default(), spool })
    }

    /// Grows with each change that is added.
    pub fn count(&self) -> u64 {
        let locks = self.locks.borrow();
        locks.compliance.count
            + locks.governance.count
            + locks.legal_holds
            + self.access.borrow().public_versions
    }

    pub async fn add_grants(
        &self,
        path: &str,
        version: u64,
        grants: &[v1::ListedGrant],
    ) -> Result<(), CliError> {
        if self.blocks_acls {
            self.access.borrow_mut().blocked += 1;
            return Ok(());
        }
        self.access.borrow_mut().public_versions += 1;
        self.access.borrow_mut().first_public_path.get_or_insert_with(|| path.to_owned());
        let grants = grants.iter().map(|grant| (grant.grantee.to_vec(), grant.right)).collect();
        self.push(&PendingChange { path: path.to_owned(), version, grants, ..Default::default() }).await
    }

    pub async fn add_lock(
        &self,
        client: &Client,
        path: &str,
        version: u64,
        lock: v1::Lock,
    ) -> Result<(), CliError> {
        let now = SystemClock::new().unix_millis();
        let lasts = |retention: &v1::Retention| retention.until_unix_ms > now;
        let here = match lock.retention.filter(lasts) {
            Some(_) => client.stat(FileRef::from(path.to_owned()).at_version(version)).await?.lock,
            None => None,
        };
        let here = here.and_then(|lock| lock.retention).filter(lasts).unwrap_or_default();
        // Neither lock is shortened or weakened. Compliance is the higher mode.
        let stronger =
            |there: v1::Retention| (there.mode.max(here.mode), there.until_unix_ms.max(here.until_unix_ms));
        let retention = lock.retention.filter(lasts).map(stronger);
        self.locks.borrow_mut().expired += u64::from(lock.retention.is_some() && retention.is_none());
        if retention.is_none() && !lock.legal_hold {
            return Ok(());
        }
        let (path, legal_hold) = (path.to_owned(), lock.legal_hold);
        let change = PendingChange { path, version, retention, legal_hold, grants: Vec::new() };
        self.locks.borrow_mut().add(&change);
        self.push(&change).await
    }

    async fn push(&self, change: &PendingChange) -> Result<(), CliError> {
        let line = serde_json::to_string(change).map_err(spool_error)? + "\n";
        self.spool.lock().await.write_all(line.as_bytes()).await.map_err(spool_error)
    }

    pub async fn apply(self, importer: &Importer<'_>) -> Result<(), CliError> {
        let progress = &Progress::new();
        let _bar = importer.reporter.follow(progress, Some(0));
        let mut spool = self.spool.into_inner();
        spool.flush().await.map_err(spool_error)?;
        spool.rewind().await.map_err(spool_error)?;
        let lines = stream::try_unfold(BufReader::new(spool.into_inner()).lines(), |mut lines| async {
            Ok(lines.next_line().await.map_err(spool_error)?.map(|line| (line, lines)))
        });
        let each = |line: String| async move {
            let change: PendingChange = serde_json::from_str(&line).map_err(spool_error)?;
            progress.add_file();
            change.apply(importer).await.map_err(|error| CliError {
                message: format!("setting the lock or ACL of dfs:/{}: {}", change.path, error.message),
                ..error
            })
        };
        lines.try_for_each_concurrent(CHANGES_TOGETHER, each).await
    }
}

impl PendingChange {
    async fn apply(&self, importer: &Importer<'_>) -> Result<(), CliError> {
        let set =
            |request| importer.client.set_lock(FileRef::from(&self.path).at_version(self.version), request);
        if !self.grants.is_empty() {
            let grant = |(grantee, right): &(Vec<u8>, i32)| v1::ListedGrant {
                grantee: grantee.clone().into(),
                right: *right,
                ..Default::default()
            };
            let list =
                v1::AccessList { grants: self.grants.iter().map(grant).collect(), ..Default::default() };
            importer
                .client
                .set_file_access(FileRef::from(&self.path).at_version(self.version), Some(list))
                .await?;
        }
        if self.legal_hold {
            set(v1::SetLockRequest { legal_hold: Some(true), ..Default::default() }).await?;
        }
        let Some((mode, until_unix_ms)) = self.retention else { return Ok(()) };
        let retention = Some(v1::Retention { mode, until_unix_ms, ..Default::default() });
        // A governance lock becomes a compliance lock only with this.
        let bypass_retention = mode == LockMode::Compliance as i32;
        match set(v1::SetLockRequest { retention, bypass_retention, ..Default::default() }).await {
            // It has expired since the survey.
            Err(error)
                if error.code == ErrorCode::InvalidArgument
                    && until_unix_ms <= SystemClock::new().unix_millis() =>
            {
                Ok(())
            }
            outcome => Ok(outcome.map(drop)?),
        }
    }
}

fn spool_error(error: impl Into<std::io::Error>) -> CliError {
    CliError::io("keeping the list of locks and ACLs in a temporary file", error.into())
        .with_hint("TMPDIR names another folder")
}
