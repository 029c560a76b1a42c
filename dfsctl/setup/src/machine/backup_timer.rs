//! The backup schedules of this machine: a private folder for each, and an instance of `dfs-backup@.timer`.
//!
//! ```text
//! /etc/dfs/backups/NAME/
//!   schedule.json                  what is backed up where; written last
//!   dfsctl.toml ca.pem api.key     the cluster, and a key that only this schedule uses
//!   s3.env s3-ca.pem               the S3 server of a content backup
//! ```

use std::path::{Path, PathBuf};

use dfs_client::Client;
use serde::{Deserialize, Serialize};

use super::SETTINGS_DIR;
use super::install::setting;
use super::system::{make_dir, must_be_root, systemctl, write_public};
use crate::s3_flags::S3Flags;
use crate::{CliError, Exit, private_file, text_file};

const UNITS_DIR: &str = "/etc/systemd/system";
const SCHEDULE_FILE: &str = "schedule.json";
const CA: &str = "ca.pem";
const S3_ENV: &str = "s3.env";
const S3_CA: &str = "s3-ca.pem";
const MINUTE_MS: u64 = 60_000;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct LocalSchedule {
    #[serde(skip)]
    pub name: String,
    pub target: String,
    pub content: bool,
    pub period_ms: u64,
    pub keep_last: Option<u16>,
    /// Of the folder's file system, unless that is the root's.
    pub mount_point: Option<PathBuf>,
    pub s3_virtual_hosted: bool,
    pub s3_retry_time: Option<u32>,
    /// Of its API key, in hex.
    pub credential_id: String,
}

/// What a content backup needs of its S3 server.
pub(crate) struct S3Files<'a> {
    pub credentials: &'a str,
    pub ca_pem: Option<&'a str>,
}

fn schedules_dir() -> PathBuf {
    Path::new(SETTINGS_DIR).join("backups")
}

/// Checks, before anything is changed, that schedules can be made and ended here.
pub(crate) async fn require_systemd() -> Result<(), CliError> {
    must_be_root()?;
    let known = async {
        systemctl(&["daemon-reload"]).await?;
        systemctl(&["cat", "dfs-backup@any.timer"]).await
    };
    known.await.map_err(|error| {
        CliError { exit: Exit::Failed, ..error }.with_hint(
            "a schedule needs systemd, and the package or tarball of this release. Otherwise run `dfsctl cluster backup \
             TARGET --every 1d` from cron or a CronJob",
        )
    })
}

/// Gives the renewed root certificate to the schedules that have the former one.
pub(super) fn follow_root(former: &str, renewed: &str) -> Result<(), CliError> {
    for file in LocalSchedule::all().iter().map(|schedule| schedule.dir().join(CA)) {
        if text_file::read(&file).is_ok_and(|copy| copy.trim() == former.trim()) {
            private_file::replace(&file, renewed.as_bytes(), private_file::OWNER)?;
        }
    }
    Ok(())
}

/// The value of `OnCalendar`. The name chooses the minute, because a metadata server gives one backup at a time.
pub(crate) fn calendar(name: &str, period_ms: u64) -> Result<String, CliError> {
    let (minutes, minute) = (period_ms / MINUTE_MS, blake3::hash(name.as_bytes()).as_bytes()[0] % 60);
    match (period_ms % MINUTE_MS, minutes) {
        (0, 1..60) if 60_u64.is_multiple_of(minutes) => Ok(format!("*-*-* *:00/{minutes}:{minute:02}")),
        (0, 60..1440) if minutes.is_multiple_of(60) && 1440_u64.is_multiple_of(minutes) => {
            Ok(format!("*-*-* 00/{}:{minute:02}:00", minutes / 60))
        }
        (0, 1440) => Ok(format!("*-*-* 04:{minute:02}:00")),
        (0, 10_080) => Ok(format!("Sun *-*-* 04:{minute:02}:00")),
        _ => Err(CliError::usage("a timer cannot keep this period")
            .with_hint("take minutes that divide an hour (15m), hours that divide a day (6h), 1d or 7d")),
    }
}

impl LocalSchedule {
    pub fn read(name: &str) -> Result<Option<Self>, CliError> {
        let file = schedules_dir().join(name).join(SCHEDULE_FILE);
        let exists = file.try_exists().map_err(|error| {
            CliError::io(format!("reading {}", file.display()), error).with_hint("run it with sudo")
        })?;
        if !exists {
            return Ok(None);
        }
        let read: Self = serde_json::from_str(&text_file::read(&file)?).map_err(|error| {
            CliError::failed(format!("{}: {error}", file.display()))
                .with_hint("`dfsctl cluster backup-schedule add` writes it again")
        })?;
        Ok(Some(Self { name: name.to_owned(), ..read }))
    }

