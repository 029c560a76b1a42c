//! Imports of another server's users, groups, S3 keys and policies. `ops/import_iam.rs` of metadata-core has the rules.

use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{self, ImportedKind};
use dfs_types::{DfsError, ErrorCode};
use metadata_core::apply::{RELEASE_0_13, require_level};
use metadata_core::kv::KvRead;
use metadata_core::query;
use zeroize::Zeroizing;

use super::iam_document;
use super::iam_policies::reach;
use super::principals::{group_ids, named};
use super::s3_keys::{check_pair, credential_id};
use crate::pipeline::session::Session;

const ORIGINS_PER_PAGE: usize = 200;
const MAX_ENTRIES: usize = 1000;

fn check_count(count: usize) -> Result<(), DfsError> {
    if count > MAX_ENTRIES {
        let message = format!("too many entries in one request (limit {MAX_ENTRIES}): send several");
        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
    }
    Ok(())
}

fn rights_change(
    kv: &dyn KvRead,
    name: &str,
    entry: v1::IamImportEntry,
) -> Result<v1::ImportedChange, DfsError> {
    let entry_id = named(kv, name)?.principal_id;
    let unchanged = v1::SetRights { principal_id: entry_id.clone(), ..Default::default() };
    let rights = v1::SetRights {
        disabled: entry.disable.then_some(true),
        managed: entry.managed,
        aws_username: entry.aws_username,
        groups: group_ids(kv, entry.groups.as_ref())?,
        policies: entry.policies,
        ..unchanged.clone()
    };
    Ok(v1::ImportedChange { entry_id, rights: (rights != unchanged).then_some(rights), ..Default::default() })
}

fn policy_change(
    kv: &dyn KvRead,
    name: &str,
    entry: v1::IamImportEntry,
) -> Result<v1::ImportedChange, DfsError> {
    let Some(document) = &entry.document else { return Ok(v1::ImportedChange::default()) };
    let policy = v1::PutIamPolicy {
        name: name.to_owned(),
        content: Some(iam_document::read(document)?.content),
        owner: match entry.owner.as_str() {
            "" => Default::default(),
            owner => named(kv, owner)?.principal_id,
        },
        reach: entry.only.as_ref().map(|only| reach(kv, &only.buckets)).transpose()?,
        all_buckets: entry.all_buckets,
    };
    Ok(v1::ImportedChange { policy: Some(policy), ..Default::default() })
}

impl Session {
    pub(crate) async fn list_import_origins(
        &self,
        request: v1::ListImportOriginsRequest,
    ) -> Result<v1::ListImportOriginsResponse, DfsError> {
        let after = <[u8; 32]>::try_from(&request.cursor[..]).ok();
        if after.is_none() && !request.cursor.is_empty() {
            return Err(DfsError::new(ErrorCode::InvalidArgument, "the cursor is not from an earlier page"));
        }
        let view = self.view().await?;
        let page = query::import_origins(&view, &request.import_source, after, ORIGINS_PER_PAGE)?;
        let last = page.last().filter(|_| page.len() == ORIGINS_PER_PAGE);
        Ok(v1::ListImportOriginsResponse {
            next_cursor: last.map(|(cursor, _)| cursor.to_vec()).unwrap_or_default().into(),
            import_origins: page.into_iter().map(|(_, info)| info).collect(),
            position: view.position().0,
        })
    }

    pub(crate) async fn check_iam_import(
        &self,
        request: v1::CheckIamImportRequest,
    ) -> Result<v1::CheckIamImportResponse, DfsError> {
        check_count(request.access_keys.len().max(request.documents.len()))?;
        let view = self.view().await?;
        self.scan(move |_| {
            let is_used = |access_key: &String| {
                credential_id(access_key).map_or(Ok(false), |id| query::was_imported(&view, id))
            };
            let refusal = |document: &String| iam_document::read(document).err().map(|error| error.message);
            Ok(v1::CheckIamImportResponse {
                used: request.access_keys.iter().map(is_used).collect::<Result<_, DfsError>>()?,
                refusals: request.documents.iter().map(|one| refusal(one).unwrap_or_default()).collect(),
                position: view.position().0,
            })
        })
        .await
    }

    pub(crate) async fn import_iam(
        &self,
        request: v1::ImportIamRequest,
    ) -> Result<v1::ImportIamResponse, DfsError> {
        check_count(request.import_entries.len())?;
        let view = self.view().await?;
        require_level(&view, RELEASE_0_13)?;
        // A repeated request meets its own changes.
        let is_repeated = self.answered(&request.mutation)?.is_some();
        let (source, mut changes, mut skipped_keys) = (request.import_source, Vec::new(), Vec::new());
        for mut entry in request.import_entries {
            let (origin, read_position) = (entry.origin.take().unwrap_or_default(), entry.read_position);
            let change = match origin.kind() {
                ImportedKind::Key => self.key_change(&view, (&source, &origin), entry, is_repeated)?,
                ImportedKind::Policy => Some(policy_change(&view, &origin.name, entry)?),
                _ => Some(rights_change(&view, &origin.name, entry)?),
            };
            match change {
                Some(change) => {
                    changes.push(v1::ImportedChange { origin: Some(origin), read_position, ..change })
                }
                None => skipped_keys.push(origin.name),
            }
        }
        drop(view);
        let result =
            self.propose(&request.mutation, Kind::ImportIam(v1::ImportIam { source, changes })).await?;
        Ok(v1::ImportIamResponse { skipped_keys, position: result.position })
    }

    /// None: the key has another secret, and no origin tells which side has changed it.
    fn key_change(
        &self,
        kv: &dyn KvRead,
        (source, origin): (&str, &v1::ImportOrigin),
        entry: v1::IamImportEntry,
        is_repeated: bool,
    ) -> Result<Option<v1::ImportedChange>, DfsError> {
        let secret_key = Zeroizing::new(entry.imported_secret_key);
        let id = check_pair(&origin.name, &secret_key)?;
        let is_as_read = |row: &v1::CredentialRow| {
            is_repeated || entry.document.is_none() || row.expires_unix_ms == entry.read_expires_unix_ms
        };
        let row = query::credential(kv, id)?.filter(is_as_read);
        let row = row.ok_or_else(|| query::changed_since_plan(&origin.name))?;
        let mut key = v1::ReplaceS3Key {
            credential_id: row.credential_id.clone(),
            principal_id: row.principal_id.clone(),
            lifetime_ms: entry.lifetime_ms,
            iam_policy: match entry.document.as_deref() {
                None | Some("") => None,
                Some(document) => Some(iam_document::read(document)?.content),
            },
            ..Default::default()
        };
        let recorded = query::import_origin(kv, source, origin)?;
        if !recorded.as_ref().is_some_and(|recorded| recorded.replaced) {
            self.add_new_secret(&mut key, Some(&row), (origin.name.as_str(), secret_key.as_str()))?;
        }
        if recorded.is_none() && key.imported.is_some() {
            return Ok(None);
        }
        Ok(Some(v1::ImportedChange {
            entry_id: row.credential_id.clone(),
            read_mark: query::secret_mark(&row),
            only_secret: entry.document.is_none(),
            key: Some(key),
            ..Default::default()
        }))
    }
}
