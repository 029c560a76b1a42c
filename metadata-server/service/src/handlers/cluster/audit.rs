//! Reads and checks the audit log. The leader has the changes in its state. For what another member recorded it asks that
//! member. It also collects how far each member's log goes, which the next tick notes in the state.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::{MAX_AUDIT_NOTES, MAX_KEY_NETWORKS};
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};
use metadata_core::audit::End;
use metadata_core::authz::{EVERYONE, STRANGER_NAME};
use metadata_core::query;
use prost::Message;
use server_kit::{Backoff, Next, Work};
use tokio::time::Instant;
use transport::ChannelPool;

use super::gateways::REPORT_GATEWAYS;
use super::history::{COPY_HISTORY, REPORT_TRAFFIC};
use super::master_key::REREAD_KEYS;
use super::member_questions;
use super::workers::REPORT_WORKERS;
use crate::audit::refusals::address_bytes;
use crate::audit::{event, file};
use crate::handlers::users::api_keys::hide_request_text;
use crate::pipeline::Operations;
use crate::pipeline::session::Session;
use crate::raft::{Member, StateView};

/// How often logs are synced and their ends are noted.
const SECOND: Duration = Duration::from_secs(1);
/// Keys and networks that are remembered, so that the state is not asked about them.
const MOST_KNOWN: usize = 100_000;

/// What one member asks of another, by the names in `ForwardRequest.method`. No operation has such a name.
const READ: &str = "member.ReadAudit";
const VERIFY: &str = "member.VerifyAudit";
const NOTE_END: &str = "member.NoteAuditEnd";

/// Whether this is a question of one member to another, which need not lead.
pub(crate) fn is_for_members(method: &str) -> bool {
    [READ, VERIFY, NOTE_END, REPORT_WORKERS, REPORT_GATEWAYS, REPORT_TRAFFIC, COPY_HISTORY, REREAD_KEYS]
        .contains(&method)
}

/// What the next tick shall note. Only the leader collects it.
#[derive(Default)]
pub struct TickNotes(Mutex<Notes>);

#[derive(Default)]
struct Notes {
    ends: BTreeMap<String, v1::MemberAudit>,
    key_uses: Vec<v1::KeyUse>,
    /// Keys and networks that the state has.
    known: HashSet<(CredentialId, Bytes)>,
}

impl TickNotes {
    fn lock(&self) -> MutexGuard<'_, Notes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Session {
    pub(crate) async fn read_audit(
        &self,
        mut request: v1::ReadAuditRequest,
    ) -> Result<v1::ReadAuditResponse, DfsError> {
        // The pages of one search are one look at the log. Otherwise somebody who watches it would see only himself.
        if request.next > 0 {
            self.noted.continues();
        }
        let view = self.view().await?;
        if let Some(filter) = request.filter.as_mut().filter(|filter| !filter.user.is_empty()) {
            filter.principal_id = match filter.user.as_str() {
                STRANGER_NAME => EVERYONE.to_vec().into(),
                name => {
                    let unknown = || DfsError::new(ErrorCode::NotFound, format!("there is no user {name:?}"));
                    query::principal_by_name(&view, name)?.ok_or_else(unknown)?.principal_id
                }
            };
        }
        if let Some(filter) = request.filter.as_mut().filter(|filter| !filter.request_id.is_empty()) {
            filter.hidden_request_id = hide_request_text(&filter.request_id);
        }
        let mut answer = if request.member.is_empty() {
            let view = view.clone();
            self.scan(move |_| query::read_changes(&view, &request)).await?
        } else {
            self.operations.ask_member(&request.member.clone(), READ, request, self.deadline).await?
        };
        let mut names: BTreeMap<Bytes, String> = BTreeMap::new();
        for entry in &mut answer.entries {
            let Some(record) = entry.record.as_ref().filter(|record| !record.principal_id.is_empty()) else {
                continue;
            };
            if !names.contains_key(&record.principal_id) {
                names.insert(record.principal_id.clone(), name_of(&view, &record.principal_id)?);
            }
            entry.user.clone_from(&names[&record.principal_id]);
            if let Ok(credential) = CredentialId::from_slice(&record.credential_id) {
                entry.by_link = query::is_link(&view, credential)?;
            }
        }
        answer.position = view.position().0;
        Ok(answer)
    }

    pub(crate) async fn verify_audit(
        &self,
        mut request: v1::VerifyAuditRequest,
    ) -> Result<v1::VerifyAuditResponse, DfsError> {
        if request.after.is_some() {
            self.noted.continues();
        }
        let view = self.view().await?;
        let noted = match request.changes {
            true => Some(query::changes_end(&view)?.0),
            false => query::audit_end(&view, &request.member)?,
        };
        request.noted = noted.map(Into::into);
        let member = request.member.clone();
        let answer: v1::VerifyAuditResponse =
            self.operations.ask_member(&member, VERIFY, request, self.deadline).await?;
        Ok(v1::VerifyAuditResponse { position: view.position().0, ..answer })
    }
}

