//! Who may call: the root key, with a signature that covers the body. A gateway, or anybody who reads plain HTTP, could send a
//! signed request again and so undo a later command. So a signature changes something only once.

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::AdmitRefusal;
use dfs_proto::v1::command::Kind;
use dfs_types::ids::hex;
use dfs_types::{CredentialId, ErrorCode, PrincipalId};
use metadata_core::authz::Viewer;
use metadata_core::kv::KvRead;
use s3_protocol::minio_admin::{AdminCommand, MAX_BODY_BYTES};
use s3_protocol::{S3Request, dates, sigv4};
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::outcome::{Failure, Outcome};
use crate::handlers::gateway::decide::secret_of;
use crate::pipeline::Operations;

/// A used signature is remembered for `REQUEST_WINDOW` log entries. A busy cluster can write that many in the 15 minutes that
/// S3 allows, but not in this time before and after the date of a signature.
const MAX_CHANGE_AGE_MS: u64 = 2 * 60_000;

pub(super) struct SignedCommand {
    pub command: AdminCommand,
    pub request: S3Request,
    pub root: Viewer,
    pub access_key: String,
    pub secret: Zeroizing<String>,
}

/// `key` is the row that the signature names.
pub(super) fn verify(
    operations: &Operations,
    kv: &dyn KvRead,
    key: Option<v1::CredentialRow>,
    request: &v1::MinioAdminRequest,
) -> Outcome<SignedCommand> {
    let shown = request.signature.as_ref().ok_or(AdmitRefusal::Malformed)?;
    let key = key.ok_or(AdmitRefusal::UnknownKey)?;
    let (command, read) = read(shown, &request.body, operations.unix_millis())?;
    let secret = secret_of(&operations.parts.keyring, &key, &shown.access_key)?;
    if !sigv4::is_signed(shown, &secret) {
        return Err(AdmitRefusal::WrongSignature.into());
    }
    // Temporary credentials of the root key have its row too.
    if !key.imported.as_ref().is_some_and(|pair| pair.root && pair.access_key == shown.access_key) {
        return Err(denied("only the root key may use `mc admin`: other administrators use dfsctl"));
    }
    let (user, id) =
        (PrincipalId::from_slice(&key.principal_id)?, CredentialId::from_slice(&key.credential_id)?);
    let root = match Viewer::load(kv, user, id) {
        Ok(root) if root.is_admin() => root,
        Err(error) if !matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::Unauthenticated) => {
            return Err(error.into());
        }
        _ => return Err(denied("the user of the root key is disabled, or no administrator")),
    };
    Ok(SignedCommand { command, request: read, root, access_key: shown.access_key.clone(), secret })
}

/// Whether the text asks for a read. It proves nothing about the caller.
pub(super) fn asks_to_read(shown: &v1::SignatureV4) -> bool {
    let command = sigv4::read(shown, "").and_then(|(_, request)| command_of(&request));
    command.is_some_and(|command| command.is_read())
}

fn command_of(request: &S3Request) -> Option<AdminCommand> {
    AdminCommand::of(&request.method, &format!("/{}/{}", request.bucket, request.key))
}

/// What the signed text asks for, if it is recent and covers this body.
fn read(shown: &v1::SignatureV4, body: &[u8], now_ms: u64) -> Outcome<(AdminCommand, S3Request)> {
    let (validity, request) = sigv4::read(shown, "").ok_or(AdmitRefusal::Malformed)?;
    let command = command_of(&request).ok_or(AdmitRefusal::Malformed)?;
    let last_line = format!("\n{}", hex(digest(&SHA256, body).as_ref()));
    let covers_body = body.len() <= MAX_BODY_BYTES && shown.request.ends_with(last_line.as_bytes());
    if !covers_body || request.parameter("X-Amz-Expires").is_some() {
        return Err(denied(
            "a request to the admin API must sign the hash of its body, and not be presigned",
        ));
    }
    validity.check(now_ms)?;
    let signed_ms = dates::read_basic(&shown.time).ok_or(AdmitRefusal::Malformed)?;
    if !command.is_read() && now_ms.abs_diff(signed_ms) > MAX_CHANGE_AGE_MS {
        let why =
            "a change must be dated within 2 minutes of the server's time: check the clock of this machine";
        return Err(Failure::minio(403, "RequestTimeTooSkewed", why));
    }
    Ok((command, request))
}

