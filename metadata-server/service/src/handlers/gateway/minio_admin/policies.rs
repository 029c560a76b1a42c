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

/// The `Id` that an import has given the policy, which is `imported DIGEST NAME at SERVER`, and the name in it.
fn import_mark(row: &v1::IamPolicyRow) -> Option<(String, String)> {
    let document = parsed(json_of(row));
    let id = document["Id"].as_str()?;
    let (_, label) = id.strip_prefix("imported ")?.split_once(' ')?;
    let (source, _) = label.rsplit_once(" at ")?;
    Some((id.to_owned(), source.to_owned()))
}

fn is_import_of(row: &v1::IamPolicyRow, name: &str) -> bool {
    import_mark(row).is_some_and(|(_, source)| source == name)
}

/// The order of attaching: policies that only deny, then those that do both, then the rest.
fn attach_rank(row: Option<&v1::IamPolicyRow>) -> u8 {
    let Some(content) = row.and_then(|row| row.content.as_ref()) else { return 2 };
    match content.statements.iter().filter(|one| one.denies).count() {
        0 => 2,
        denies if denies < content.statements.len() => 1,
        _ => 0,
    }
}

impl AdminContext<'_> {
    /// An import calls MinIO's `ops` `ops-2` if the name is taken. A script that says `ops` could then mean either.
    fn check_unambiguous(&self, name: &str) -> Outcome<()> {
        if query::iam_policy(&self.view, name)?.is_some_and(|row| is_import_of(&row, name)) {
            return Ok(());
        }
        let prefix = format!("{name}-");
        let mut after = prefix.clone();
        loop {
            let mut page = query::iam_policies(&self.view, Some(after.as_str()), PAGE)?;
            page.retain(|row| row.name.starts_with(&prefix));
            if let Some(row) = page.iter().find(|row| is_import_of(row, name)) {
                return Err(invalid(format!(
                    "an import has stored MinIO's policy {name:?} as {:?}: use that name, or `dfsctl policy`",
                    row.name
                )));
            }
            let Some(last) = page.pop() else { return Ok(()) };
            after = last.name;
        }
    }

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

    /// Replaces the document of a policy that exists. An import's mark stays, so the next import sees a policy that was changed here.
    pub(super) async fn create_policy(&self) -> Outcome<()> {
        let name = self.parameter("name")?;
        if name.contains(',') {
            return Err(invalid(
                "the name of a policy has no comma, because `mc admin` separates names with it",
            ));
        }
        let text =
            std::str::from_utf8(&self.body).map_err(|_| malformed("the policy is not UTF-8".into()))?;
        let mut document = translated(text)?;
        self.check_unambiguous(name)?;
        if let Some((id, _)) = self.own_policy(name)?.as_ref().and_then(import_mark) {
            let mut marked = parsed(document.as_bytes());
            marked["Id"] = Value::String(id);
            document = marked.to_string();
        }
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
        for name in &asked.policies {
            self.check_unambiguous(name)?;
        }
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
        // Each is a call of its own, and any can fail. So Denies come first and go last.
        let mut ordered = Vec::new();
        for name in &names {
            ordered.push((attach_rank(query::iam_policy(&self.view, name)?.as_ref()), name.clone()));
        }
        ordered.sort();
        if !attached {
            ordered.reverse();
        }
        for (_, name) in ordered {
            let with = holder.name.clone();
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
        if self.operations.parts.users.providers.maps_to(&group.name) {
            return Err(invalid(format!(
                "single sign-on adds members to the group {}: use `dfsctl policy`",
                group.name
            )));
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn row(json: &str, denies: &[bool]) -> v1::IamPolicyRow {
        let statements =
            denies.iter().map(|&denies| v1::PolicyStatement { denies, ..Default::default() }).collect();
        let content = v1::IamDocument { json: json.to_owned().into(), statements };
        v1::IamPolicyRow { content: Some(content), ..Default::default() }
    }

    #[test]
    fn denies_are_attached_first() {
        let rank = |denies: &[bool]| attach_rank(Some(&row("{}", denies)));
        assert!(rank(&[true]) < rank(&[false, true]));
        assert!(rank(&[false, true]) < rank(&[false]));
        assert_eq!(attach_rank(None), rank(&[false]));
    }

    #[test]
    fn the_mark_of_an_import_names_its_source() {
        let imported = row(r#"{"Id": "imported 0123456789abcdef ops at http://minio:9000"}"#, &[]);
        assert!(is_import_of(&imported, "ops"));
        assert!(!is_import_of(&imported, "ops-2"));
        assert!(!is_import_of(&row(r#"{"Id": "ops"}"#, &[]), "ops"));
        assert!(!is_import_of(&row("{}", &[]), "ops"));
    }
}
