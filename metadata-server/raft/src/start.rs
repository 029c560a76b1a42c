//! Opens a member's data directory, and starts everything that belongs to the member.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures::future::BoxFuture;
use openraft::{Config, SnapshotPolicy};
use tokio::sync::{Semaphore, watch};
use tokio::task::AbortHandle;
use transport::ChannelPool;

use super::api::{Leadership, RaftSettings};
use super::background::{stop_when_lost, tidy, watch_lead};
use super::consensus::{Consensus, Inner};
use super::ending::CLOSE_LIMIT;
use super::lead::LeadCache;
use super::lease::{LeaderLease, LeasePromises};
use super::members::avoid_lead;
use super::members::catch_up::CatchUp;
use super::members::check_quorum;
use super::members::damage;
use super::members::disk_rooms::DiskRooms;
use super::members::divergence::{self, HashStatus};
use super::members::elections::{self, Heard};
use super::members::erase::{self, OwnKeys};
use super::members::evidence::Evidence;
use super::members::former;
use super::members::hand_off::{Leaving, Order};
use super::members::left_out::LeftOut;
use super::members::membership::Membership;
use super::members::older_cluster::OlderCluster;
use super::members::rebuild::awaits_rebuild;
use super::members::rivals::Rivals;
use super::members::rollback_guard::{AcknowledgedByOthers, RollbackGuard, gave_up_after_rollback};
use super::members::rounds;
use super::members::stale_tail::StaleTail;
use super::members::stuck::{self, Irreplaceable};
use super::members::wall_clocks::WallClocks;
use super::network::client::Network;
use super::network::hello::Greeter;
use super::network::peers::Peers;
use super::network::service::Local;
use super::proposer::Proposer;
use super::read_index::ReadIndex;
use super::reader::Reader;
use super::reclaim;
use super::retention::Retention;
use super::storage::machine::{Machine, MetadataMachine};
use super::storage::open::{OpenError, Opened, found_damage, mark_lost, open};
use super::storage::state_machine::StateMachine;
use super::transfer::sender::Stores;
use super::types::Raft;

/// Consensus could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("settings: {0}")]
    Settings(String),
    #[error("Raft: {0}")]
    Raft(String),
}

fn config(settings: &RaftSettings) -> Result<Arc<Config>, StartError> {
    let quiet = settings.heartbeat.min(settings.election_min.saturating_sub(settings.heartbeat) / 4);
    let config = Config {
        cluster_name: settings.cluster.to_string(),
        heartbeat_interval: settings.heartbeat.as_millis() as u64,
        election_timeout_min: settings.election_min.as_millis() as u64,
        election_timeout_max: settings.election_max.as_millis() as u64,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(settings.snapshot_entries),
        // `retention` purges the log.
        max_in_snapshot_log_to_keep: u64::MAX,
        // The gate in `elections` switches it on when it is time.
        enable_elect: false,
        // A leader that restarts would campaign at once, before the others can tell it that its disk went back in time.
        enable_leader_restore: Some(false),
        // Members of release 0.9 do not know it. The gate asks them with Hello.
        enable_pre_vote: Some(false),
        // A follower that has just acknowledged entries needs no heartbeat.
        heartbeat_min_interval: Some(quiet.as_millis() as u64),
        ..Config::default()
    };
    config.validate().map(Arc::new).map_err(|error| StartError::Settings(error.to_string()))
}

