//! The time between two ticks. An idle leader ticks rarely, so the stored clocks can be minutes old. Nobody acts on such a time:
//!
//! - A view shows the present by this member's own [`Count`] and the members' wall clocks. That needs no leader and no write.
//! - A command follows a tick that stores the present.
//!
//! While ticks come on time, neither happens.
//!
//! Owner: [`Consensus::keep_time`], one task for each member. All of it is in memory. A crash of all members loses the cluster time
//! since the last tick, as if the outage had begun then.

mod count;

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_TICK_MS, TICK_MS};
use dfs_types::{Clock, DfsError, ErrorCode, MonotonicMillis, Position};
use metadata_core::apply::{RELEASE_0_12, require_level};
use openraft::ServerState;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use self::count::Count;
use crate::consensus::Consensus;
use crate::kv::StateView;
use crate::proposer::not_leader;

/// Between two looks at whether there is a leader.
const POLL: Duration = Duration::from_millis(500);
/// While another tick is in flight.
const RETRY: Duration = Duration::from_millis(10);
/// For a tick that nothing depends on.
const PATIENCE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Timekeeper {
    /// Without them, views show the stored clocks.
    settings: OnceLock<Settings>,
    state: Mutex<State>,
}

struct Settings {
    clock: Arc<dyn Clock>,
    /// A tick is overdue if the stored clocks are further from the present.
    slack_ms: u64,
}

#[derive(Default)]
struct State {
    count: Count,
    /// A tick stores the difference to the applied time, so a second one would count it twice.
    is_ticking: bool,
    /// While the log takes no tick it takes no renewal of a lease either, so that time does not count.
    has_tick_failed: bool,
    /// The last change, and when it was first seen.
    changed: (Position, MonotonicMillis),
}

type TickInFlight = JoinHandle<Result<v1::CommandResult, DfsError>>;

impl Timekeeper {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> MonotonicMillis {
        self.settings.get().map_or(0, |settings| settings.clock.monotonic_millis())
    }
}

impl Consensus {
    /// Counts the time during which there is a leader, and never returns. `tick_ms`: between two ticks of a busy cluster.
    pub async fn keep_time(&self, clock: Arc<dyn Clock>, tick_ms: u64) {
        let (timekeeper, mut leadership) = (&self.inner.timekeeper, self.leadership());
        timekeeper.settings.get_or_init(|| Settings { clock, slack_ms: tick_ms.max(TICK_MS) * 3 / 2 });
        loop {
            self.advance_count();
            // An error means that Raft has stopped.
            if let Ok(Err(_)) = timeout(POLL, leadership.changed()).await {
                sleep(POLL).await;
            }
        }
    }

    fn advance_count(&self) {
        let Some(stored) = self.local_view().ok().and_then(|view| view.stored_clock()) else { return };
        let leads = self.inner.local.raft.metrics().borrow().state == ServerState::Leader;
        let (has_leader, changed) = (self.leader_is_well() && !self.is_read_only(), self.idle_since());
        let mut state = self.inner.timekeeper.lock();
        let now = self.inner.timekeeper.now();
        state.has_tick_failed &= leads;
        let runs = has_leader && !state.has_tick_failed;
        state.count.advance(stored.cluster_ms, now, leads, runs);
        if state.changed.0 != changed {
            state.changed = (changed, now);
        }
    }

    /// For how long only time has passed.
    pub fn idle_ms(&self) -> u64 {
        let (changed, at) = self.inner.timekeeper.lock().changed;
        if changed == self.idle_since() { self.inner.timekeeper.now().saturating_sub(at) } else { 0 }
    }

    /// The cluster time that no tick has stored yet.
    pub fn unticked_ms(&self) -> u64 {
        let Some(stored) = self.stored_clock() else { return 0 };
        self.present_ms(&stored) - stored.cluster_ms
    }

    fn stored_clock(&self) -> Option<v1::ClockRow> {
        self.inner.local.state.view().ok()?.stored_clock()
    }

    fn present_ms(&self, stored: &v1::ClockRow) -> u64 {
        let count = self.inner.timekeeper.lock().count;
        count.present(stored.cluster_ms, self.inner.timekeeper.now())
    }

