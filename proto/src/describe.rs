//! What the audit log says that a request is about: a path, and the names of other things. Requests are described before
//! anything was checked, so each text is cut.

use std::fmt::Write as _;
use std::net::{Ipv4Addr, Ipv6Addr};

use bytes::Bytes;
use dfs_types::ids::hex;
use dfs_types::limits::{MAX_BUCKET_NAME_BYTES, MAX_KEY_BYTES};

use crate::v1;
use crate::v1::file_selector::By;

const MOST_PATH_BYTES: usize = MAX_BUCKET_NAME_BYTES + MAX_KEY_BYTES + 2;
const MOST_VALUE_BYTES: usize = 255;
const MOST_DETAILS_BYTES: usize = 1024;

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct About {
    /// `/bucket/key`; `/bucket/` for a whole bucket; empty if it is about no file.
    pub path: String,
    /// `name="value"` pairs. Quotes and control characters in a value are escaped.
    pub details: String,
}

impl About {
    pub(crate) fn add(&mut self, name: &str, value: &impl Shown) {
        value.show(name, self);
    }

    fn text(&mut self, name: &str, value: &str) {
        match name {
            _ if value.is_empty() => {}
            "path" | "from" | "file" if self.path.is_empty() => {
                self.path.push_str(cut(value, MOST_PATH_BYTES));
            }
            "bucket" if self.path.is_empty() => {
                self.path = format!("/{}/", cut(value, MOST_BUCKET_BYTES));
            }
            "prefix" => {
                self.path.push_str(cut(value, MOST_PATH_BYTES - self.path.len().min(MOST_PATH_BYTES)))
            }
            _ => self.detail(name, format_args!("{:?}", cut(value, MOST_VALUE_BYTES))),
        }
    }

    fn detail(&mut self, name: &str, value: std::fmt::Arguments<'_>) {
        if self.details.len() < MOST_DETAILS_BYTES {
            let gap = if self.details.is_empty() { "" } else { " " };
            write!(self.details, "{gap}{name}={value}").expect("a text can always be written to");
        }
    }
}

/// A name that is too long is not a bucket's, and is still shown in part.
const MOST_BUCKET_BYTES: usize = MOST_VALUE_BYTES;

fn cut(text: &str, most: usize) -> &str {
    &text[..text.floor_char_boundary(most)]
}

/// A value that can be in a description. What is empty, zero or false is left out.
pub(crate) trait Shown {
    fn show(&self, name: &str, about: &mut About);
}

impl Shown for String {
    fn show(&self, name: &str, about: &mut About) {
        about.text(name, self);
    }
}

impl Shown for Vec<String> {
    fn show(&self, name: &str, about: &mut About) {
        // The details have a bound, so the rest of a long list is not looked at.
        for value in self.iter().take(MAX_LISTED) {
            about.detail(name, format_args!("{:?}", cut(value, MOST_VALUE_BYTES)));
        }
    }
}

const MAX_LISTED: usize = 16;

impl Shown for Bytes {
    fn show(&self, name: &str, about: &mut About) {
        match <[u8; 16]>::try_from(self.as_ref()) {
            _ if self.is_empty() => {}
            Ok(id) => about.detail(name, format_args!("{}", dfs_types::FileId(id))),
            Err(_) => about.detail(name, format_args!("{}", hex(&self[..self.len().min(32)]))),
        }
    }
}

impl Shown for Option<v1::FileSelector> {
    fn show(&self, name: &str, about: &mut About) {
        let Some(selector) = self else { return };
        match &selector.by {
            Some(By::Path(path)) => about.text(name, path),
            Some(By::FileId(id)) => id.show("file_id", about),
            None => {}
        }
        selector.version.show("version", about);
    }
}

impl Shown for Option<v1::Quota> {
    fn show(&self, _: &str, about: &mut About) {
        let Some(limits) = self else { return };
        limits.bytes.show("bytes", about);
        limits.files.show("files", about);
    }
}

