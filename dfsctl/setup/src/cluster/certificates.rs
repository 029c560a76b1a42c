//! `dfsctl cluster certificates`: which certificates servers use, and which ones are revoked.

use std::path::Path;

use clap::Subcommand;
use dfs_client::{Client, v1};
use dfs_types::ids::hex;
use serde_json::{Value, json};
use transport::Certificate;

use crate::{CliError, Context, Exit, format, table};

/// With fewer digits of a fingerprint it may be a typing error.
const LEAST_DIGITS: usize = 8;

#[derive(Subcommand, Debug)]
pub(super) enum CertificatesCommand {
    /// List the certificates that servers have shown to the leader, enrolled keys, issuing CAs, and what is revoked
    Ls,
    /// Revoke a certificate that somebody else may have. No server accepts it any more
    ///
    /// Its server needs a new one (`dfsctl pki issue --renew`). A metadata server must have it before you revoke the
    /// old one, or must be taken out of the cluster first.
    #[command(
        after_help = "Examples:\n  dfsctl cluster certificates revoke secrets/n2/cert.pem\n  dfsctl cluster certificates revoke 5f7a90c1      as `dfsctl cluster certificates ls` shows it"
    )]
    Revoke {
        /// The file of the certificate, or the beginning of its fingerprint
        certificate: String,
    },
    /// Take back that a certificate is revoked
    Accept {
        /// The file of the certificate, or the beginning of its fingerprint
        certificate: String,
    },
}

pub(super) async fn run(
    command: CertificatesCommand,
    client: &Client,
    context: &Context,
) -> Result<(), CliError> {
    match command {
        CertificatesCommand::Ls => {
            let all = client.certificates().await?.certificates;
            let value = json!({ "certificates": all.iter().map(info_json).collect::<Vec<_>>() });
            context.output.result(&value, || list(&all))
        }
        CertificatesCommand::Revoke { certificate } => {
            let found = find(client, &certificate).await?;
            let done = client.revoke_certificate(&found).await?;
            context.output.result(&done_json(&found, &done), || {
                format!("no server accepts this certificate of {} any more", server(&found))
            })
        }
        CertificatesCommand::Accept { certificate } => {
            let found = find(client, &certificate).await?;
            let done = client.accept_certificate(&found.fingerprint).await?;
            context
                .output
                .result(&done_json(&found, &done), || format!("{} may use it again", server(&found)))
        }
    }
}

/// The certificate in this file, or the one that the cluster knows by this beginning of its fingerprint.
async fn find(client: &Client, named: &str) -> Result<v1::ServerCertificate, CliError> {
    if Path::new(named).is_file() {
        let reading = |error| CliError::io(format_args!("reading {named}"), error);
        let pem = tokio::fs::read(named).await.map_err(reading)?;
        let (server, certificate) =
            Certificate::read(&pem).map_err(|error| CliError::usage(format!("{named}: {error}")))?;
        return Ok(v1::ServerCertificate {
            fingerprint: certificate.fingerprint.to_vec().into(),
            server: format!("{}/{}", server.role, server.id),
            expires_unix_ms: certificate.expires_unix_ms,
        });
    }
    if named.len() < LEAST_DIGITS || !named.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err(CliError::usage(format!(
            "{named:?} is neither a file nor the first {LEAST_DIGITS} digits of a fingerprint"
        )));
    }
    let all = client.certificates().await?.certificates;
    let all = all.into_iter().filter_map(|info| info.certificate);
    let begins = |certificate: &v1::ServerCertificate| {
        hex(&certificate.fingerprint).starts_with(&named.to_ascii_lowercase())
    };
    let mut found = all.filter(begins);
    match (found.next(), found.next()) {
        (Some(one), None) => Ok(one),
        (Some(_), Some(_)) => Err(CliError::usage(format!("several certificates begin with {named}"))),
        (None, _) => Err(CliError {
            exit: Exit::NotFound,
            code: "not_found",
            message: format!("the cluster knows no certificate that begins with {named}"),
            hint: Some("`dfsctl cluster certificates ls` lists them; you can also name its file".to_owned()),
            advice: None,
        }),
    }
}

fn server(certificate: &v1::ServerCertificate) -> &str {
    if certificate.server.is_empty() { "a server" } else { &certificate.server }
}

fn list(all: &[v1::CertificateInfo]) -> String {
    let row = |info: &v1::CertificateInfo| {
        let certificate = info.certificate.clone().unwrap_or_default();
        let mut fingerprint = hex(&certificate.fingerprint);
        fingerprint.truncate(2 * LEAST_DIGITS);
        let revoked = match info.revoked_unix_ms {
            0 => "-".to_owned(),
            at => format!("{} by {}", format::time(at), info.revoked_by),
        };
        [
            fingerprint,
            certificate.server,
            format::time(certificate.expires_unix_ms),
            format::time(info.shown_unix_ms),
            revoked,
        ]
    };
    table::table(
        ["FINGERPRINT", "SERVER", "EXPIRES", "LAST SHOWN", "REVOKED"],
        &["EXPIRES"],
        all.iter().map(row),
    )
}

fn time(unix_ms: u64) -> Value {
    if unix_ms == 0 { Value::Null } else { json!(format::time(unix_ms)) }
}

fn info_json(info: &v1::CertificateInfo) -> Value {
    let certificate = info.certificate.clone().unwrap_or_default();
    json!({
        "fingerprint": hex(&certificate.fingerprint),
        "server": certificate.server,
        "expires_at": time(certificate.expires_unix_ms),
        "last_shown": time(info.shown_unix_ms),
        "revoked_at": time(info.revoked_unix_ms),
        "revoked_by": info.revoked_by,
    })
}

fn done_json(certificate: &v1::ServerCertificate, done: &v1::CommitPosition) -> Value {
    json!({
        "fingerprint": hex(&certificate.fingerprint),
        "server": certificate.server,
        "position": done.position,
    })
}
