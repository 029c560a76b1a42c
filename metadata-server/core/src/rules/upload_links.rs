//! Files that come through an upload link. The command that makes the version also counts it and chooses its name. So
//! concurrent visitors neither pass the link's limits nor replace a file.
//!
//! No response to a visitor depends on what is stored. A taken name is replaced silently, and each upload has a realm of its
//! own, because a chunk that need not be sent would tell that the maker has the same content.

use dfs_proto::v1;
use dfs_types::ids::hex;
use dfs_types::path::{MAX_FILE_NAME_BYTES, check_file_name};
use dfs_types::{CredentialId, ErrorCode, FileId};

use super::shares;
use super::versions::{self, Target};
use crate::authz::{self, AccessRequest, S3Action};
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::heads::Heads;
use crate::rows::links::Links;
use crate::rows::{self, RowError, Tail};

/// A taken name gets a number up to this one, and then random digits.
const MAX_NUMBER: u32 = 20;
const MAX_EXTENSION_BYTES: usize = 16;

/// Refuses an upload that its commit would refuse, before content is sent. Callers without an upload link pass.
pub(crate) fn check_begin(ctx: &Ctx<'_>, c: &v1::BeginUpload) -> Result<(), Fault> {
    let Some((_, link)) = of_caller(ctx)? else { return Ok(()) };
    let is_plain = !c.multipart && c.part_of.is_empty() && !c.own_policy && c.realm() == v1::RealmKind::None;
    admit(&link, &c.key, c.size.unwrap_or(c.expected_size), is_plain).map(drop)
}

/// The same for an open upload that has grown, or whose room another one has taken. Open uploads reserve nothing here: one whose
/// gateway has crashed would block the link until it expires.
pub(crate) fn check_page(ctx: &Ctx<'_>, upload: &v1::UploadRow) -> Result<(), Fault> {
    let Some((_, link)) = of_caller(ctx)? else { return Ok(()) };
    admit(&link, &upload.key, upload.bytes, true).map(drop)
}

/// [`versions::install_with_origin`] for new content, whose writer may have an upload link.
pub(crate) fn install(
    ctx: &mut Ctx<'_>,
    target: &Target<'_>,
    row: &v1::VersionRow,
    origin: Option<v1::Origin>,
) -> Result<FileId, Fault> {
    let Some((id, link)) = of_caller(ctx)? else {
        return versions::install_with_origin(ctx, target, row, origin);
    };
    let has_attributes = row.lock.is_some() || row.access_list.is_some() || !row.sealed_tags.is_empty();
    let is_plain =
        !has_attributes && origin.is_none() && target.if_version.is_none() && target.edit.is_none();
    let (name, uploads) = admit(&link, target.key, row.size, is_plain)?;
    let key = free_key(ctx, target, &link.key, name)?;
    ctx.put::<Links>(&id, &v1::LinkRow { upload: Some(uploads), used_unix_ms: ctx.unix_ms, ..link });
    let row = v1::VersionRow { by_link: shares::are_bound(ctx)?, ..row.clone() };
    versions::install(ctx, &Target { key: &key, ..*target }, &row)
}

/// Other links are good for no command that writes.
fn of_caller(ctx: &Ctx<'_>) -> Result<Option<(CredentialId, v1::LinkRow)>, RowError> {
    match ctx.credential().filter(|_| ctx.has_link()) {
        Some(id) => Ok(Some((id, ctx.must_get::<Links>(&id)?))),
        None => Ok(None),
    }
}

/// The name of the file, and the link's counts with it.
fn admit<'k>(
    link: &v1::LinkRow,
    key: &'k str,
    bytes: u64,
    is_plain: bool,
) -> Result<(&'k str, v1::LinkUploads), Fault> {
    if !is_plain {
        return refuse(
            ErrorCode::PermissionDenied,
            "an upload link takes a name and content, and nothing else",
        );
    }
    let name = key.strip_prefix(&link.key).unwrap_or_default();
    check_file_name(name)?;
    let had = link.upload.unwrap_or_default();
    if had.files >= had.max_files || bytes > had.max_bytes.saturating_sub(had.bytes) {
        return refuse(ErrorCode::LimitExceeded, "the upload link has no room for this file");
    }
    Ok((name, v1::LinkUploads { bytes: had.bytes + bytes, files: had.files + 1, ..had }))
}

fn free_key(ctx: &Ctx<'_>, target: &Target<'_>, folder: &str, name: &str) -> Result<String, Fault> {
    let may_write = |key: &str| {
        let file = authz::Target { goes_on: true, ..authz::Target::file(target.bucket, key) };
        ctx.authorize(AccessRequest::Target(file, S3Action::PutObject)).map(|decision| decision.is_allowed())
    };
    let key_with = |mark: &str| format!("{folder}{}", marked(name, mark));
    let last = key_with(&hex(&target.file_id.0[12..]));
    // Asked also if the name is free. Otherwise a policy that allows only certain names would tell which are taken.
    if !may_write(&last)? {
        return refuse(ErrorCode::PermissionDenied, "the bucket's policy allows no other name for this file");
    }
    let numbered = (2..=MAX_NUMBER).map(|number| key_with(&number.to_string()));
    for key in std::iter::once(target.key.to_owned()).chain(numbered).chain([last]) {
        // A deleted file keeps its name, so that it can be restored, and no file system has a file and a folder of one name.
        let is_taken = versions::head(ctx, target.bucket_id, &key)?.is_some()
            || rows::first::<Heads>(ctx.kv(), &(target.bucket_id, Tail(format!("{key}/"))))?.is_some();
        if !is_taken && may_write(&key)? {
            return Ok(key);
        }
    }
    refuse(ErrorCode::AlreadyExists, "the file could not be stored: send it again")
}

/// `report (MARK).pdf`, within the length of a file name.
fn marked(name: &str, mark: &str) -> String {
    let dot = name.rfind('.').filter(|dot| name.len() - dot <= MAX_EXTENSION_BYTES);
    let (stem, extension) = name.split_at(dot.unwrap_or(name.len()));
    let end = format!(" ({mark}){extension}");
    format!("{}{end}", &stem[..stem.floor_char_boundary(MAX_FILE_NAME_BYTES - end.len())])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marked_name_keeps_its_extension_and_stays_a_file_name() {
        assert_eq!(marked("report.pdf", "2"), "report (2).pdf");
        assert_eq!(marked("notes", "2"), "notes (2)");
        assert_eq!(marked("1. a name without an extension", "2"), "1. a name without an extension (2)");
        let long = marked(&format!("{}.pdf", "\u{e4}".repeat(125)), "10");
        assert!(long.ends_with("\u{e4} (10).pdf") && check_file_name(&long).is_ok(), "{long}");
    }
}