/// Opens the data directory and starts Raft on it. Raft first applies committed entries again that may be missing in
/// the state. If they meet damage, the state stands still, and the member runs all the same (`StateStore::apply`). Raft
/// also reads the log. Without that it cannot run, so damage that is found there is treated like damage that is found
/// while the directory is opened. Otherwise each start would fail at the same place, and no command would help.
async fn open_and_replay(
    settings: &RaftSettings,
    machine: Arc<dyn Machine>,
    network: impl Fn(&Opened) -> Network,
) -> Result<(Opened, Raft), StartError> {
    let config = config(settings)?;
    let mut blank = false;
    loop {
        let (opening, machine) = (settings.clone(), Arc::clone(&machine));
        let opened = tokio::task::spawn_blocking(move || open(&opening, machine))
            .await
            .map_err(|panic| StartError::Raft(panic.to_string()))??;
        let state_machine = StateMachine::new(Arc::clone(&opened.state), Arc::clone(&settings.space));
        let raft_id = opened.identity.raft_id;
        let (config, network) = (Arc::clone(&config), network(&opened));
        let error =
            match openraft::Raft::new(raft_id, config, network, opened.log.clone(), state_machine).await {
                Ok(raft) => return Ok((opened, Raft(raft))),
                Err(error) => StartError::Raft(error.to_string()),
            };
        // If damage has made the state stand still, this error has another reason.
        let may_be_damage = !opened.state.stands_still();
        let damage = opened.options.damage.watch().borrow().clone();
        let Some(why) = damage.filter(|_| may_be_damage && !blank) else { return Err(error) };
        blank = true;
        mark_lost(&settings.data_dir, &why)
            .map_err(|error| OpenError::Io(settings.data_dir.clone(), error))?;
        let Opened { log, state, mut closed, .. } = opened;
        drop((log, state));
        // Raft may hold them for a moment longer.
        if tokio::time::timeout(CLOSE_LIMIT, closed.recv()).await.is_err() {
            return Err(error);
        }
    }
}

/// What this member says of itself to the others, and remembers of them.
fn greeter(
    settings: &RaftSettings,
    opened: &Opened,
    peers: &Peers,
    others: Arc<AcknowledgedByOthers>,
    lost: &watch::Sender<Option<String>>,
) -> Greeter {
    let Opened { identity, log, state, options, .. } = opened;
    Greeter {
        peers: peers.clone(),
        name: settings.name.clone(),
        cluster: settings.cluster,
        raft_id: identity.raft_id,
        others,
        rivals: Rivals::default(),
        rollback_guard: RollbackGuard {
            data_dir: settings.data_dir.clone(),
            log: log.clone(),
            progress: state.progress(),
            lost: lost.clone(),
            is_fenced: Arc::default(),
            evidence: Evidence::open(&settings.data_dir, identity.raft_id),
            stale_tail: StaleTail::default(),
            was_rolled_back: gave_up_after_rollback(&settings.data_dir),
        },
        space: Arc::clone(&settings.space),
        feature_level: state.machine().feature_level(),
        clocks: WallClocks::default(),
        keys: OwnKeys {
            reporter: settings.key_reporter.clone(),
            state: Arc::clone(state),
            data_dir: settings.data_dir.clone(),
        },
        left_out: LeftOut::new(settings.cluster_call_counts_for, settings.founding_pause),
        awaits_rebuild: awaits_rebuild(&settings.data_dir),
        taken_out: Arc::default(),
        leads: Arc::default(),
        older_cluster: OlderCluster::new(settings.cluster_call_counts_for),
        damaged: options.damage.watch(),
    }
}

/// The task ends with the last handle to this member.
fn begin(task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
    tokio::spawn(task).abort_handle()
}

