//! Which policies a run attaches to a user or group, and which it detaches.
//!
//! A difference between the two servers can come from either side. The export has the time of each change, so an Allow is added,
//! or a Deny removed, only if the source has changed since the user or group came here. Both sides may have changed, so the plan
//! names each such step. Policies that are not from this source are never touched.

use dfs_client::v1::PrincipalInfo;
use dfs_types::limits::MAX_ATTACHED_POLICIES;

use super::policies::Policies;
use crate::import::remarks::Remarks;

/// All names are those here.
#[derive(Default)]
pub struct Attachments {
    /// What it has at the source.
    pub wanted: Vec<String>,
    /// Those with a Deny come first.
    pub attach: Vec<String>,
    pub detach: Vec<String>,
    /// The parts of `attach` and `detach` that can only take rights away.
    pub attach_first: Vec<String>,
    pub detach_first: Vec<String>,
    /// It does not get all that it has at the source.
    pub is_incomplete: bool,
}

impl Attachments {
    /// `holder` is None if it is new. `may_add`: the source has changed since the holder came here.
    pub(super) fn plan(
        sources: &[String],
        holder: Option<&PrincipalInfo>,
        may_add: bool,
        policies: &mut Policies<'_>,
        remarks: &mut Remarks,
    ) -> Self {
        let attached = holder.map_or(&[][..], |holder| &holder.policies);
        let (imported, others): (Vec<&String>, Vec<&String>) =
            attached.iter().partition(|name| policies.is_imported(name));
        let wanted = policies.attach(sources, MAX_ATTACHED_POLICIES.saturating_sub(others.len()), remarks);
        let mut changes = Self { wanted: wanted.clone(), ..Self::default() };
        let what = holder.map(|one| format!("{} {}", if one.group { "group" } else { "user" }, one.name));
        let what = what.unwrap_or_default();
        for name in wanted.iter().filter(|name| !attached.contains(name)) {
            if may_add || !policies.effects(name).allows {
                changes.attach.push(name.clone());
            } else {
                changes.is_incomplete = true;
                let why = format!(
                    "has the policy {name} only at the source. It may have been detached here, so that is left to \
                     `dfsctl policy attach`"
                );
                remarks.leave_out(what.clone(), why);
            }
        }
        for name in imported.into_iter().filter(|name| !wanted.contains(name)) {
            if !policies.stored_effects(name).denies {
                changes.detach.push(name.clone());
                changes.detach_first.push(name.clone());
                remarks.note(what.clone(), format!("loses the policy {name}, which it lacks at the source"));
            } else if may_add || policies.gains_allow(name, remarks) {
                changes.detach.push(name.clone());
                let why = format!("loses the policy {name} with its Deny, even if it was attached here");
                remarks.note(what.clone(), why);
            } else {
                let why = format!(
                    "has the policy {name} only here. It has a Deny, so that is left to `dfsctl policy detach`"
                );
                remarks.leave_out(what.clone(), why);
            }
        }
        changes.attach.sort_by_key(|name| !policies.effects(name).denies);
        for name in changes.attach.iter().filter(|_| holder.is_some()) {
            if policies.effects(name).allows || policies.stored_effects(name).allows {
                remarks.note(what.clone(), format!("gets the policy {name}, even if it was taken away here"));
            } else {
                changes.attach_first.push(name.clone());
                remarks.note(what.clone(), format!("gets the policy {name}"));
            }
        }
        changes
    }
}
