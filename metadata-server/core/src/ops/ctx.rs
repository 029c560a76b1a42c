//! What a command can read and change while it is applied.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use dfs_proto::v1;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{BucketId, CredentialId, DfsError, ErrorCode, Incarnation, PrincipalId};

use crate::authz::{
    self, AccessRequest, Action, Decision, EVERYONE, Horizon, S3Action, Target, Viewer, authorize,
    forbidden_by_policy,
};
use crate::kv::{KvError, KvRead, Overlay, WriteSet};
use crate::query::{self, ChunkView};
use crate::rights::{self, Caller, Operation};
use crate::rows::buckets::{Buckets, DeletedBuckets};
use crate::rows::incarnations::{IncarnationNumbers, Incarnations};
use crate::rows::meta::{Clock, Counters, Field};
use crate::rows::nodes::Nodes;
use crate::rows::{self, ChunkKey, Kind, Row, RowError};
use crate::rules::features;
use crate::rules::recheck::DeficitChange;
use crate::rules::roster::{Holder, Roster};
use crate::rules::usage::Accounts;

/// Why a command did not succeed. `Refused`: the caller gets the error, and nothing is written. `Fatal`: the
/// state cannot be read. `TooNew`: a newer build has written the state, and this member must stop.
#[derive(Debug)]
pub(crate) enum Fault {
    Refused(DfsError),
    Fatal(RowError),
    TooNew { level: u32 },
}

impl From<DfsError> for Fault {
    fn from(error: DfsError) -> Self {
        match error.code {
            // Only the store of this member gives this error. The others run the command.
            ErrorCode::Io => Self::Fatal(KvError::new(error.message, false).into()),
            _ => Self::Refused(error),
        }
    }
}

impl From<RowError> for Fault {
    fn from(error: RowError) -> Self {
        Self::Fatal(error)
    }
}

impl From<KvError> for Fault {
    fn from(error: KvError) -> Self {
        Self::Fatal(error.into())
    }
}

/// Those of a command that has none.
pub(crate) static NO_FACTS: LazyLock<v1::RequestFacts> = LazyLock::new(v1::RequestFacts::default);

pub(crate) type OpResult = Result<v1::CommandResult, Fault>;

/// Refuses the command with this error.
///
/// The error is stored as the result of the request, so its message is a part of the state. Members of two releases
/// apply the same log, and must write the same. So a message can change only with a new feature level.
pub(crate) fn refuse<T>(code: ErrorCode, message: impl Into<String>) -> Result<T, Fault> {
    Err(Fault::Refused(DfsError::new(code, message)))
}

/// A command that is being applied: what it has written so far and who asked for it. Rows that are read and
/// written often are kept decoded until it ends.
pub(crate) struct Ctx<'a> {
    tx: Overlay<'a>,
    /// The state without the command.
    pub before: &'a dyn KvRead,
    pub position: u64,
    pub unix_ms: u64,
    pub caller: PrincipalId,
    /// None: the cluster itself.
    viewer: Option<Viewer>,
    pub clock: v1::ClockRow,
    /// These two are forgotten when a row of their kind is written.
    feature_level: Cell<Option<u32>>,
    bucket_owner: Cell<Option<(BucketId, PrincipalId)>>,
    counters: v1::CountersRow,
    counters_changed: bool,
    incarnations: BTreeMap<u32, v1::IncarnationRow>,
    roster: Roster,
    incarnation_numbers: BTreeMap<Incarnation, Option<u32>>,
    eligible_domains: Option<usize>,
    /// Only for `rules/usage.rs`.
    pub usage: Accounts,
    /// What `settle` has changed in the list of deficits. Only a dry run reads it (`rules/recheck.rs`).
    pub deficit_changes: Vec<DeficitChange>,
    /// Only for `rules/ended_shares.rs`.
    pub ended_shares: v1::EndedShares,
    /// How many rows this command has put into the dropping queue. They are part of the rows' keys.
    pub dropped: u32,
    /// The last purge fact that this command has forgotten. A scan from the front would read all of them again.
    pub forgotten_fact: Option<(u64, ChunkKey, u32)>,
    /// For background work: the key of the row that says what this command is doing now. If an inconsistent row
    /// stops it, this row is set aside (`rules/inconsistencies.rs`).
    pub work: Vec<u8>,
}