impl Shown for Option<v1::ServerCertificate> {
    fn show(&self, _: &str, about: &mut About) {
        let Some(certificate) = self else { return };
        certificate.server.show("server", about);
        certificate.fingerprint.show("fingerprint", about);
    }
}

impl Shown for Option<v1::JoinOffer> {
    fn show(&self, _: &str, about: &mut About) {
        let Some(offer) = self else { return };
        offer.machine.show("machine", about);
        offer.host.show("host", about);
        offer.metadata_port.show("metadata_port", about);
        offer.gateway.show("gateway", about);
        offer.disks.show("disks", about);
    }
}

impl Shown for dfs_types::Actions {
    fn show(&self, name: &str, about: &mut About) {
        about.detail(name, format_args!("{}", self.name()));
    }
}

impl Shown for Option<v1::LinkPolicy> {
    fn show(&self, _: &str, about: &mut About) {
        let policy = self.unwrap_or_default();
        about.detail("makers", format_args!("{}", policy.makers().word()));
        policy.max_lifetime_ms.show("max_lifetime_ms", about);
        policy.needs_password.show("needs_password", about);
    }
}

impl Shown for Option<String> {
    fn show(&self, name: &str, about: &mut About) {
        about.text(name, self.as_deref().unwrap_or_default());
    }
}

impl Shown for Option<v1::NameList> {
    fn show(&self, name: &str, about: &mut About) {
        match self {
            Some(list) if list.names.is_empty() => about.detail(name, format_args!("none")),
            Some(list) => list.names.show(name, about),
            None => {}
        }
    }
}

impl Shown for Vec<v1::IamImportEntry> {
    fn show(&self, _: &str, about: &mut About) {
        about.detail("entries", format_args!("{}", self.len()));
        for entry in self.iter().take(MAX_LISTED) {
            entry.origin.iter().for_each(|origin| origin.name.show("name", about));
            entry.disable.show("disabled", about);
            entry.groups.show("groups", about);
            entry.policies.show("policies", about);
        }
    }
}

impl Shown for v1::Role {
    fn show(&self, name: &str, about: &mut About) {
        let word = match self {
            v1::Role::Unspecified => return,
            v1::Role::Admin => "admin",
            v1::Role::User => "user",
            v1::Role::Readonly => "readonly",
        };
        about.detail(name, format_args!("{word}"));
    }
}

impl Shown for v1::AccessSetting {
    fn show(&self, name: &str, about: &mut About) {
        let word = match self {
            v1::AccessSetting::Unspecified => return,
            v1::AccessSetting::List => "list",
            v1::AccessSetting::Policy | v1::AccessSetting::AnonymousPolicy => "policy",
            v1::AccessSetting::PolicyStatus => "policy_status",
            v1::AccessSetting::PublicAccessBlock => "public_access_block",
            v1::AccessSetting::ObjectOwnership => "object_ownership",
        };
        about.detail(name, format_args!("{word}"));
    }
}

impl Shown for v1::Versioning {
    fn show(&self, name: &str, about: &mut About) {
        if *self != v1::Versioning::Unspecified {
            about.detail(name, format_args!("{}", self.word()));
        }
    }
}

impl Shown for Option<v1::Compression> {
    fn show(&self, name: &str, about: &mut About) {
        if let Some(codec) = self {
            about.detail(name, format_args!("{}", codec.name()));
        }
    }
}

impl Shown for Option<v1::Retention> {
    fn show(&self, name: &str, about: &mut About) {
        let Some(retention) = self else { return };
        about.detail(name, format_args!("{}", retention.mode().word()));
        retention.until_unix_ms.show("until_unix_ms", about);
    }
}

impl Shown for Option<v1::Lock> {
    fn show(&self, _: &str, about: &mut About) {
        let Some(lock) = self else { return };
        lock.retention.show("retention", about);
        lock.legal_hold.show("legal_hold", about);
    }
}

impl Shown for Option<v1::Origin> {
    fn show(&self, _: &str, about: &mut About) {
        let Some(origin) = self else { return };
        origin.version_id.show("origin_version_id", about);
        Some(origin.unix_ms).show("origin_unix_ms", about);
    }
}

