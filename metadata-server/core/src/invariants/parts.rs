//! Each open multipart upload is listed, and each part has its upload or is queued for removal.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::{BucketId, UploadId};

use super::{Found, all, hold, one};
use crate::kv::KvRead;
use crate::rows::dropping::Dropping;
use crate::rows::parts::{Multiparts, Parts, listed_as};
use crate::rows::uploads::Uploads;
use crate::rules::uploads::NEVER_IDLE;

/// Multipart uploads and their parts know each other, and only they never expire.
pub(super) fn check(kv: &dyn KvRead) -> Found {
    let uploads: BTreeMap<UploadId, v1::UploadRow> = all::<Uploads>(kv)?.into_iter().collect();
    let open = uploads.iter().filter(|(_, row)| row.state() == v1::UploadState::Open);
    let (mut multiparts, mut kept) = (0, 0);
    for (id, row) in open {
        let bucket = BucketId::from_slice(&row.bucket_id).map_err(|error| error.to_string())?;
        if row.multipart {
            multiparts += 1;
            let listed = one::<Multiparts>(kv, &(bucket, listed_as(&row.key, *id)))?;
            hold(listed.is_some(), || format!("multipart upload {id} is not listed"))?;
        }
        if row.part != 0 {
            kept += 1;
            let whole = UploadId::from_slice(&row.part_of).map_err(|error| error.to_string())?;
            let part = one::<Parts>(kv, &(whole, row.part))?;
            let right = part.is_some_and(|part| part.upload_id.as_ref() == id.as_bytes());
            hold(right, || format!("upload {id} is no part of {whole}"))?;
        }
        let stays = row.multipart || row.part != 0;
        hold(stays == (row.active_ms == NEVER_IDLE), || format!("when does upload {id} expire?"))?;
    }
    hold(all::<Multiparts>(kv)?.len() == multiparts, || "a multipart upload is listed that is over".into())?;
    let parts = all::<Parts>(kv)?;
    hold(parts.len() == kept, || "a part has no upload".into())?;
    let dropping = all::<Dropping>(kv)?;
    for ((whole, number), _) in parts {
        let is_open = uploads.get(&whole).is_some_and(|row| row.state() == v1::UploadState::Open);
        let queued = dropping.iter().any(|(_, row)| row.id.as_ref() == whole.as_bytes());
        hold(is_open || queued, || format!("part {number} of {whole} would stay for ever"))?;
    }
    Ok(())
}