impl<'a> Ctx<'a> {
    /// Refused with `unauthenticated` if the principal is not known or its credential has ended.
    pub fn new(base: &'a dyn KvRead, position: u64, command: &v1::Command) -> Result<Self, Fault> {
        let caller = PrincipalId::from_slice(&command.principal_id)?;
        let viewer = if caller == PrincipalId::default() {
            None
        } else {
            let credential = match command.credential_id.is_empty() {
                true => CredentialId(caller.0),
                false => CredentialId::from_slice(&command.credential_id)?,
            };
            let mut facts = command.facts.clone().unwrap_or_default();
            // Members of release 0.8 do not know this fact, and all members must decide alike.
            facts.plain_http = facts.plain_http && features::level(base)? >= features::RELEASE_0_9;
            Some(Viewer::load(base, caller, credential)?.with_facts(facts).checked_by_leader())
        };
        Ok(Self {
            position,
            unix_ms: command.unix_ms,
            caller,
            viewer,
            clock: rows::get::<Clock>(base, &Field)?.unwrap_or_default(),
            counters: rows::get::<Counters>(base, &Field)?.unwrap_or_default(),
            counters_changed: false,
            feature_level: Cell::default(),
            bucket_owner: Cell::default(),
            incarnations: BTreeMap::new(),
            roster: Roster::default(),
            incarnation_numbers: BTreeMap::new(),
            eligible_domains: None,
            usage: Accounts::default(),
            deficit_changes: Vec::new(),
            ended_shares: v1::EndedShares::default(),
            dropped: 0,
            forgotten_fact: None,
            work: Vec::new(),
            tx: Overlay::new(base),
            before: base,
        })
    }

    pub fn require(&self, operation: Operation) -> Result<(), Fault> {
        match &self.viewer {
            Some(viewer) => Ok(authz::require(&self.tx, viewer, AccessRequest::Operation(operation))?),
            None => Ok(rights::require(Caller::Cluster, operation)?),
        }
    }

    /// Whether the caller has this permission in the bucket.
    pub fn has_permission(&self, bucket: &v1::BucketRow, action: Action) -> Result<bool, RowError> {
        Ok(self.authorize(AccessRequest::Permission(bucket, action))?.is_allowed())
    }

    /// Whether the caller manages the bucket, or has this action on the target from an IAM policy.
    pub fn manages_as(&self, target: Target<'_>, called: S3Action) -> Result<bool, RowError> {
        Ok(self.authorize(AccessRequest::Manage(target, called.as_str()))?.is_allowed())
    }

    /// None: the cluster itself.
    pub fn viewer(&self) -> Option<&Viewer> {
        self.viewer.as_ref()
    }

    /// See [`Viewer::has_rules_in`].
    pub fn has_rules_in(&self, bucket: &v1::BucketRow) -> bool {
        self.viewer.as_ref().map_or(bucket.has_access_row, |viewer| viewer.has_rules_in(bucket))
    }

    /// Decides a request about a bucket. The cluster itself does nothing there as a user does.
    pub fn authorize(&self, request: AccessRequest<'_>) -> Result<Decision, RowError> {
        match &self.viewer {
            Some(viewer) => authorize(&self.tx, viewer, request),
            None => Ok(Decision::Hidden),
        }
    }

    /// How far back the caller sees, if it may do this with older versions.
    pub fn horizon(&self, target: Target<'_>, called: S3Action) -> Result<Horizon, RowError> {
        let viewer = self.viewer.as_ref();
        viewer.map_or(Ok(Horizon::default()), |viewer| Horizon::of(&self.tx, viewer, target, called))
    }

    /// Refused if a policy denies this, whatever else allows it.
    pub fn must_not_be_forbidden(&self, target: Target<'_>, called: S3Action) -> Result<(), Fault> {
        let refusal = match &self.viewer {
            Some(viewer) => forbidden_by_policy(&self.tx, viewer, &target, called)?,
            None => None,
        };
        refusal.map_or(Ok(()), |error| Err(error.into()))
    }

    /// What policies and access lists look at in the caller's request.
    pub fn facts(&self) -> &v1::RequestFacts {
        self.viewer.as_ref().map_or(&*NO_FACTS, Viewer::facts)
    }

