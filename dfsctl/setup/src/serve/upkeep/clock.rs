//! A machine may boot with a wrong clock, which is set later. Certificates of the wrong time are then replaced at once.
//!
//! The root of a new server is valid whatever the clock says, so clients keep their ca.pem.

use std::time::Duration;

use dfs_types::{Clock as _, SystemClock};
use tokio::time::{Instant, sleep};
use transport::{Authority, ChainSummary};

use crate::dev::conflict;
use crate::serve::first_buckets::FirstBuckets;
use crate::serve::instance::Instance;
use crate::serve::root_key::RootKey;
use crate::{CliError, Context, format};

/// 2027-01-01. A clock that shows an earlier time is wrong, because this program is younger.
const EARLIEST_UNIX_MS: u64 = 1_798_761_600_000;
const ROOT_LIFETIME_MS: u64 = 3650 * 86_400_000;
/// Certificates are dated back by a day.
const JUMP_MS: u64 = 3_600_000;
const JUMP_POLL: Duration = Duration::from_millis(500);

/// The same root, valid from 1970 until ten years from now, and for no less long than before.
pub(in crate::serve) fn lasting(root: &Authority) -> Result<Authority, CliError> {
    let end = SystemClock::new().unix_millis().max(EARLIEST_UNIX_MS) + ROOT_LIFETIME_MS;
    let pem = root.cert_pem_until(end.max(ChainSummary::read(root.cert_pem())?.expires_unix_ms))?;
    Ok(Authority::load(&pem, &zeroize::Zeroizing::new(root.key_pem()))?)
}

/// Of the first certificate in `pem`.
pub(in crate::serve) fn is_valid_now(pem: &str) -> bool {
    let now = SystemClock::new().unix_millis();
    ChainSummary::read(pem).is_ok_and(|one| (one.begins_unix_ms..=one.expires_unix_ms).contains(&now))
}

/// Compares the wall clock with the monotonic one.
pub(super) struct JumpWatch {
    since: Instant,
    unix_ms: u64,
}

impl JumpWatch {
    pub fn begin() -> Self {
        Self { since: Instant::now(), unix_ms: SystemClock::new().unix_millis() }
    }

    pub fn has_jumped(&self) -> bool {
        let expected = self.unix_ms + self.since.elapsed().as_millis() as u64;
        SystemClock::new().unix_millis().abs_diff(expected) > JUMP_MS
    }

    pub async fn jump(&self) {
        while !self.has_jumped() {
            sleep(JUMP_POLL).await;
        }
    }
}

impl Instance {
    /// [`Self::start`], which begins again if the clock is set meanwhile.
    pub async fn start_despite_clock(
        &mut self,
        pair: Option<RootKey>,
        buckets: FirstBuckets,
        context: &Context,
    ) -> Result<(), CliError> {
        loop {
            let watch = JumpWatch::begin();
            tokio::select! {
                outcome = self.start(pair.clone(), buckets.clone(), context) => {
                    if outcome.is_ok() || !watch.has_jumped() {
                        return outcome;
                    }
                }
                () = watch.jump() => {}
            }
            self.output.note("the clock was set: the start begins again");
            let stopped = self.stop().await;
            self.report("stop", stopped);
            self.note = None;
            self.apply(&[])?;
        }
    }

    /// Returns whether a certificate was not valid. It needs no running server.
    pub(super) fn follow_clock(&mut self) -> bool {
        let (root, before) = (self.kit.root.cert_pem().to_owned(), self.manifest.credentials.clone());
        let certified = self.certify();
        self.report("certificates", certified);
        if root == self.kit.root.cert_pem() && before == self.manifest.credentials {
            return false;
        }
        let now = format::time(SystemClock::new().unix_millis());
        self.output.note(format!("the servers get new certificates, which are valid at {now}"));
        let saved = self.save();
        self.report("save", saved);
        for name in self.processes.keys().cloned().collect::<Vec<_>>() {
            self.reload(&name);
        }
        true
    }

    /// dfsctl and the servers ignore the dates of a root, but curl and S3 tools do not.
    pub fn renew_root_if_invalid(&mut self) -> Result<(), CliError> {
        let (old, now) = (ChainSummary::read(self.kit.root.cert_pem())?, SystemClock::new().unix_millis());
        let is_behind = now < old.begins_unix_ms.min(EARLIEST_UNIX_MS);
        let behind = conflict("the clock shows a time before this server's CA was made")
            .with_hint("set the clock; no restart is needed");
        self.report("clock", if is_behind { Err(behind) } else { Ok(()) });
        if is_behind || is_valid_now(self.kit.root.cert_pem()) {
            return Ok(());
        }
        self.kit.root = lasting(&self.kit.root)?;
        self.output.warning(format!(
            "the CA certificate was valid from {} to {}, and the clock shows {}, so it was renewed with the same key. If the clock \
             is right, give {} to all S3 and HTTP clients, and copy the recovery kit again",
            format::time(old.begins_unix_ms),
            format::time(old.expires_unix_ms),
            format::time(now),
            self.home()?.file("ca.pem").display()
        ));
        Ok(())
    }
}