impl Consensus {
    /// Opens the data directory and takes part in the cluster that it belongs to. `pool` connects with
    /// this server's certificate. Serve [`Self::raft_service`] before calling [`Self::form_cluster`].
    ///
    /// Boxed, because the crate that polls an `async fn` compiles it, and with this one all of openraft's core.
    pub fn start(settings: RaftSettings, pool: ChannelPool) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::start_with(settings, pool, Arc::new(MetadataMachine)))
    }

    /// The same over another state machine.
    pub async fn start_with(
        settings: RaftSettings,
        pool: ChannelPool,
        machine: Arc<dyn Machine>,
    ) -> Result<Self, StartError> {
        let peers = Peers::new(pool);
        let others = Arc::new(AcknowledgedByOthers::open(settings.data_dir.clone()));
        let (order, leaving) = (Order::default(), Leaving::default());
        let hash_status = HashStatus::default();
        let network = |opened: &Opened| Network {
            peers: peers.clone(),
            hash_status: hash_status.clone(),
            order: order.clone(),
            others: Arc::clone(&others),
            stores: Stores { log: opened.log.clone(), state: Arc::clone(&opened.state) },
        };
        let (opened, raft) = open_and_replay(&settings, machine, network).await?;
        peers.lineage.get_or_init(|| opened.state.lineage.clone());
        let raft_id = opened.identity.raft_id;
        if let Some(why) = found_damage(&settings.data_dir, raft_id) {
            opened.options.damage.found(&why);
        }
        tracing::info!(raft_id, name = settings.name, "consensus started");

        let heard = Heard::default();
        let lost = watch::Sender::new(None);
        let greeter = greeter(&settings, &opened, &peers, others, &lost);
        let feature_level = greeter.feature_level;
        let Opened { log, state, options, closed, .. } = opened;
        let (proposer, writing) = Proposer::new(raft.clone(), leaving.clone(), greeter.clocks.clone());
        let lease = settings.read_lease.then(|| LeaderLease::new(leaving.clone()));
        let lead = Arc::new(LeadCache::new(raft.clone(), log.clone()));
        let read_index = ReadIndex::new(Arc::clone(&lead), peers.clone(), settings.heartbeat, lease);
        let (reader, reading) = Reader::new(raft.clone(), lead, read_index, Arc::clone(&state));
        let membership = Arc::new(Membership::new(raft.clone(), greeter.clone(), settings.advertise.clone()));
        let (leads, leadership) = watch::channel(Leadership::default());
        let (rooms, irreplaceable) = (DiskRooms::default(), Irreplaceable::default());
        let avoiding = settings
            .avoid_leading
            .then(|| begin(avoid_lead::watch(raft.clone(), greeter.clone(), peers.clone(), leaving.clone())));
        let mut tasks = vec![
            begin(writing),
            begin(reading),
            begin(rounds::ask(
                raft.clone(),
                greeter.clone(),
                rooms.clone(),
                Arc::clone(&state),
                options.damage.clone(),
            )),
            begin(divergence::watch(
                raft.clone(),
                greeter.clone(),
                Arc::clone(&state),
                hash_status.clone(),
                options.damage.clone(),
            )),
            begin(former::call(raft.clone(), greeter.clone(), Arc::clone(&state))),
            begin(elections::gate(
                raft.clone(),
                heard.clone(),
                greeter.clone(),
                leaving.clone(),
                settings.heartbeat,
                settings.election_min,
            )),
            begin(stuck::watch(
                raft.clone(),
                greeter.clone(),
                peers.clone(),
                leaving.clone(),
                Arc::clone(&settings.space),
                irreplaceable.clone(),
            )),
            begin(check_quorum::watch(raft.clone(), greeter.clone(), leaving.clone())),
            begin(watch_lead(raft.clone(), Arc::clone(&state), leads, Arc::clone(&membership))),
            begin(tidy(
                raft.clone(),
                log.clone(),
                Arc::clone(&state),
                peers.clone(),
                Arc::clone(&settings.space),
            )),
            begin(reclaim::run(
                log.clone(),
                Arc::clone(&state),
                Arc::clone(&settings.space),
                options.damage.clone(),
            )),
            begin(Retention::new(raft.clone(), greeter.clone(), &settings).run()),
            begin(erase::run(raft.clone(), log.clone(), Arc::clone(&state), settings.erase_delay)),
            begin(stop_when_lost(raft.clone(), lost.subscribe())),
            begin(damage::give_up(
                options.damage.watch(),
                raft.clone(),
                greeter.clone(),
                peers.clone(),
                leaving.clone(),
                settings.data_dir.clone(),
                lost.clone(),
            )),
        ];
        tasks.extend(avoiding);
        let local = Arc::new(Local {
            name: settings.name,
            cluster: settings.cluster,
            raft_id,
            advertise: settings.advertise,
            data_dir: settings.data_dir,
            compression: settings.compression,
            replaced: AtomicBool::new(false),
            log_is_copied: AtomicBool::new(false),
            election_min: settings.election_min,
            raft,
            log,
            state,
            heard,
            catch_up: CatchUp::default(),
            hash_status,
            greeter,
            lost,
            receiving: Semaphore::new(1),
            space: settings.space,
            feature_level,
            order,
            leaving,
            promises: LeasePromises::default(),
            membership: Arc::clone(&membership),
            suspicion: Default::default(),
        });
        let closed = tokio::sync::Mutex::new(closed);
        let inner = Inner {
            local,
            options,
            peers,
            proposer,
            reader,
            membership,
            leadership,
            rooms,
            irreplaceable,
            is_read_only: AtomicBool::new(false),
            timekeeper: Arc::default(),
            tasks,
            closed,
        };
        Ok(Self { inner: Arc::new(inner) })
    }
}
