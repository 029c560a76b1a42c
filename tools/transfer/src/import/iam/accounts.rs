//! Who has which keys and policies at MinIO. A user with its service accounts is one account, which becomes one user.

use std::collections::BTreeMap;

use dfs_types::s3_pair::{check_access_key, check_secret_key};
use s3_protocol::dates;
use s3_protocol::minio_policy::Renames;
use zeroize::Zeroizing;

use super::bucket_policy::statements_of;
use super::export::{IamExport, Mapping, ServiceAccount};
use super::policies::{ALLOWS_NOTHING, OF_ROOT, document, translated};
use crate::import::remarks::Remarks;

#[derive(Clone, Default)]
pub struct Account {
    /// The name of the user or group, or the access key of a service account that has a user of its own here.
    pub source: String,
    /// What `${aws:username}` stands for. For a service account it is the parent.
    pub username: String,
    pub disabled: bool,
    /// It is in a disabled group, so MinIO refuses it everything.
    pub is_locked_out: bool,
    pub groups: Vec<String>,
    /// Without those of its groups.
    pub policies: Vec<String>,
    /// MinIO's root user, which has only service accounts here.
    pub is_root: bool,
    pub keys: Vec<KeyPair>,
}

#[derive(Clone, Default)]
pub struct KeyPair {
    pub access_key: String,
    pub secret_key: Zeroizing<String>,
    pub expires_unix_ms: Option<u64>,
    /// Of the policy that narrows it. Empty: it has none.
    pub document: String,
    /// Why it does not work at the source.
    pub ended: Option<&'static str>,
}

impl IamExport {
    /// `has_own_user` knows the service accounts to which imports up to 1.0.0-rc.1 gave a user. A key cannot change its user.
    pub(super) fn accounts(
        &self,
        signing_key: &str,
        has_own_user: &dyn Fn(&str) -> bool,
        renames: &Renames,
        now_unix_ms: u64,
        remarks: &mut Remarks,
    ) -> Vec<Account> {
        let mut users = BTreeMap::new();
        for (name, user) in &self.users {
            let mut account = self.user(name, remarks);
            account.disabled = !user.status.is_enabled();
            let secret_key = user.secret_key.0.clone();
            account.keys.push(KeyPair { access_key: name.clone(), secret_key, ..KeyPair::default() });
            users.insert(name.as_str(), account);
        }
        if !self.users.contains_key(signing_key) && !self.service_accounts.contains_key(signing_key) {
            let policies = vec![OF_ROOT.to_owned()];
            users.insert(signing_key, Account { policies, is_root: true, ..Account::named(signing_key) });
        }
        let mut separate = Vec::new();
        for (access_key, service) in &self.service_accounts {
            let Some(key) = key_of(access_key, service, renames, now_unix_ms, remarks) else { continue };
            let Some(parent) = users.get_mut(service.parent.as_str()) else {
                let why = format!(
                    "its parent {} is not in the export. If that is the root user, put the root key into --s3-credentials",
                    service.parent
                );
                match key.ended {
                    Some(ended) => remarks.note(format!("key {access_key}"), ended),
                    None => remarks.leave_out(format!("key {access_key}"), why),
                }
                continue;
            };
            if has_own_user(access_key) {
                // With its parent's policies, any other credential of that user would have all of the parent's rights.
                let (source, keys) = (access_key.clone(), vec![key]);
                separate.push(Account {
                    source,
                    keys,
                    policies: Vec::new(),
                    groups: Vec::new(),
                    is_root: false,
                    ..parent.clone()
                });
            } else {
                parent.keys.push(key);
            }
        }
        let mut accounts: Vec<Account> = users.into_values().chain(separate).collect();
        for account in &mut accounts {
            account.keys.retain(|key| {
                let form = check_access_key(&key.access_key).and(check_secret_key(&key.secret_key));
                form.map_err(|rule| remarks.leave_out(format!("key {}", key.access_key), rule)).is_ok()
            });
        }
        accounts
    }