fn denied(why: &str) -> Failure {
    Failure::minio(403, "AccessDenied", why)
}

/// Stores the signature as a request id, before the command runs and whatever comes of it. Otherwise a request that failed, or
/// had nothing to do, could take effect later. The log needs some command for that, and `ForgetResults` is harmless at any time.
pub(super) async fn spend(
    operations: &Operations,
    shown: &v1::SignatureV4,
    deadline: Instant,
) -> Outcome<()> {
    let id = blake3::derive_key("dfs request id of an admin signature v1", &shown.signature);
    let command = v1::Command {
        principal_id: PrincipalId::default().to_vec().into(),
        request_id: Bytes::copy_from_slice(&id[..16]),
        seen_position: operations.position().0,
        unix_ms: operations.unix_millis(),
        kind: Some(Kind::ForgetResults(v1::ForgetResults { count: 1 })),
        ..Default::default()
    };
    if operations.parts.consensus.propose(command, deadline).await?.replayed {
        // An honest client gets here with the same command in the same second. With this code it signs again.
        return Err(Failure::minio(
            429,
            "SlowDown",
            "this signature was used already: sign the request again",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-01-02T03:04:05Z
    const SIGNED_MS: u64 = 1_767_323_045_000;

    fn shown(line: &str, hash: &str) -> v1::SignatureV4 {
        v1::SignatureV4 {
            time: "20260102T030405Z".into(),
            scope: "20260102//s3/aws4_request".into(),
            request: format!("{line}\nhost:here\n\nhost\n{hash}").into(),
            ..Default::default()
        }
    }

    fn is_read(line: &str, hash: &str, body: &[u8], age_ms: u64) -> bool {
        read(&shown(line, hash), body, SIGNED_MS + age_ms).is_ok()
    }

    #[test]
    fn a_change_is_not_dated_far_ahead() {
        let hash = hex(digest(&SHA256, b"").as_ref());
        let put = shown("PUT\n/minio/admin/v3/add-canned-policy\nname=a", &hash);
        let get = shown("GET\n/minio/admin/v3/list-users\n", &hash);
        assert!(asks_to_read(&get) && !asks_to_read(&put));
        assert!(read(&put, b"", SIGNED_MS - MAX_CHANGE_AGE_MS).is_ok());
        assert!(read(&put, b"", SIGNED_MS - MAX_CHANGE_AGE_MS - 1).is_err());
        assert!(read(&get, b"", SIGNED_MS - MAX_CHANGE_AGE_MS - 1).is_ok());
    }

    #[test]
    fn a_change_must_be_recent_and_sign_its_body() {
        let (put, hash) =
            ("PUT\n/minio/admin/v3/add-canned-policy\nname=a", hex(digest(&SHA256, b"{}").as_ref()));
        assert!(is_read(put, &hash, b"{}", MAX_CHANGE_AGE_MS));
        assert!(!is_read(put, &hash, b"{}", MAX_CHANGE_AGE_MS + 1));
        assert!(is_read("GET\n/minio/admin/v3/list-users\n", &hash, b"{}", MAX_CHANGE_AGE_MS + 1));
        assert!(!is_read(put, &hash, b"[]", 0));
        assert!(!is_read(put, "UNSIGNED-PAYLOAD", b"{}", 0));
        assert!(!is_read(&format!("{put}&X-Amz-Expires=60"), &hash, b"{}", 0));
        assert!(!is_read("PUT\n/photos/admin/v3/add-canned-policy\nname=a", &hash, b"{}", 0));
    }
}
