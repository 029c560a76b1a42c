//! Which keys a user gets, and what a later run does to them.
//!
//! The cluster shows no secret. So each run sends it, and the cluster keeps one that was replaced here.

use dfs_client::v1::{IamImportEntry, ImportOrigin, ImportedKind};
use dfs_types::limits::MAX_CREDENTIAL_LIFETIME_MS;

use super::accounts::{Account, KeyPair};
use super::directory::{Directory, Outcome, digest, origin_of};
use super::policies::ALLOWS_NOTHING;
use crate::import::remarks::Remarks;

/// A key's expiry is set as a lifetime, so it differs a little from the source's.
const EXPIRY_SLACK_MS: u64 = 60_000;
/// Whoever had a leaked key can have made others at the source.
pub const CLOSED_TO_NEW_KEYS: &str =
    "is not imported, because the key of its user was revoked or changed here";

pub struct PlannedKey {
    pub pair: KeyPair,
    /// When it expires here; 0: never. None: it is new.
    pub expires_here: Option<u64>,
    origin: ImportOrigin,
    /// It gets the source's policy and expiry.
    gets_terms: bool,
    is_changed_here: bool,
}

/// The digest of a key's policy, and its expiry.
struct Terms(String, u64);

impl Terms {
    fn read(text: &str) -> Self {
        let (policy, expiry) = text.split_once(' ').unwrap_or_default();
        Self(policy.to_owned(), expiry.parse().unwrap_or_default())
    }
}

impl PartialEq for Terms {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0 && self.1.abs_diff(other.1) <= EXPIRY_SLACK_MS
    }
}

/// Takes the keys out of the account. `label` is that of its keys.
pub(super) fn plan(
    account: &mut Account,
    label: &str,
    here: &Directory,
    remarks: &mut Remarks,
) -> Vec<PlannedKey> {
    let (mut keys, mut ended_here) = (Vec::new(), Vec::new());
    for mut pair in std::mem::take(&mut account.keys) {
        let what = format!("key {}", pair.access_key);
        if let Some(why) = here.refusals.get(&pair.document) {
            remarks.leave_out(format!("policy of the {what}"), format!("allows nothing here: {why}"));
            pair.document = ALLOWS_NOTHING.to_owned();
        }
        match (here.keys.get(&pair.access_key), pair.ended) {
            (Some(info), _) if info.label != label => {
                let why = format!(
                    "the user {} has this access key from elsewhere, and keeps its rights",
                    info.user
                );
                remarks.leave_out(what, why);
            }
            (None, _) if here.used_keys.contains(&pair.access_key) => {
                remarks.note(what, "was imported before and has ended here, so it does not come back");
                ended_here.push(pair.access_key);
            }
            (None, Some(ended)) => remarks.note(what, format!("{ended}, and is not imported")),
            _ => keys.push(PlannedKey::new(pair, account, here, remarks)),
        }
    }
    let is_closed = match account.is_root {
        true => !ended_here.is_empty() && keys.iter().all(|key| key.expires_here.is_none()),
        false => {
            ended_here.contains(&account.source)
                || keys.iter().any(|key| key.pair.access_key == account.source && key.is_changed_here)
        }
    };
    for key in keys.extract_if(.., |key| is_closed && key.expires_here.is_none()) {
        remarks.leave_out(format!("key {}", key.pair.access_key), CLOSED_TO_NEW_KEYS);
    }
    keys
}

impl PlannedKey {
    fn new(pair: KeyPair, account: &Account, here: &Directory, remarks: &mut Remarks) -> Self {
        let (name, what) = (pair.access_key.as_str(), format!("key {}", pair.access_key));
        let source = Terms(digest(&pair.document), pair.expires_unix_ms.unwrap_or(0));
        let mut origin = ImportOrigin {
            digest: format!("{} {}", source.0, source.1),
            ..origin_of(ImportedKind::Key, name, name)
        };
        let Some((info, imported)) = here.keys.get(name).zip(here.imported(ImportedKind::Key, name)) else {
            return Self { pair, expires_here: None, origin, gets_terms: false, is_changed_here: false };
        };
        let base = match imported.is_unrecorded && account.is_service_account() {
            // 1.0.0-rc.1 gave it no policy.
            true => Terms(digest(""), source.1),
            false => Terms::read(&imported.origin.digest),
        };
        let present = Terms(digest(&info.document), info.expires_unix_ms);
        let outcome = match pair.ended {
            Some(ended) => {
                remarks.note(what.clone(), format!("{ended}, and loses its rights here"));
                if present == base { Outcome::Follows } else { Outcome::Stays }
            }
            None => Outcome::of(&what, [&present, &base, &source], remarks),
        };
        if outcome.stays() {
            origin = imported.origin.clone();
        }
        if imported.is_replaced {
            remarks.note(what, "got another secret here, and keeps it");
        }
        Self {
            expires_here: Some(info.expires_unix_ms),
            origin,
            gets_terms: outcome == Outcome::Follows
                || (pair.ended.is_some() && info.document != pair.document),
            is_changed_here: outcome.stays() || imported.is_replaced,
            pair,
        }
    }

    /// At least a millisecond, because 0 means that the key never expires.
    pub fn lifetime_ms(&self, now_unix_ms: u64) -> u64 {
        let left_ms = |end: u64| end.saturating_sub(now_unix_ms).clamp(1, MAX_CREDENTIAL_LIFETIME_MS);
        self.pair.expires_unix_ms.map_or(0, left_ms)
    }

    /// For a key that exists.
    pub fn entry(&self, read_position: u64, now_unix_ms: u64) -> IamImportEntry {
        IamImportEntry {
            origin: Some(self.origin.clone()),
            read_position,
            imported_secret_key: self.pair.secret_key.to_string(),
            document: self.gets_terms.then(|| self.pair.document.clone()),
            lifetime_ms: self.lifetime_ms(now_unix_ms),
            read_expires_unix_ms: self.expires_here.unwrap_or_default(),
            ..Default::default()
        }
    }
}
