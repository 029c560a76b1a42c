//! Brings what can change on a version after it was copied: tags, ACLs and locks.
//!
//! Nobody can take back a compliance lock. So locks go into a temporary file first, and exactly those are applied whose summary
//! the operator has accepted, whatever the source says later.

use std::cell::RefCell;
use std::fmt;

use dfs_client::v1::{self, LockMode};
use dfs_client::{ErrorCode, FileRef, Progress};
use dfs_types::{Clock as _, SystemClock};
use futures::{TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use tokio::fs::File;
use tokio::io::{AsyncBufReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::sync::Mutex;

use super::Importer;
use super::listing::SourceVersion;
use tool_kit::{CliError, blocking, format};

const LOCKS_TOGETHER: usize = 64;

pub(super) struct VersionSurvey {
    has_locks: bool,
    with_acls: bool,
    pub summary: RefCell<LockSummary>,
    /// A line of JSON for each [`PendingLock`].
    spool: Mutex<BufWriter<File>>,
}

#[derive(Serialize, Deserialize)]
struct PendingLock {
    path: String,
    version: u64,
    /// Mode and end.
    retention: Option<(i32, u64)>,
    legal_hold: bool,
}

#[derive(Serialize, Default)]
pub struct LockSummary {
    compliance: RetentionSummary,
    governance: RetentionSummary,
    legal_holds: u64,
    /// Retentions that are over. They are not copied.
    expired: u64,
    pub default_retention: Option<String>,
}

#[derive(Serialize, Default)]
struct RetentionSummary {
    count: u64,
    longest_until: Option<String>,
    longest_path: Option<String>,
    #[serde(skip)]
    longest_ms: u64,
}

impl LockSummary {
    fn add(&mut self, lock: &PendingLock) {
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

impl VersionSurvey {
    pub async fn new(has_locks: bool, with_acls: bool) -> Result<Self, CliError> {
        let file = File::from_std(blocking(tempfile::tempfile).await?.map_err(spool_error)?);
        Ok(Self {
            has_locks,
            with_acls,
            summary: RefCell::default(),
            spool: Mutex::new(BufWriter::new(file)),
        })
    }

    /// `number`: of its copy here.
    pub async fn visit(
        &self,
        importer: &Importer<'_>,
        version: &SourceVersion,
        number: u64,
    ) -> Result<(), CliError> {
        let Importer { client, source, .. } = importer;
        let file = FileRef::from(importer.path(&version.key)).at_version(number);
        let info = client.stat(file.clone()).await?;
        if self.has_locks {
            self.note_lock(&info, source.lock(version).await?).await?;
        }
        let tags = source.tags(Some(version)).await?;
        if tags != info.tags.into_iter().collect() {
            client.set_tags(file.clone(), &tags).await?;
        }
        if self.with_acls {
            let grants = source.group_grants(Some(version)).await?;
            if !grants.is_empty() {
                client.set_file_access(file, Some(v1::AccessList { grants, ..Default::default() })).await?;
            }
        }
        Ok(())
    }

    async fn note_lock(&self, info: &v1::FileInfo, lock: v1::Lock) -> Result<(), CliError> {
        let now = SystemClock::new().unix_millis();
        let lasts = |retention: &v1::Retention| retention.until_unix_ms > now;
        let here = info.lock.and_then(|lock| lock.retention).filter(lasts).unwrap_or_default();
        // Neither lock is shortened or weakened. Compliance is the higher mode.
        let stronger =
            |there: v1::Retention| (there.mode.max(here.mode), there.until_unix_ms.max(here.until_unix_ms));
        let retention = lock.retention.filter(lasts).map(stronger);
        self.summary.borrow_mut().expired += u64::from(lock.retention.is_some() && retention.is_none());
        if retention.is_none() && !lock.legal_hold {
            return Ok(());
        }
        let pending = PendingLock {
            path: info.path.clone(),
            version: info.version,
            retention,
            legal_hold: lock.legal_hold,
        };
        self.summary.borrow_mut().add(&pending);
        let line = serde_json::to_string(&pending).map_err(spool_error)? + "\n";
        self.spool.lock().await.write_all(line.as_bytes()).await.map_err(spool_error)
    }

    pub async fn apply_locks(self, importer: &Importer<'_>) -> Result<(), CliError> {
        let progress = &Progress::new();
        let _bar = importer.reporter.follow(progress, Some(0));
        let mut spool = self.spool.into_inner();
        spool.flush().await.map_err(spool_error)?;
        spool.rewind().await.map_err(spool_error)?;
        let lines = stream::try_unfold(BufReader::new(spool.into_inner()).lines(), |mut lines| async {
            Ok(lines.next_line().await.map_err(spool_error)?.map(|line| (line, lines)))
        });
        let each = |line: String| async move {
            let lock: PendingLock = serde_json::from_str(&line).map_err(spool_error)?;
            progress.add_file();
            lock.apply(importer).await.map_err(|error| CliError {
                message: format!("locking dfs:/{}: {}", lock.path, error.message),
                ..error
            })
        };
        lines.try_for_each_concurrent(LOCKS_TOGETHER, each).await
    }
}

impl PendingLock {
    async fn apply(&self, importer: &Importer<'_>) -> Result<(), CliError> {
        let set =
            |request| importer.client.set_lock(FileRef::from(&self.path).at_version(self.version), request);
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
    CliError::io("keeping the list of locks in a temporary file", error.into())
        .with_hint("TMPDIR names another folder")
}