/// The name stays after a user was removed.
fn name_of(view: &StateView, principal: &[u8]) -> Result<String, DfsError> {
    let id = PrincipalId::from_slice(principal)?;
    if id == EVERYONE {
        return Ok(STRANGER_NAME.to_owned());
    }
    let row = query::principal(view, id)?;
    Ok(row.map_or_else(String::new, |row| row.name))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, DfsError> + Send + 'static,
) -> Result<T, DfsError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|panic| Err(DfsError::new(ErrorCode::Internal, panic.to_string())))
}

fn of_disk(error: io::Error) -> DfsError {
    DfsError::new(ErrorCode::Io, format!("the audit log: {error}"))
}

fn decode<M: Message + Default>(payload: Bytes) -> Result<M, DfsError> {
    M::decode(payload).map_err(|_| DfsError::new(ErrorCode::InvalidArgument, "the message does not decode"))
}

impl Operations {
    /// Asks the member with this name, which can be this one.
    pub(super) async fn ask_member<A: Message + Default>(
        &self,
        name: &str,
        method: &str,
        question: impl Message,
        deadline: Instant,
    ) -> Result<A, DfsError> {
        let payload = question.encode_to_vec().into();
        if name == self.parts.name {
            return decode(self.answer_here(method, payload).await?);
        }
        let member = self.parts.consensus.member(name).ok_or_else(|| {
            DfsError::new(ErrorCode::NodeNotFound, format!("there is no metadata server {name:?}"))
        })?;
        self.ask(&self.parts.pipeline.members_for_users, &member, method, payload, deadline).await
    }