    /// A group, as an account without keys. A disabled one has no policies.
    pub(super) fn group(&self, name: &str, remarks: &mut Remarks) -> Account {
        let (group, mapping) = (self.groups.get(name), self.group_policies.get(name));
        let disabled = !group.is_some_and(|group| group.status.is_enabled());
        let policies = self.attached(mapping.filter(|_| !disabled), remarks);
        Account { source: name.to_owned(), disabled, policies, ..Account::default() }
    }

    fn user(&self, name: &str, remarks: &mut Remarks) -> Account {
        let (mut account, mapping) = (Account::named(name), self.user_policies.get(name));
        account.policies = self.attached(mapping, remarks);
        for (group_name, group) in &self.groups {
            if !group.members.iter().flatten().any(|member| member == name) {
                continue;
            }
            let group = self.group(group_name, remarks);
            account.groups.push(group_name.clone());
            if group.disabled {
                account.is_locked_out = true;
                let why = format!(
                    "gets no rights: MinIO refuses all to a member of the disabled group {group_name}"
                );
                remarks.note(format!("user {name}"), why);
            }
        }
        if account.is_locked_out {
            account.policies.clear();
            account.groups.clear();
        }
        account
    }

    fn attached(&self, mapping: Option<&Mapping>, remarks: &mut Remarks) -> Vec<String> {
        let names = mapping.into_iter().flat_map(|mapping| mapping.policy.split(',')).map(str::trim);
        let mut policies = Vec::new();
        for name in names.filter(|name| !name.is_empty()) {
            if self.policies.contains_key(name) {
                policies.push(name.to_owned());
            } else {
                remarks.note(format!("policy {name}"), "is attached but does not exist, so it has no effect");
            }
        }
        policies.sort();
        policies.dedup();
        policies
    }
}

impl Account {
    /// 1.0.0-rc.1 has made a user for this service account. It keeps its shares and statements, and gets no policy.
    pub fn is_service_account(&self) -> bool {
        self.source != self.username
    }

    fn named(name: &str) -> Self {
        Self { source: name.to_owned(), username: name.to_owned(), ..Self::default() }
    }
}

fn key_of(
    access_key: &str,
    service: &ServiceAccount,
    renames: &Renames,
    now_unix_ms: u64,
    remarks: &mut Remarks,
) -> Option<KeyPair> {
    let expires_unix_ms = match service.expiration.as_deref() {
        // MinIO's two ways to say never.
        None | Some("1970-01-01T00:00:00Z" | "0001-01-01T00:00:00Z") => None,
        Some(text) => {
            let end = dates::read_iso(text);
            if end.is_none() {
                remarks.leave_out(format!("key {access_key}"), "its expiry is not a time");
            }
            Some(end?)
        }
    };
    let ended = if expires_unix_ms.is_some_and(|end| end <= now_unix_ms) {
        Some("has expired at the source")
    } else {
        (!service.status.is_enabled()).then_some("is disabled at the source")
    };
    let document = match ended {
        Some(_) => ALLOWS_NOTHING.to_owned(),
        None => own_policy(access_key, service, renames, remarks),
    };
    let (access_key, secret_key) = (access_key.to_owned(), service.secret_key.0.clone());
    Some(KeyPair { access_key, secret_key, expires_unix_ms, document, ended })
}

/// Empty only if the export says that the key inherits.
fn own_policy(
    access_key: &str,
    service: &ServiceAccount,
    renames: &Renames,
    remarks: &mut Remarks,
) -> String {
    let what = format!("policy of the key {access_key}");
    if !statements_of(&service.session_policy).is_empty() {
        let statements = translated(renames, &service.session_policy, (&what, true), remarks);
        return document(&statements);
    }
    if service.claims["sa-policy"] == "inherited-policy" {
        return String::new();
    }
    remarks.leave_out(what, "is empty. Releases of MinIO disagree about that, so it allows nothing here");
    ALLOWS_NOTHING.to_owned()
}
