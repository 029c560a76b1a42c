//! All background work has one shape: a name, one unit of work, and the time until the next unit. So every worker is
//! listed, measured, paused and stopped in the same way, and its errors are logged in one place.
//!
//! A worker is paused and stopped between two units. So a unit must be short, and it must have stored its result when it
//! returns.

mod status;

use std::collections::BTreeMap;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use dfs_types::Backoff;
use dfs_types::{DfsError, ErrorCode};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use self::status::Control;
pub use self::status::{WorkerState, WorkerStatus};

/// The path under which servers use this crate, and by which log filters name it.
const LOG_TARGET: &str = "server_kit::worker";

/// A paused worker that is not nudged finds out after this time that it was resumed.
const PAUSE_POLL: Duration = Duration::from_secs(1);

/// Most idle workers look for work once a second. Such a wait ends at the nearest multiple of [`GRID_MS`], so that they wake the
/// process together and do not drift apart.
const USUAL_WAIT: Duration = Duration::from_secs(1);
const GRID_MS: u128 = 250;

/// When the next unit is due.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// There is more: at once.
    Now,
    After(Duration),
    /// Only when nudged.
    Idle,
    /// Never: the work is done.
    Done,
}

/// Something done over and over in the background.
pub trait Work: Send + 'static {
    /// Short by default, because what stops background work, such as a full disk or a lost quorum, ends at a moment that
    /// nobody announces.
    const BACKOFF: Backoff = Backoff { first: Duration::from_millis(500), longest: Duration::from_secs(5) };

    /// One bounded unit. An error is logged, and the unit tried again after the backoff.
    fn step(&mut self) -> impl Future<Output = Result<Next, DfsError>> + Send;

    /// Takes the place of [`Work::step`] during a pause: finishes what is under way, and starts nothing. The worker counts as
    /// paused once this returns something else than [`Next::Now`].
    fn wind_down(&mut self) -> impl Future<Output = Result<Next, DfsError>> + Send {
        std::future::ready(Ok(Next::Idle))
    }
}

/// The work of any worker. So the code around it is compiled once, and not again for each worker.
trait AnyWork: Send {
    fn unit(&mut self, paused: bool) -> BoxFuture<'_, Result<Next, DfsError>>;
}

impl<W: Work> AnyWork for W {
    fn unit(&mut self, paused: bool) -> BoxFuture<'_, Result<Next, DfsError>> {
        if paused { Box::pin(self.wind_down()) } else { Box::pin(self.step()) }
    }
}

/// Whether the worker of this name is paused.
type PauseCheck = dyn Fn(&str) -> Result<bool, DfsError> + Send + Sync;

/// All background work of a server. A cheap handle.
#[derive(Clone)]
pub struct Workers {
    shared: Arc<Shared>,
}

struct Shared {
    signals: Signals,
    all: Mutex<BTreeMap<String, Arc<Control>>>,
    tasks: Mutex<JoinSet<()>>,
}

#[derive(Clone)]
struct Signals {
    stop: CancellationToken,
    panicked: CancellationToken,
    is_paused: Arc<PauseCheck>,
    grid_origin: Option<Instant>,
}

impl Signals {
    fn sleep(&self, wait: Duration) -> Sleep {
        let Some(origin) = self.grid_origin.filter(|_| wait == USUAL_WAIT) else { return sleep(wait) };
        let due_ms = (origin.elapsed() + wait).as_millis();
        let nearest_ms = (due_ms + GRID_MS / 2) / GRID_MS * GRID_MS;
        sleep_until(origin + Duration::from_millis(nearest_ms as u64))
    }
}

impl Workers {
    /// Work ends when `stop` is cancelled; [`Workers::finish`] waits for it. None of it can be paused.
    pub fn new(stop: CancellationToken) -> Self {
        Self::pausable(stop, |_| Ok(false))
    }

    /// `is_paused` is asked before each unit, so the owner of the pauses keeps the only copy of them. If it fails, the unit
    /// does not run. [`Workers::nudge`] makes a waiting worker ask at once.
    pub fn pausable(
        stop: CancellationToken,
        is_paused: impl Fn(&str) -> Result<bool, DfsError> + Send + Sync + 'static,
    ) -> Self {
        Self::with(stop, Arc::new(is_paused), Some(Instant::now()))
    }

    /// Like [`Workers::new`], but the workers drift apart, so that a simulation meets them in every order.
    pub fn drifting(stop: CancellationToken) -> Self {
        Self::with(stop, Arc::new(|_| Ok(false)), None)
    }