impl Shown for Option<v1::ObjectLock> {
    fn show(&self, name: &str, about: &mut About) {
        let Some(rule) = self else { return };
        about.detail(name, format_args!("{}", rule.mode().word()));
        rule.days.show("days", about);
        rule.years.show("years", about);
    }
}

impl Shown for Option<v1::DagProfile> {
    fn show(&self, name: &str, about: &mut About) {
        if let Some(profile) = self {
            about.detail(name, format_args!("{}", profile.word()));
        }
    }
}

impl v1::DagProfile {
    /// The word for people.
    pub fn word(self) -> &'static str {
        match self {
            v1::DagProfile::Unspecified => "no",
            v1::DagProfile::UnixfsV02015 => "unixfs-v0-2015",
            v1::DagProfile::UnixfsV12025 => "unixfs-v1-2025",
            v1::DagProfile::V1Raw256k174 => "v1-raw-256k-174",
        }
    }
}

impl v1::LinkMakers {
    /// From the most to the fewest.
    pub const ALL: [Self; 5] = [Self::Unspecified, Self::Writers, Self::Managers, Self::Owner, Self::Nobody];

    /// The word for people.
    pub fn word(self) -> &'static str {
        match self {
            Self::Unspecified => "readers",
            Self::Writers => "writers",
            Self::Managers => "managers",
            Self::Owner => "owner",
            Self::Nobody => "nobody",
        }
    }
}

impl v1::LockMode {
    /// The word for people.
    pub fn word(self) -> &'static str {
        match self {
            v1::LockMode::Unspecified => "none",
            v1::LockMode::Governance => "governance",
            v1::LockMode::Compliance => "compliance",
        }
    }
}

impl v1::Versioning {
    /// The word for people.
    pub fn word(self) -> &'static str {
        match self {
            v1::Versioning::Unspecified | v1::Versioning::Off => "off",
            v1::Versioning::On => "on",
            v1::Versioning::Suspended => "suspended",
        }
    }
}

macro_rules! plain {
    ($($kind:ty)*) => {
        $(
            impl Shown for $kind {
                fn show(&self, name: &str, about: &mut About) {
                    if *self != <$kind>::default() {
                        about.detail(name, format_args!("{self}"));
                    }
                }
            }

            impl Shown for Option<$kind> {
                fn show(&self, name: &str, about: &mut About) {
                    if let Some(value) = self {
                        about.detail(name, format_args!("{value}"));
                    }
                }
            }
        )*
    };
}
plain!(bool u32 u64);

impl v1::Asked {
    /// The address from which the call came; empty if it is not known.
    pub fn address_text(&self) -> String {
        if let Ok(four) = <[u8; 4]>::try_from(self.address.as_ref()) {
            return Ipv4Addr::from(four).to_string();
        }
        let sixteen = <[u8; 16]>::try_from(self.address.as_ref());
        sixteen.map_or_else(|_| String::new(), |bytes| Ipv6Addr::from(bytes).to_string())
    }
}