    async fn ask<A: Message + Default>(
        &self,
        members: &ChannelPool,
        member: &Member,
        method: &str,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<A, DfsError> {
        // Not `unavailable`, because then the caller would try again with another leader.
        let silent = |why: &str| {
            let message = format!("metadata server {} does not answer: {why}", member.name);
            DfsError::new(ErrorCode::FailedPrecondition, message)
        };
        let question = v1::ForwardRequest { method: method.to_owned(), payload, ..Default::default() };
        let answer = member_questions::ask(members, member, question, deadline).await;
        let answer = answer.map_err(|error| silent(&error.message))?;
        match answer.error {
            Some(error) if answer.not_a_member => Err(silent(&error.message)),
            Some(error) => Err(error.into()),
            None => decode(answer.payload),
        }
    }

    /// Answers what only another member may ask; None: this is a call for the leader.
    pub(crate) async fn answer_member(
        &self,
        request: &v1::ForwardRequest,
    ) -> Option<Result<Bytes, DfsError>> {
        if !is_for_members(&request.method) {
            return None;
        }
        Some(self.answer_here(&request.method, request.payload.clone()).await)
    }

    async fn answer_here(&self, method: &str, payload: Bytes) -> Result<Bytes, DfsError> {
        let (folder, next) = (self.parts.audit.folder().to_owned(), self.parts.audit.next());
        match method {
            READ => {
                let request: v1::ReadAuditRequest = decode(payload)?;
                let read = move || file::read(&folder, next, &request).map_err(of_disk);
                Ok(blocking(read).await?.encode_to_vec().into())
            }
            VERIFY => {
                let request: v1::VerifyAuditRequest = decode(payload)?;
                let view = self.parts.consensus.local_view()?;
                let verify = move || match request.changes {
                    true => query::verify_changes(&view, &request),
                    false => file::verify(&folder, next, &request).map_err(of_disk),
                };
                Ok(blocking(verify).await?.encode_to_vec().into())
            }
            REPORT_GATEWAYS => Ok(self.gateway_report()?.encode_to_vec().into()),
            REREAD_KEYS => Ok(self.keys_of_source().await?.encode_to_vec().into()),
            REPORT_TRAFFIC => Ok(self.traffic_report().encode_to_vec().into()),
            COPY_HISTORY => Ok(self.history_copy().encode_to_vec().into()),
            REPORT_WORKERS => Ok(self.parts.workers.report().encode_to_vec().into()),
            _ => {
                self.take_end(decode(payload)?)?;
                Ok(Bytes::new())
            }
        }
    }

    /// The leader gets to know how far the log of a member goes.
    fn take_end(&self, told: v1::MemberAudit) -> Result<(), DfsError> {
        if !self.leads() {
            return Ok(());
        }
        let view = self.parts.consensus.local_view()?;
        let noted = query::audit_end(&view, &told.member)?;
        let since = told.since.as_ref().and_then(End::read);
        if noted.map(|end| end.next) != since.map(|end| end.next) {
            // The member has not applied the last tick yet, and will say it again.
            return Ok(());
        }
        let end = told.end.as_ref().and_then(End::read).unwrap_or(End::START);
        if noted != since || noted.is_some_and(|noted| end.next < noted.next) {
            let details = format!("server={:?} before={}", told.member, noted.map_or(1, |end| end.next));
            self.parts.audit.raise(event("audit_changed", details, self.parts.clock.unix_millis()));
        }
        let mut notes = self.parts.admin.tick_notes.lock();
        if notes.ends.len() < MAX_AUDIT_NOTES {
            notes.ends.insert(told.member.clone(), v1::MemberAudit { since: None, ..told });
        }
        Ok(())
    }

    /// What a tick shall note now. It is given again until the state has it.
    pub(crate) fn notes_for_tick(&self) -> Result<(Vec<v1::MemberAudit>, Vec<v1::KeyUse>), DfsError> {
        let mut notes = self.parts.admin.tick_notes.lock();
        let ends = std::mem::take(&mut notes.ends).into_values().collect();
        if !notes.key_uses.is_empty() {
            let view = self.parts.consensus.local_view()?;
            let mut left = Vec::new();
            for used in std::mem::take(&mut notes.key_uses) {
                let id = CredentialId::from_slice(&used.credential_id)?;
                match query::key_networks(&view, id)?.contains(&used.network) {
                    true => drop(notes.known.insert((id, used.network))),
                    false => left.push(used),
                }
            }
            notes.key_uses = left;
        }
        Ok((ends, notes.key_uses.clone()))
    }

    /// Raises a security event if an API key comes from a network from which it never came before.
    pub(crate) fn watch_key(
        &self,
        view: &StateView,
        id: CredentialId,
        address: IpAddr,
    ) -> Result<(), DfsError> {
        let network = network_of(address);
        let key = (id, network.clone());
        let mut notes = self.parts.admin.tick_notes.lock();
        let is_waiting = |notes: &Notes| {
            notes
                .key_uses
                .iter()
                .any(|used| used.credential_id.as_ref() == id.as_bytes() && used.network == network)
        };
        if notes.known.contains(&key) || is_waiting(&notes) {
            return Ok(());
        }
        let networks = query::key_networks(view, id)?;
        if networks.contains(&network) {
            if notes.known.len() >= MOST_KNOWN {
                notes.known.clear();
            }
            notes.known.insert(key);
            return Ok(());
        }
        if !query::is_audited(view)? {
            return Ok(());
        }
        if notes.key_uses.len() < MAX_AUDIT_NOTES {
            notes.key_uses.push(v1::KeyUse { credential_id: id.to_vec().into(), network });
        }
        drop(notes);
        // The first use is none, and a key that is used everywhere has no usual place.
        if (1..MAX_KEY_NETWORKS).contains(&networks.len()) {
            let mut record =
                event("key_from_new_network", format!("key={id}"), self.parts.clock.unix_millis());
            record.asked.get_or_insert_default().address = address_bytes(address);
            let owner = query::credential(view, id)?.map(|row| row.principal_id);
            record.principal_id = owner.unwrap_or_else(|| id.to_vec().into());
            self.parts.audit.raise(record);
        }
        Ok(())
    }

    /// Tells the leader how far this member's log goes, if the state does not have that yet.
    async fn tell_end(&self, end: End) -> Result<(), DfsError> {
        let view = self.parts.consensus.local_view()?;
        let since = query::audit_end(&view, &self.parts.name)?;
        if since.unwrap_or(End::START) == end || !query::is_audited(&view)? {
            return Ok(());
        }
        let (member, end, since) = (self.parts.name.clone(), Some(end.into()), since.map(Into::into));
        let told = v1::MemberAudit { member, end, since };
        if self.leads() {
            return self.take_end(told);
        }
        let Some(leader) = self.parts.consensus.leader().filter(|leader| leader.name != self.parts.name)
        else {
            return Ok(());
        };
        let payload = told.encode_to_vec().into();
        let (members, until) = (&self.parts.pipeline.members, Instant::now() + SECOND);
        self.ask::<v1::MemberAudit>(members, &leader, NOTE_END, payload, until).await.map(drop)
    }
}

/// The part of an address that stays the same when a machine gets another one from the same network.
fn network_of(address: IpAddr) -> Bytes {
    let bytes = address_bytes(address);
    let length = if bytes.len() == 4 { 3 } else { 6 };
    bytes.slice(..length)
}

/// The worker that keeps this member's audit log durable.
pub struct AuditSync(pub Operations);

impl Work for AuditSync {
    const BACKOFF: Backoff = Backoff { first: SECOND, longest: SECOND };

    async fn step(&mut self) -> Result<Next, DfsError> {
        let end = self.0.parts.audit.second().await.inspect_err(|error| {
            tracing::error!(%error, "records of the last second could be lost in a power loss");
        })?;
        if let Err(error) = self.0.tell_end(end).await {
            tracing::debug!(%error, "the end of the audit log will be reported later");
        }
        Ok(Next::After(SECOND))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machines_of_one_network_are_alike() {
        let network = |address: &str| network_of(address.parse().unwrap());
        assert_eq!(network("10.0.7.1"), network("::ffff:10.0.7.200"));
        assert_ne!(network("10.0.7.1"), network("10.0.8.1"));
        assert_eq!(network("2a01:4f8:1::1"), network("2a01:4f8:1:9::2"));
        assert_ne!(network("2a01:4f8:1::1"), network("2a01:4f8:2::1"));
    }
}
