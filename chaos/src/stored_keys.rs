//! The keys of a stopped cluster. Reads all wrapped keys in the state of a metadata server, and unwraps them with the
//! cluster's master key.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use dfs_types::{BucketId, FileId, Incarnation, OsEntropy, RealmId, Secret, UploadId};
use metadata_core::kv::KvRead;
use metadata_core::query;
use metadata_core::rows::buckets::Buckets;
use metadata_core::rows::nodes::Nodes;
use metadata_core::rows::principals::Principals;
use metadata_core::rows::uploads::Uploads;
use metadata_core::rows::versions::Versions;
use metadata_core::rows::{self, Pair, Row};
use metadata_server_service::keyring::Keyring;

use crate::stopped_state::open_state;

/// The name here for the secret of an upload that shares no content with others.
pub const OWN_REALM: &str = "the secret of an upload's own realm";
const MOST_ROWS: usize = 10_000;

/// A key as it is stored, and its raw bytes, which no file may contain.
pub struct StoredKey {
    pub what: String,
    pub wrapped: Vec<u8>,
    pub raw: Vec<u8>,
}

fn all<R: Row>(kv: &dyn KvRead) -> Result<Vec<Pair<R>>> {
    let found = rows::scan::<R>(kv, &(), None, MOST_ROWS)?;
    ensure!(found.len() < MOST_ROWS, "more rows than this looks at");
    Ok(found)
}

/// All keys that a master key wraps in the state of a stopped metadata server. They stay wrapped.
pub fn wrapped_keys(data_dir: &Path) -> Result<Vec<query::OldKey>> {
    let db = open_state(data_dir)?;
    let (mut keys, mut place, mut after) = (Vec::new(), 0, Vec::new());
    loop {
        // Every generation is older than this one.
        let found = query::old_keys(&db, place, &after, u32::MAX, MOST_ROWS)?;
        keys.extend(found.keys);
        if found.done {
            return Ok(keys);
        }
        (place, after) = (found.place, found.after);
    }
}

/// All keys in the state of a stopped metadata server.
pub fn stored_keys(data_dir: &Path, master_key_file: &Path) -> Result<Vec<StoredKey>> {
    let keyring = Keyring::load(master_key_file, Arc::new(OsEntropy))?;
    let db = open_state(data_dir)?;
    let mut keys = Vec::new();
    let mut add = |what: String, wrapped: &[u8], raw: Secret<32>| {
        keys.push(StoredKey { what, wrapped: wrapped.to_vec(), raw: raw.expose().to_vec() });
    };

    let cluster = query::cluster(&db)?.context("the state has a cluster")?;
    let shared = RealmId::from_slice(&cluster.shared_realm_id)?;
    let wrapped = &cluster.wrapped_shared_realm_secret;
    add("the shared realm's secret".into(), wrapped, keyring.realm_secret(&shared, wrapped)?);
    for (id, row) in all::<Principals>(&db)? {
        let realm = RealmId::from_slice(&row.realm_id)?;
        let raw = keyring.realm_secret(&realm, &row.wrapped_realm_secret)?;
        add(format!("the realm secret of {id}"), &row.wrapped_realm_secret, raw);
    }
    for (name, row) in all::<Nodes>(&db)? {
        let incarnation = Incarnation::from_slice(&row.incarnation)?;
        let raw = keyring.node_secret(&incarnation, &row.wrapped_secret)?;
        add(format!("the secret of {name:?}"), &row.wrapped_secret, raw);
    }
    for (id, row) in all::<Buckets>(&db)? {
        let kek = keyring.bucket_kek(&id, row.kek_generation, &row.wrapped_kek)?;
        add(format!("the key of bucket {}", row.name), &row.wrapped_kek, kek.secret);
    }
    // A delete marker has no content, and so no key.
    for ((file, _), row) in all::<Versions>(&db)?.into_iter().filter(|(_, row)| !row.marker) {
        let bound = chunk_format::keys::VersionBinding {
            bucket: BucketId::from_slice(&row.seal_bucket)?,
            file: FileId::from_slice(&row.seal_file)?,
            upload: UploadId::from_slice(&row.seal_upload)?,
        };
        let bucket = query::system::bucket_by_id(&db, bound.bucket)?.context("the bucket of a version")?;
        let kek = keyring.bucket_kek(&bound.bucket, bucket.kek_generation, &bucket.wrapped_kek)?;
        let raw = keyring.version_key(&kek, &bound, &row.wrapped_version_key)?;
        add(format!("the key of a version of {file}"), &row.wrapped_version_key, raw);
    }
    for (id, row) in all::<Uploads>(&db)? {
        if row.wrapped_version_key.is_empty() {
            continue;
        }
        let bound = chunk_format::keys::VersionBinding {
            bucket: BucketId::from_slice(&row.bucket_id)?,
            file: FileId::from_slice(&row.file_id)?,
            upload: id,
        };
        let bucket = query::system::bucket_by_id(&db, bound.bucket)?.context("the bucket of an upload")?;
        let kek = keyring.bucket_kek(&bound.bucket, bucket.kek_generation, &bucket.wrapped_kek)?;
        let raw = keyring.version_key(&kek, &bound, &row.wrapped_version_key)?;
        add(format!("the key of upload {id}"), &row.wrapped_version_key, raw);
        if !row.wrapped_realm_secret.is_empty() {
            let raw = keyring.upload_secret(&id, &row.wrapped_realm_secret)?;
            add(format!("{OWN_REALM} of upload {id}"), &row.wrapped_realm_secret, raw);
        }
    }
    Ok(keys)
}