impl v1::AuditRecord {
    /// The request id as the caller sent it, and as the logs of the servers have it.
    pub fn request_id_text(&self) -> String {
        match &self.asked {
            Some(asked) if !asked.request_id.is_empty() => asked.request_id.clone(),
            _ => hex(&self.request_id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Describe;

    fn about(request: &impl Describe) -> (String, String) {
        let mut about = About::default();
        request.describe(&mut about);
        (about.path, about.details)
    }

    #[test]
    fn requests_say_what_they_are_about_and_no_secret() {
        let texts = |path: &str, details: &str| (path.to_owned(), details.to_owned());
        let rename =
            v1::RenameRequest { from: "/photos/a b".into(), to: "/photos/c".into(), ..Default::default() };
        assert_eq!(about(&rename), texts("/photos/a b", "to=\"/photos/c\""));
        let list = v1::ListRequest { bucket: "photos".into(), prefix: "2026/".into(), ..Default::default() };
        assert_eq!(about(&list), texts("/photos/2026/", ""));
        let set = v1::SetBucketRequest { name: "photos".into(), keep_ms: Some(0), ..Default::default() };
        assert_eq!(about(&set), texts("/photos/", "keep_ms=0"));
        let versioning = v1::Versioning::On.into();
        let set = v1::SetBucketRequest { name: "photos".into(), versioning, ..Default::default() };
        assert_eq!(about(&set), texts("/photos/", "versioning=on"));
        let publish = Some(v1::DagProfile::UnixfsV02015.into());
        let set = v1::SetBucketRequest { name: "photos".into(), publish, ..Default::default() };
        assert_eq!(about(&set), texts("/photos/", "publish=unixfs-v0-2015"));
        let retention = Some(v1::Retention { mode: 1, until_unix_ms: 7, until_cluster_ms: 0 });
        let lock = v1::SetLockRequest { retention, legal_hold: Some(false), ..Default::default() };
        assert_eq!(about(&lock), texts("", "retention=governance until_unix_ms=7 legal_hold=false"));
        let by_id = v1::FileSelector { by: Some(By::FileId(vec![1; 16].into())), version: Some(7) };
        let stat = v1::StatRequest { file: Some(by_id), ..Default::default() };
        assert_eq!(about(&stat), texts("", "file_id=01010101-0101-0101-0101-010101010101 version=7"));
        let password = v1::SetPasswordRequest {
            user: "ann".into(),
            password: "correct horse".into(),
            current: "battery".into(),
            ..Default::default()
        };
        assert_eq!(about(&password), texts("", "user=\"ann\""));
        let user = v1::CreatePrincipalRequest {
            name: "eve\nrole=admin".into(),
            role: v1::Role::User.into(),
            ..Default::default()
        };
        assert_eq!(about(&user), texts("", "name=\"eve\\nrole=admin\" role=user"));
    }

    #[test]
    fn limits_and_certificates_are_named() {
        let texts = |path: &str, details: &str| (path.to_owned(), details.to_owned());
        let limits = Some(v1::Quota { bytes: Some(0), files: None });
        let quota =
            v1::SetQuotaRequest { bucket: "photos".into(), limits, clear: true, ..Default::default() };
        assert_eq!(about(&quota), texts("/photos/", "bytes=0 clear=true"));
        let stolen = v1::ServerCertificate {
            fingerprint: vec![0xab; 32].into(),
            server: "chunk-server/n1".into(),
            expires_unix_ms: 7,
        };
        let accept =
            v1::AcceptCertificateRequest { fingerprint: stolen.fingerprint.clone(), ..Default::default() };
        let fingerprint = format!("fingerprint={}", "ab".repeat(32));
        assert_eq!(about(&accept), texts("", &fingerprint));
        let revoke = v1::RevokeCertificateRequest { certificate: Some(stolen), ..Default::default() };
        assert_eq!(about(&revoke), texts("", &format!("server=\"chunk-server/n1\" {fingerprint}")));
        let allow = v1::AllowNodeRequest { node_id: "n1".into(), ..Default::default() };
        assert_eq!(about(&allow), texts("", "node_id=\"n1\""));
    }

    #[test]
    fn texts_that_nobody_has_checked_are_cut() {
        let long = "ä".repeat(1 << 20);
        let request = v1::CreateApiKeyRequest {
            user: long.clone(),
            label: long.clone(),
            buckets: vec![long.clone(); 50],
            ..Default::default()
        };
        let (_, details) = about(&request);
        assert!(details.len() < 2 * MOST_DETAILS_BYTES, "{}", details.len());
        let list = v1::ListRequest { bucket: long.clone(), prefix: long.clone(), ..Default::default() };
        assert!(about(&list).0.len() <= MOST_PATH_BYTES + MOST_BUCKET_BYTES);
        let put = v1::PutInlineRequest { path: long, ..Default::default() };
        assert!(about(&put).0.len() <= MOST_PATH_BYTES);
    }
}