    /// See [`Viewer::has_link`].
    pub fn has_link(&self) -> bool {
        self.viewer.as_ref().is_some_and(Viewer::has_link)
    }

    /// Whether the caller has shown no credential.
    pub fn is_stranger(&self) -> bool {
        self.caller == EVERYONE
    }

    pub fn is_admin(&self) -> bool {
        self.viewer.as_ref().is_some_and(Viewer::is_admin)
    }

    /// The credential with which the command was asked for.
    pub fn credential(&self) -> Option<CredentialId> {
        self.viewer.as_ref().map(Viewer::credential)
    }

    /// None: the cluster itself.
    pub fn credential_kind(&self) -> Option<v1::CredentialKind> {
        self.viewer.as_ref().map(Viewer::credential_kind)
    }

    /// This moment, by both clocks.
    pub fn now(&self) -> v1::Moment {
        v1::Moment { cluster_ms: self.clock.cluster_ms, unix_ms: self.clock.unix_ms }
    }

    /// The cluster's feature level. A rule that changes how an existing command is applied holds only from
    /// its level on, because members of two releases apply the same log during an upgrade.
    pub fn feature_level(&self) -> Result<u32, RowError> {
        let level = self.feature_level.get().map_or_else(|| features::level(&self.tx), Ok)?;
        self.feature_level.set(Some(level));
        Ok(level)
    }

    /// None: there is no such bucket, nor a deleted one that can be restored.
    pub fn owner_of(&self, bucket: BucketId) -> Result<Option<PrincipalId>, RowError> {
        if let Some((_, owner)) = self.bucket_owner.get().filter(|(known, _)| *known == bucket) {
            return Ok(Some(owner));
        }
        let row = match self.get::<Buckets>(&bucket)? {
            None => self.get::<DeletedBuckets>(&bucket)?,
            row => row,
        };
        let Some(row) = row else { return Ok(None) };
        let owner = PrincipalId::from_slice(&row.owner)
            .map_err(|error| RowError::inconsistent_row::<Buckets>(&bucket, error.to_string()))?;
        self.bucket_owner.set(Some((bucket, owner)));
        Ok(Some(owner))
    }

    /// What the command has written so far.
    pub fn writes(&self) -> &WriteSet {
        self.tx.writes()
    }

    pub fn kv(&self) -> &dyn KvRead {
        &self.tx
    }

    pub fn get<R: Row>(&self, key: &R::Key) -> Result<Option<R::Value>, RowError> {
        rows::get::<R>(&self.tx, key)
    }

    /// Notes that the command now does the work that this row asks for.
    pub fn work_off<R: Row>(&mut self, key: &R::Key) {
        self.work = rows::key_bytes::<R>(key);
    }

    /// The same for a row of which only a part of the key is known. It is among the first ones, because the
    /// leader found it there.
    pub fn work_off_first<R: Row>(&mut self, meant: impl Fn(&R::Key) -> bool) -> Result<(), RowError> {
        self.work.clear();
        let first = rows::scan::<R>(&self.tx, &(), None, MAX_CHUNKS_PER_BACKGROUND_COMMAND)?;
        if let Some((key, _)) = first.into_iter().find(|(key, _)| meant(key)) {
            self.work_off::<R>(&key);
        }
        Ok(())
    }

    pub fn must_get<R: Row>(&self, key: &R::Key) -> Result<R::Value, RowError> {
        rows::must_get::<R>(&self.tx, key)
    }

    pub fn put<R: Row>(&mut self, key: &R::Key, value: &R::Value) {
        self.forget(R::KIND);
        rows::put::<R>(&mut self.tx, key, value);
    }

    pub fn delete<R: Row>(&mut self, key: &R::Key) {
        self.forget(R::KIND);
        rows::delete::<R>(&mut self.tx, key);
    }

    fn forget(&self, written: Kind) {
        match written {
            Kind::Meta => self.feature_level.set(None),
            Kind::Bucket | Kind::DeletedBucket => self.bucket_owner.set(None),
            _ => {}
        }
    }

    /// The counters, for changing them.
    pub fn count(&mut self) -> &mut v1::CountersRow {
        self.counters_changed = true;
        &mut self.counters
    }