    /// The present, if a tick is overdue.
    fn present_if_overdue(&self, stored: &v1::ClockRow) -> Option<v1::ClockRow> {
        let slack_ms = self.inner.timekeeper.settings.get()?.slack_ms;
        let (cluster_ms, clocks) = (self.present_ms(stored), &self.inner.local.greeter.clocks);
        let unix_ms = match stored.unix_ms {
            // The members have not agreed on the time yet.
            0 => 0,
            // Without a majority, it is better to refuse a key too early than to accept it too long.
            ticked => clocks.median().unwrap_or_else(|| clocks.own().max(ticked)),
        };
        let is_overdue = (cluster_ms - stored.cluster_ms).max(unix_ms.abs_diff(stored.unix_ms)) > slack_ms;
        is_overdue.then_some(v1::ClockRow { cluster_ms, unix_ms, ..*stored })
    }

    pub(crate) fn at_present(&self, view: StateView) -> StateView {
        let has_settings = self.inner.timekeeper.settings.get().is_some();
        match has_settings.then(|| self.present_if_overdue(&view.stored_clock()?)).flatten() {
            Some(present) => view.showing(&present),
            None => view,
        }
    }

    /// Stores the present, and the notes of this tick.
    ///
    /// # Errors
    /// Those of [`Self::propose`].
    pub async fn tick(&self, notes: v1::Tick, deadline: Instant) -> Result<(), DfsError> {
        let ticking = async {
            loop {
                match self.begin_tick(&notes)? {
                    Some(tick) => return tick.await.unwrap_or_else(|_| Err(not_leader())),
                    None => sleep(RETRY).await,
                }
            }
        };
        let late = |_| Err(DfsError::new(ErrorCode::UnknownOutcome, "a tick was not committed in time"));
        let answer = timeout_at(deadline, ticking).await.unwrap_or_else(late);
        self.inner.timekeeper.lock().has_tick_failed = answer.is_err();
        self.confirm(answer, deadline).await.map(drop)
    }

    /// The log keeps their order, so the command need not wait for the tick.
    pub(crate) fn tick_before(&self, command: &v1::Command) -> Result<(), DfsError> {
        // The floor follows the ticks of a day ago. With ticks of its own it would keep itself going.
        if matches!(command.kind, Some(Kind::Tick(_) | Kind::RaiseEpochFloor(_))) || !self.is_tick_overdue() {
            return Ok(());
        }
        self.begin_tick(&v1::Tick::default()).map(drop)
    }

    /// Before a leader stops, so that no time is lost. Before the members change, so that a disk that hangs shows as lag.
    pub(crate) async fn tick_if_overdue(&self) {
        if self.is_tick_overdue()
            && let Ok(Some(tick)) = self.begin_tick(&v1::Tick::default())
        {
            drop(timeout(PATIENCE, tick).await);
        }
    }

    fn is_tick_overdue(&self) -> bool {
        self.inner.timekeeper.settings.get().is_some()
            && self.stored_clock().is_some_and(|stored| self.present_if_overdue(&stored).is_some())
    }

    /// None: another tick is in flight.
    fn begin_tick(&self, notes: &v1::Tick) -> Result<Option<TickInFlight>, DfsError> {
        // Until then, a tick of the last leader may still be applied.
        if !self.inner.leadership.borrow().leading {
            return Err(not_leader());
        }
        let (timekeeper, median) = (Arc::clone(&self.inner.timekeeper), self.median_unix_ms());
        let command = |millis| v1::Command {
            principal_id: vec![0; 16].into(),
            unix_ms: median.unwrap_or_else(|| self.inner.local.greeter.clocks.own()),
            kind: Some(Kind::Tick(v1::Tick { millis, unix_ms: median.unwrap_or(0), ..notes.clone() })),
            ..Default::default()
        };
        self.admit(&command(1))?;
        let may_be_long = self.is_tick_overdue() && require_level(&self.local_view()?, RELEASE_0_12).is_ok();

        // Held until the tick is in the queue, so that no command passes it.
        let mut state = timekeeper.lock();
        if state.is_ticking {
            return Ok(None);
        }
        let unreadable = || DfsError::new(ErrorCode::Io, "the cluster's clock cannot be read");
        let stored_ms = self.stored_clock().ok_or_else(unreadable)?.cluster_ms;
        let millis = (state.count.present(stored_ms, timekeeper.now()) - stored_ms).max(1);
        let answer = self.inner.proposer.submit(command(if may_be_long {
            millis
        } else {
            millis.min(MAX_TICK_MS)
        }))?;
        state.is_ticking = true;
        drop(state);
        Ok(Some(tokio::spawn(async move {
            let answer = answer.await;
            timekeeper.lock().is_ticking = false;
            answer
        })))
    }
}
