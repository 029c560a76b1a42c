//! Identities, their index and their users name each other.

use super::{Found, all, hold, one};
use crate::kv::KvRead;
use crate::rows::credentials::{Credentials, CredentialsByIdentity};
use crate::rows::principals::Principals;
use crate::rules::identities::index_key;

pub(super) fn check(kv: &dyn KvRead) -> Found {
    let (mut count, mut people) = (0, Vec::new());
    for (id, row) in all::<Credentials>(kv)? {
        let Some(identity) = row.identity else { continue };
        let index = one::<CredentialsByIdentity>(kv, &index_key(&identity.issuer, &identity.subject))?;
        hold(index.is_some_and(|index| index.id == row.credential_id), || {
            format!("the index of identity {id}")
        })?;
        count += 1;
        if !identity.workload {
            people.push((row.principal_id, row.credential_id));
        }
    }
    hold(all::<CredentialsByIdentity>(kv)?.len() == count, || "the index of identities".into())?;
    people.sort();
    let users = all::<Principals>(kv)?.into_iter().map(|(_, user)| (user.principal_id, user.identity_id));
    hold(users.filter(|(_, identity)| !identity.is_empty()).eq(people), || "identities of users".into())
}