    /// The row of an incarnation, for changing it. It is written when the command ends.
    pub fn incarnation(&mut self, number: u32) -> Result<&mut v1::IncarnationRow, RowError> {
        if !self.incarnations.contains_key(&number) {
            self.incarnations.insert(number, self.must_get::<Incarnations>(&number)?);
        }
        Ok(self.incarnations.get_mut(&number).expect("inserted above"))
    }

    /// Writes the row of a new incarnation.
    pub fn new_incarnation(&mut self, number: u32, row: v1::IncarnationRow) {
        self.put::<Incarnations>(&number, &row);
        self.incarnations.insert(number, row);
    }

    /// Deletes the row of an incarnation.
    pub fn drop_incarnation(&mut self, number: u32) {
        self.incarnations.remove(&number);
        self.delete::<Incarnations>(&number);
    }

    pub fn holder(&mut self, number: u32) -> Result<&Holder, RowError> {
        self.roster.holder(&self.tx, number)
    }

    /// Several at once.
    pub fn holders(
        &mut self,
        numbers: impl Iterator<Item = u32> + Clone,
    ) -> Result<impl Iterator<Item = &Holder>, RowError> {
        self.roster.holders(&self.tx, numbers)
    }

    /// A chunk as queries see it, if it had this row.
    pub fn view(&mut self, key: ChunkKey, row: &v1::ChunkRow) -> Result<ChunkView, RowError> {
        query::view(&self.tx, &mut self.roster, key, row)
    }

    /// Writes a node's row, and forgets what was looked up of nodes before.
    pub fn put_node(&mut self, row: &v1::NodeRow) {
        self.put::<Nodes>(&rows::Tail(row.node_id.clone()), row);
        self.flush_incarnations();
        self.roster.clear();
        self.incarnation_numbers.clear();
        self.eligible_domains = None;
    }

    /// How many domains have nodes that can take new copies.
    pub fn eligible_domains(&mut self) -> Result<usize, RowError> {
        if let Some(count) = self.eligible_domains {
            return Ok(count);
        }
        let nodes = rows::scan::<Nodes>(&self.tx, &(), None, dfs_types::limits::MAX_NODES)?;
        let domains: std::collections::BTreeSet<String> = nodes
            .into_iter()
            .filter(|(_, node)| node.state() == v1::NodeState::Up)
            .map(|(_, node)| node.domain)
            .collect();
        self.eligible_domains = Some(domains.len());
        Ok(domains.len())
    }

    /// Whether `found` domains are as many as are `wanted`, or as can take copies. The rows of all nodes are read only if
    /// they are fewer than wanted.
    pub fn are_enough_domains(&mut self, found: usize, wanted: usize) -> Result<bool, RowError> {
        Ok(found >= wanted || found >= self.eligible_domains()?)
    }

    /// The number of this incarnation, if it is or was one of this node's.
    pub fn incarnation_number(&mut self, node_id: &str, incarnation: &[u8]) -> Result<Option<u32>, Fault> {
        let incarnation = Incarnation::from_slice(incarnation)?;
        if !self.incarnation_numbers.contains_key(&incarnation) {
            let found = self.get::<IncarnationNumbers>(&incarnation)?.map(|row| row.position as u32);
            self.incarnation_numbers.insert(incarnation, found);
        }
        let found = self.incarnation_numbers[&incarnation];
        match found {
            Some(number) if self.holder(number)?.node_id == node_id => Ok(Some(number)),
            _ => Ok(None),
        }
    }

    fn flush_incarnations(&mut self) {
        for (number, row) in std::mem::take(&mut self.incarnations) {
            self.put::<Incarnations>(&number, &row);
        }
    }

    pub fn forget_results(&mut self, most: usize) -> Result<u64, RowError> {
        let now = self.position;
        crate::rules::housekeeping::forget_results(&mut self.tx, now, most)
    }

    /// Everything the command wrote.
    pub fn finish(mut self) -> WriteSet {
        self.flush_incarnations();
        if self.counters_changed {
            let counters = std::mem::take(&mut self.counters);
            self.put::<Counters>(&Field, &counters);
        }
        self.tx.into_writes()
    }
}