    fn with(stop: CancellationToken, is_paused: Arc<PauseCheck>, grid_origin: Option<Instant>) -> Self {
        let signals = Signals { stop, panicked: CancellationToken::new(), is_paused, grid_origin };
        Self { shared: Arc::new(Shared { signals, all: Mutex::default(), tasks: Mutex::default() }) }
    }

    /// Starts `work` under a name of its own. A finished worker of that name is replaced.
    ///
    /// # Panics
    /// If a worker of that name is still at work: two of them would do it twice.
    pub fn start<W: Work>(&self, name: &str, work: W) {
        self.start_any(name, Box::new(work), W::BACKOFF);
    }

    fn start_any(&self, name: &str, work: Box<dyn AnyWork>, backoff: Backoff) {
        let control = Arc::new(Control::new(name));
        let previous = lock(&self.shared.all).insert(name.to_owned(), Arc::clone(&control));
        let ended = |state| matches!(state, WorkerState::Done | WorkerState::Failed);
        assert!(
            previous.is_none_or(|previous| ended(previous.status().state)),
            "two workers are called {name}"
        );
        lock(&self.shared.tasks).spawn(run(
            name.to_owned(),
            work,
            backoff,
            control,
            self.shared.signals.clone(),
        ));
    }

    /// In the order of their names.
    pub fn statuses(&self) -> Vec<WorkerStatus> {
        lock(&self.shared.all).values().map(|control| control.status()).collect()
    }

    /// Makes the worker's next unit due now. No effect on an unknown name.
    pub fn nudge(&self, name: &str) {
        if let Some(control) = lock(&self.shared.all).get(name) {
            control.nudged.notify_one();
        }
    }

    /// For workers without which the server must not go on: waits for the stop, and gives them `grace` to finish.
    ///
    /// # Errors
    /// As soon as one of them has panicked.
    pub async fn supervise(self, grace: Duration) -> Result<(), DfsError> {
        let signals = &self.shared.signals;
        if signals.panicked.run_until_cancelled(signals.stop.cancelled()).await.is_none() {
            return Err(DfsError::new(ErrorCode::Internal, "a background worker panicked: see the log"));
        }
        self.finish(Instant::now() + grace).await;
        Ok(())
    }

    /// Stops all workers: each finishes its unit, up to the deadline, after which it is cut off.
    pub async fn finish(&self, deadline: Instant) {
        self.shared.signals.stop.cancel();
        let mut tasks = std::mem::take(&mut *lock(&self.shared.tasks));
        let finished = timeout_at(deadline, async { while tasks.join_next().await.is_some() {} }).await;
        if finished.is_err() {
            tracing::warn!(target: LOG_TARGET, workers = tasks.len(), "cutting off workers that did not finish");
            tasks.shutdown().await;
        }
        for control in lock(&self.shared.all).values() {
            control.set(WorkerState::Done);
        }
    }
}

