//! `mc admin policy`. Documents are translated as an import translates them. The policies belong to `admin`, so their Allows reach
//! the buckets of the root key. One of MinIO's built-in policies is stored when it is first attached.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::MAX_ATTACHED_POLICIES;
use metadata_core::query;
use s3_protocol::dates;
use s3_protocol::minio_policy::{INEXACT, builtin, translate};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::outcome::{Failure, Outcome, invalid, too_long};
use super::{AdminContext, MAX_RESPONSE_BYTES};

const BUILTIN_NAMES: [&str; 5] = ["consoleAdmin", "diagnostics", "readonly", "readwrite", "writeonly"];
const PAGE: usize = 100;

#[derive(Deserialize, Default)]
#[serde(default)]
struct Association {
    policies: BTreeSet<String>,
    user: String,
    group: String,
}

/// `mc` shows no warnings, so a document is refused if a statement would be dropped or widened. Other notes go to the log.
pub(super) fn translated(document: &str) -> Outcome<String> {
    let translation = translate(document, &|_| None).map_err(malformed)?;
    if let Some(note) = translation.notes.iter().find(|note| note.contains(INEXACT)) {
        return Err(malformed(format!("the policy is refused: {note}")));
    }
    if !translation.notes.is_empty() {
        tracing::warn!(notes = ?translation.notes, "a policy from mc admin gives other rights than at MinIO");
    }
    Ok(translation.document)
}

fn malformed(why: String) -> Failure {
    Failure::minio(400, "XMinioMalformedIAMPolicy", why)
}

fn builtin_document(name: &str) -> Outcome<String> {
    let missing =
        || Failure::minio(404, "XMinioAdminNoSuchPolicy", format!("the policy {name:?} does not exist"));
    Ok(translate(builtin(name).ok_or_else(missing)?, &|_| None).map_err(malformed)?.document)
}

fn json_of(row: &v1::IamPolicyRow) -> &[u8] {
    row.content.as_ref().map(|content| &content.json[..]).unwrap_or_default()
}

fn parsed(json: &[u8]) -> Value {
    serde_json::from_slice(json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json)).unwrap_or_default()
}

impl AdminContext<'_> {
    /// The stored policy. Another user's is refused, because it opens that user's buckets and not those that the script has made.
    fn own_policy(&self, name: &str) -> Outcome<Option<v1::IamPolicyRow>> {
        match query::iam_policy(&self.view, name)? {
            Some(row) if row.owner != self.signed.root.row().principal_id => Err(invalid(format!(
                "the policy {name:?} belongs to another user than admin: choose another name, or use `dfsctl policy`"
            ))),
            found => Ok(found),
        }
    }

    async fn put_policy(&self, name: &str, document: String) -> Outcome<()> {
        let name = name.to_owned();
        self.change(|mutation| v1::PutIamPolicyRequest { mutation, name, document, ..Default::default() })
            .await?;
        Ok(())
    }

    /// Replaces the document of a policy that exists.
    pub(super) async fn create_policy(&self) -> Outcome<()> {
        let name = self.parameter("name")?;
        if name.contains(',') {
            return Err(invalid(
                "the name of a policy has no comma, because `mc admin` separates names with it",
            ));
        }
        let text =
            std::str::from_utf8(&self.body).map_err(|_| malformed("the policy is not UTF-8".into()))?;
        let document = translated(text)?;
        self.own_policy(name)?;
        self.put_policy(name, document).await
    }

    pub(super) fn policy_info(&self) -> Outcome<Value> {
        let name = self.parameter("name")?;
        let mut info = match query::iam_policy(&self.view, name)? {
            Some(row) => json!({
                "PolicyName": name,
                "Policy": parsed(json_of(&row)),
                "CreateDate": dates::iso(row.created_unix_ms),
                "UpdateDate": dates::iso(row.changed_unix_ms),
            }),
            None => json!({ "PolicyName": name, "Policy": parsed(builtin_document(name)?.as_bytes()) }),
        };
        // Older clients ask for the bare document.
        Ok(if self.signed.request.parameter("v").is_some() { info } else { info["Policy"].take() })
    }

    pub(super) fn list_policies(&self) -> Outcome<Value> {
        let mut all = Map::new();
        for name in BUILTIN_NAMES.into_iter().filter(|name| builtin(name).is_some()) {
            all.insert(name.to_owned(), parsed(builtin_document(name)?.as_bytes()));
        }
        let (mut after, mut bytes) = (None, 0);
        while bytes <= MAX_RESPONSE_BYTES {
            let page = query::iam_policies(&self.view, after.as_deref(), PAGE)?;
            let Some(last) = page.last() else { return Ok(all.into()) };
            after = Some(last.name.clone());
            for row in &page {
                bytes += row.name.len() + json_of(row).len();
                all.insert(row.name.clone(), parsed(json_of(row)));
            }
        }
        Err(too_long())
    }

    /// Checks all policies before it changes the first. If nothing is to do, `mc` takes MinIO's error for a success.
    pub(super) async fn attach_policies(&self, attached: bool) -> Outcome<Value> {
        let asked: Association = self.open().await?;
        let holder = match (asked.user.as_str(), asked.group.as_str()) {
            _ if asked.policies.is_empty() => return Err(invalid("name at least one policy")),
            (user, "") if !user.is_empty() => self.user(user)?,
            ("", group) if !group.is_empty() => self.own_group(group)?,
            _ => return Err(invalid("name either a user or a group")),
        };
        let is_attached = |name: &String| holder.attachments.iter().any(|known| known.name == *name);
        let names: Vec<String> =
            asked.policies.into_iter().filter(|name| is_attached(name) != attached).collect();
        if names.is_empty() {
            let why = "the policy change is already in effect";
            return Err(Failure::minio(400, "XMinioAdminPolicyChangeAlreadyApplied", why));
        }
        if attached {
            if holder.attachments.len() + names.len() > MAX_ATTACHED_POLICIES {
                let why = format!(
                    "a user or group has at most {MAX_ATTACHED_POLICIES} policies: detach some first"
                );
                return Err(invalid(why));
            }
            self.store_builtins(&names).await?;
        }
        for name in &names {
            let (name, with) = (name.clone(), holder.name.clone());
            self.change(|mutation| v1::AttachIamPolicyRequest { mutation, name, with, attached }).await?;
        }
        let field = if attached { "policiesAttached" } else { "policiesDetached" };
        Ok(json!({ field: names, "updatedAt": dates::iso(self.operations.unix_millis()) }))
    }

    async fn store_builtins(&self, names: &[String]) -> Outcome<()> {
        let mut missing = Vec::new();
        for name in names {
            if self.own_policy(name)?.is_none() {
                missing.push((name, builtin_document(name)?));
            }
        }
        for (name, document) in missing {
            self.put_policy(name, document).await?;
        }
        Ok(())
    }

    /// As for an import, a group with other members is not MinIO's, whatever its name.
    fn own_group(&self, name: &str) -> Outcome<v1::PrincipalRow> {
        let group = self.group(name)?;
        for member in self.users_where(|user| user.groups.contains(&group.principal_id))? {
            if !self.is_minio_user(&member)? {
                return Err(invalid(format!(
                    "the group {} has the member {}, whom neither `mc admin` nor an import has made: use `dfsctl policy`",
                    group.name, member.name
                )));
            }
        }
        Ok(group)
    }
}