    /// Those that the caller can read, by name.
    pub fn all() -> Vec<Self> {
        let entries = std::fs::read_dir(schedules_dir()).into_iter().flatten().flatten();
        let mut all: Vec<Self> =
            entries.filter_map(|entry| Self::read(entry.file_name().to_str()?).ok()?).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    fn dir(&self) -> PathBuf {
        schedules_dir().join(&self.name)
    }

    pub fn config_file(&self) -> PathBuf {
        self.dir().join("dfsctl.toml")
    }

    pub fn s3_flags(&self) -> S3Flags {
        if !self.content {
            return S3Flags::default();
        }
        S3Flags {
            s3_credentials: Some(self.dir().join(S3_ENV)),
            s3_ca: Some(self.dir().join(S3_CA)).filter(|file| file.exists()),
            s3_virtual_hosted: self.s3_virtual_hosted,
            s3_retry_time: self.s3_retry_time,
            ..S3Flags::default()
        }
    }

    /// `kind`: `service` or `timer`.
    pub fn unit(&self, kind: &str) -> String {
        format!("dfs-backup@{}.{kind}", self.name)
    }

    fn drop_in(&self, kind: &str) -> PathBuf {
        Path::new(UNITS_DIR).join(format!("{}.d/schedule.conf", self.unit(kind)))
    }

    /// Replaces a schedule of the same name.
    pub async fn install(
        &self,
        client: &Client,
        api_key: &str,
        s3: Option<S3Files<'_>>,
    ) -> Result<(), CliError> {
        let (dir, config) = (self.dir(), client.config());
        let write =
            |name: &str, bytes: &[u8]| private_file::replace(&dir.join(name), bytes, private_file::OWNER);
        make_dir(&dir, 0o700)?;
        write(CA, &config.ca_pem)?;
        write("api.key", api_key.as_bytes())?;
        let settings = [
            setting("cluster_id", config.cluster_id.to_string()),
            setting("metadata", client.metadata_servers()),
            setting("ca", CA),
            setting("api_key_file", "api.key"),
        ];
        write("dfsctl.toml", settings.concat().as_bytes())?;
        for (name, text) in
            [(S3_ENV, s3.as_ref().map(|s3| s3.credentials)), (S3_CA, s3.as_ref().and_then(|s3| s3.ca_pem))]
        {
            match text {
                Some(text) => write(name, text.as_bytes())?,
                None => super::system::remove_file(&dir.join(name))?,
            }
        }
        // A run at boot waits for the folder's file system.
        let mount = if self.content {
            String::new()
        } else {
            format!("RequiresMountsFor=\"{}\"\n", self.target.replace('%', "%%"))
        };
        let times = format!("[Timer]\nOnCalendar=\nOnCalendar={}\n", calendar(&self.name, self.period_ms)?);
        for (kind, text) in [("service", format!("[Unit]\n{mount}")), ("timer", times)] {
            let file = self.drop_in(kind);
            make_dir(file.parent().expect("a drop-in is in a folder"), 0o755)?;
            write_public(&file, &text)?;
        }
        write(
            SCHEDULE_FILE,
            &serde_json::to_vec_pretty(self).expect("plain strings and numbers always encode"),
        )?;
        systemctl(&["daemon-reload"]).await?;
        systemctl(&["enable", "--now", &self.unit("timer")]).await
    }

    /// Runs it through systemd, as the timer will.
    pub async fn start(&self, wait: bool) -> Result<(), CliError> {
        let unit = self.unit("service");
        let arguments: &[&str] = if wait { &["start", &unit] } else { &["start", "--no-block", &unit] };
        systemctl(arguments)
            .await
            .map_err(|error| error.with_hint(format!("`journalctl -u {unit}` has the cause")))
    }

    /// Ends a run. Earlier backups stay whole.
    pub async fn stop(&self) -> Result<(), CliError> {
        systemctl(&["stop", &self.unit("service")]).await
    }

    /// The backup itself stays.
    pub async fn uninstall(&self) -> Result<(), CliError> {
        systemctl(&["disable", "--now", &self.unit("timer")]).await?;
        self.stop().await?;
        // It fails for a unit that has not failed.
        drop(systemctl(&["reset-failed", &self.unit("service")]).await);
        for file in ["service", "timer"].map(|kind| self.drop_in(kind)) {
            super::system::remove_file(&file)?;
            // It stays if it has the operator's own drop-ins.
            drop(file.parent().map(std::fs::remove_dir));
        }
        let dir = self.dir();
        std::fs::remove_dir_all(&dir)
            .map_err(|error| CliError::io(format!("removing {}", dir.display()), error))?;
        systemctl(&["daemon-reload"]).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_is_one_that_the_calendar_repeats() {
        let of = |minutes: u64| calendar("metadata", minutes * MINUTE_MS).ok();
        for (minutes, start) in
            [(15, "*-*-* *:00/15:"), (360, "*-*-* 00/6:"), (1440, "*-*-* 04:"), (10_080, "Sun ")]
        {
            assert!(of(minutes).unwrap().starts_with(start), "{minutes}");
        }
        assert_eq!([0, 7, 90, 300, 2880].map(of), [None, None, None, None, None]);
        assert!(calendar("metadata", 90_000).is_err());
    }
}