async fn run(
    name: String,
    mut work: Box<dyn AnyWork>,
    backoff: Backoff,
    control: Arc<Control>,
    signals: Signals,
) {
    let mut failures = 0u32;
    while !signals.stop.is_cancelled() {
        let mut paused = false;
        let unit = async {
            paused = (signals.is_paused)(&name)?;
            control.began(paused);
            work.unit(paused).await
        };
        let outcome = AssertUnwindSafe(unit).catch_unwind().await;
        let wait = match outcome {
            Ok(Ok(next)) => {
                failures = 0;
                control.succeeded(paused, next);
                match next {
                    Next::Now => {
                        // Lets others on this thread run between the units of a long job.
                        tokio::task::yield_now().await;
                        continue;
                    }
                    Next::Done => break,
                    Next::After(wait) => Some(if paused { wait.min(PAUSE_POLL) } else { wait }),
                    Next::Idle => paused.then_some(PAUSE_POLL),
                }
            }
            Ok(Err(error)) => {
                let wait = backoff.delay(failures);
                failures = failures.saturating_add(1);
                // The log mentions work that goes on failing less and less often.
                if failures.is_power_of_two() {
                    tracing::warn!(target: LOG_TARGET, worker = name, code = %error.code, %error, failures, "background work failed");
                }
                control.failed(&error.to_string(), WorkerState::Retrying);
                Some(wait)
            }
            Err(_) => {
                tracing::error!(target: LOG_TARGET, worker = name, "background work panicked and stays off until a restart");
                control.failed("panic", WorkerState::Failed);
                return signals.panicked.cancel();
            }
        };
        let due = async {
            match wait {
                Some(wait) => signals.sleep(wait).await,
                None => std::future::pending().await,
            }
        };
        // In a fixed order, so that a simulation repeats itself.
        tokio::select! {
            biased;
            () = signals.stop.cancelled() => {}
            () = control.nudged.notified() => {}
            () = due => {}
        }
    }
    control.set(WorkerState::Done);
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};
    use tokio::sync::{mpsc, watch};

    #[tokio::test(start_paused = true)]
    async fn idle_workers_wake_up_together() {
        struct Poller(Duration, Arc<Mutex<Vec<Instant>>>);
        impl Work for Poller {
            async fn step(&mut self) -> Result<Next, DfsError> {
                lock(&self.1).push(Instant::now());
                sleep(self.0).await;
                Ok(Next::After(USUAL_WAIT))
            }
        }
        let (workers, starts) = (Workers::new(CancellationToken::new()), Arc::default());
        for millis in 1..=30 {
            workers.start(&millis.to_string(), Poller(Duration::from_millis(millis), Arc::clone(&starts)));
        }
        sleep(Duration::from_millis(9_500)).await;
        let mut starts = lock(&starts);
        assert_eq!(starts.len(), 300);
        starts.dedup();
        assert_eq!(starts.len(), 10);
    }

    /// A worker that gets the result of each unit of work from the test, and reports each unit.
    struct Obedient {
        orders: mpsc::UnboundedReceiver<Result<Next, DfsError>>,
        done: mpsc::UnboundedSender<()>,
    }

    impl Work for Obedient {
        async fn step(&mut self) -> Result<Next, DfsError> {
            let order = self.orders.recv().await.unwrap_or(Ok(Next::Done));
            let _ = self.done.send(());
            order
        }
    }

    type Orders = mpsc::UnboundedSender<Result<Next, DfsError>>;

    fn started(workers: &Workers) -> (Orders, mpsc::UnboundedReceiver<()>) {
        let ((order, orders), (done, reports)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        workers.start("w", Obedient { orders, done });
        (order, reports)
    }

    #[tokio::test(start_paused = true)]
    async fn waits_as_told_retries_and_stops() {
        let workers = Workers::new(CancellationToken::new());
        let (order, mut reports) = started(&workers);
        let start = Instant::now();
        order.send(Ok(Next::After(Duration::from_secs(5)))).unwrap();
        order.send(Ok(Next::Idle)).unwrap();
        reports.recv().await.unwrap();
        reports.recv().await.unwrap();
        assert_eq!(start.elapsed().as_secs(), 5);
        // An idle worker does nothing until it is nudged.
        order.send(Err(DfsError::new(ErrorCode::Io, "disk"))).unwrap();
        order.send(Ok(Next::Idle)).unwrap();
        assert!(tokio::time::timeout(Duration::from_secs(600), reports.recv()).await.is_err());
        workers.nudge("w");
        let start = Instant::now();
        reports.recv().await.unwrap();
        reports.recv().await.unwrap();
        assert_eq!(start.elapsed(), Obedient::BACKOFF.first);
        let status = workers.statuses().remove(0);
        assert_eq!((status.runs, status.errors, status.last_error.as_str()), (3, 1, "disk"));
        assert!(status.last_run_unix_ms > 0 && status.last_error_unix_ms > 0, "{status:?}");
        workers.finish(Instant::now() + Duration::from_secs(1)).await;
        assert_eq!(workers.statuses()[0].state, WorkerState::Done);
    }

    /// Repair waited up to a minute after the reason for its failures was gone.
    #[tokio::test(start_paused = true)]
    async fn work_that_failed_many_times_is_tried_again_within_seconds() {
        let workers = Workers::new(CancellationToken::new());
        let (order, mut reports) = started(&workers);
        for _ in 0..12 {
            order.send(Err(DfsError::new(ErrorCode::Io, "disk"))).unwrap();
            reports.recv().await.unwrap();
        }
        let start = Instant::now();
        order.send(Ok(Next::Idle)).unwrap();
        reports.recv().await.unwrap();
        assert!(start.elapsed() <= Duration::from_secs(5), "{:?}", start.elapsed());
        workers.finish(Instant::now() + Duration::from_secs(1)).await;
    }

    /// Each step starts a task, and each unit of a pause finishes one.
    struct Starter(Arc<AtomicU32>);

    impl Work for Starter {
        async fn step(&mut self) -> Result<Next, DfsError> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Ok(Next::After(HOUR))
        }

        async fn wind_down(&mut self) -> Result<Next, DfsError> {
            if self.0.load(Ordering::Relaxed) == 0 {
                return Ok(Next::Idle);
            }
            sleep(HOUR).await;
            self.0.fetch_sub(1, Ordering::Relaxed);
            Ok(Next::Now)
        }
    }

    const HOUR: Duration = Duration::from_secs(3600);

    fn pausable(at_first: Result<bool, DfsError>) -> (Workers, watch::Sender<Result<bool, DfsError>>) {
        let (pause, is_paused) = watch::channel(at_first);
        (Workers::pausable(CancellationToken::new(), move |_| is_paused.borrow().clone()), pause)
    }

    fn state_and_runs(workers: &Workers) -> (WorkerState, u64) {
        let status = workers.statuses().remove(0);
        (status.state, status.runs)
    }

    #[tokio::test(start_paused = true)]
    async fn a_paused_worker_does_nothing_until_resumed() {
        // Neither does one of which it is not known whether it is paused.
        let (workers, pause) = pausable(Err(DfsError::new(ErrorCode::Io, "disk")));
        let (order, mut reports) = started(&workers);
        order.send(Ok(Next::Now)).unwrap();
        order.send(Ok(Next::Now)).unwrap();
        assert!(tokio::time::timeout(HOUR, reports.recv()).await.is_err());
        assert_eq!(state_and_runs(&workers), (WorkerState::Retrying, 0));
        pause.send(Ok(true)).unwrap();
        assert!(tokio::time::timeout(HOUR, reports.recv()).await.is_err());
        assert_eq!(state_and_runs(&workers), (WorkerState::Paused, 0));
        pause.send(Ok(false)).unwrap();
        reports.recv().await.unwrap();
        reports.recv().await.unwrap();
        // The worker is in the middle of a unit that never ends by itself, so it is stopped at the deadline.
        workers.finish(Instant::now() + Duration::from_secs(1)).await;
        assert_eq!(state_and_runs(&workers), (WorkerState::Done, 2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_is_paused_once_what_it_started_has_ended() {
        let ((workers, pause), under_way) = (pausable(Ok(false)), Arc::new(AtomicU32::new(0)));
        workers.start("w", Starter(Arc::clone(&under_way)));
        sleep(HOUR * 3 / 2).await;
        assert_eq!(state_and_runs(&workers), (WorkerState::Waiting, 2));
        pause.send(Ok(true)).unwrap();
        workers.nudge("w");
        sleep(HOUR * 3 / 2).await;
        assert_eq!(
            (state_and_runs(&workers), under_way.load(Ordering::Relaxed)),
            ((WorkerState::Working, 2), 1)
        );
        sleep(HOUR).await;
        assert_eq!(
            (state_and_runs(&workers), under_way.load(Ordering::Relaxed)),
            ((WorkerState::Paused, 2), 0)
        );
    }

    /// Fails twice with a long text, and then panics.
    struct Doomed(u32);

    impl Work for Doomed {
        const BACKOFF: Backoff = Backoff { first: HOUR, longest: Duration::from_secs(5400) };

        async fn step(&mut self) -> Result<Next, DfsError> {
            self.0 += 1;
            assert!(self.0 < 3, "the third unit panics");
            Err(DfsError::new(ErrorCode::Io, "€".repeat(1000)))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_keeps_its_own_backoff_and_its_panic_reaches_the_supervisor() {
        let (workers, start) = (Workers::new(CancellationToken::new()), Instant::now());
        workers.start("w", Doomed(0));
        sleep(HOUR / 2).await;
        assert_eq!(workers.statuses()[0].last_error, "€".repeat(85));
        assert_eq!(workers.clone().supervise(HOUR).await.unwrap_err().code, ErrorCode::Internal);
        assert_eq!(start.elapsed(), HOUR * 5 / 2);
        assert_eq!(state_and_runs(&workers), (WorkerState::Failed, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn the_supervisor_ends_with_the_stop() {
        let stop = CancellationToken::new();
        let workers = Workers::new(stop.clone());
        workers.start("w", Starter(Arc::default()));
        assert!(tokio::time::timeout(HOUR / 2, workers.clone().supervise(HOUR)).await.is_err());
        stop.cancel();
        workers.clone().supervise(HOUR).await.unwrap();
        assert_eq!(state_and_runs(&workers), (WorkerState::Done, 1));
    }
}
