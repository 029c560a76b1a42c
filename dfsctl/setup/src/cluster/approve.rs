//! `dfsctl cluster approve` and `dfsctl pki sign`: admit machines that wait in `dfsctl join`.
//!
//! The fingerprint is computed here from what the cluster lists. So the master key is encrypted, and the root signs, only for
//! the keys and names that the joiner's terminal has shown.

use std::path::PathBuf;
use std::time::Duration;

use chunk_format::join::{approval_mac, claim_fingerprint};
use dfs_client::Client;
use dfs_client::v1::{self, ServerRole};
use dfs_types::ids::{from_hex, hex};
use dfs_types::{NodeId, SystemClock};
use serde_json::json;
use server_kit::MasterKeySource;
use tokio::time::{sleep, timeout};
use transport::{Authority, Dialer, Identity, PublicKey, Role, Tls, envelope};

use crate::machine::growth;
use crate::pki::key_source::{self, ClusterKeys};
use crate::{CliError, Context, Exit, format};

/// The approval is sent again after each round, because a new leader does not have the envelope.
const ROUND: Duration = Duration::from_secs(15);
const ROUNDS: u32 = 8;
const POLL: Duration = Duration::from_millis(250);

/// Admit machines that wait in `dfsctl join`, and make their metadata servers members
///
/// Copy each fingerprint from the terminal of the joining machine, and from nowhere else: a metadata server gets the master key.
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl cluster approve FINGERPRINT FINGERPRINT\n  dfsctl cluster approve FINGERPRINT --master-key-file recovery-kit/authority/master.key"
)]
pub(super) struct ApproveArgs {
    /// As `dfsctl join` prints them
    #[arg(required = true, value_name = "FINGERPRINT", value_delimiter = ',')]
    fingerprints: Vec<String>,
    /// The cluster's master key file [default: the file or the command of this machine's metadata server]
    #[arg(long, value_name = "FILE")]
    master_key_file: Option<PathBuf>,
    /// A shell command that prints that file. The key is then not sent: a metadata server needs a command of its own
    #[arg(long, value_name = "COMMAND", conflicts_with = "master_key_file")]
    master_key_command: Option<String>,
}

struct Approval {
    offer: v1::JoinOffer,
    claim: v1::JoinClaim,
    request: v1::ApproveJoinRequest,
}

pub(super) async fn run(args: ApproveArgs, client: &Client, context: &Context) -> Result<(), CliError> {
    let source =
        key_source::named_or_installed(args.master_key_file, args.master_key_command.as_deref(), context);
    let source = source.ok_or_else(|| {
        CliError::usage("approving a join needs the master key, and this machine has no metadata server")
            .with_hint(
                "name the file with --master-key-file: the recovery kit has it as authority/master.key. Or give --master-key-command",
            )
    })?;
    approve(&args.fingerprints, &source, None, client, context).await
}

/// With `root`, the certificates are signed here and not by the cluster.
pub(crate) async fn approve(
    fingerprints: &[String],
    master_key: &MasterKeySource,
    root: Option<&Authority>,
    client: &Client,
    context: &Context,
) -> Result<(), CliError> {
    let status = client.enrollment().await?;
    let master_key = ClusterKeys::read(master_key, &status).await?;
    // A mistake in one fingerprint approves none.
    let typed = fingerprints.iter().filter(|typed| !typed.trim().is_empty());
    let approvals: Vec<_> =
        typed.map(|typed| prepare(typed, &status, &master_key, root)).collect::<Result<_, _>>()?;
    context.set_interrupt_message("interrupted; the same command goes on");
    for approval in &approvals {
        client.approve_join(&approval.request).await?;
    }
    let dialer = Dialer::new(Tls::client(&context.read_config(&context.config_file()?)?.ca_pem, None)?);
    let (mut machines, mut lines) = (Vec::new(), Vec::new());
    for approval in &approvals {
        let Approval { offer, claim, .. } = approval;
        if let Some((member, address)) = claim.server(ServerRole::Metadata).zip(offer.metadata_address()) {
            context
                .output
                .note(format::printable(&format!("waiting for {} to start at {address}", member.name)));
            await_start(approval, &address, &dialer, client).await?;
            super::join::take_in(client, &member.name, &address, context.output).await?;
        }
        let servers: Vec<_> = claim.servers.iter().map(|server| server.name.as_str()).collect();
        lines.push(format::printable(&format!(
            "approved {} from {}: {}",
            offer.machine,
            claim.address,
            servers.join(", ")
        )));
        let token = status.tokens.iter().find(|token| token.claim.as_ref() == Some(claim));
        if let Some(names) =
            token.map(|token| token.reused_names.join(", ")).filter(|names| !names.is_empty())
        {
            lines.push(format::printable(&format!("the old keys of {names} are revoked")));
        }
        machines.push(json!({ "machine": offer.machine, "used_from": claim.address, "servers": servers }));
    }
    if approvals.iter().any(|approval| approval.claim.server(ServerRole::Metadata).is_some()) {
        lines.extend(Box::pin(growth::settle(client, context)).await?);
    }
    lines.extend(crate::machine::offer::after_approval(client).await);
    lines.extend(super::restore_steps::ask_next(client).await.map(|next| format!("\n{next}")));
    context.output.result(&json!({ "machines": machines }), || lines.join("\n"))
}

fn prepare(
    typed: &str,
    status: &v1::EnrollmentStatus,
    master_key: &ClusterKeys,
    root: Option<&Authority>,
) -> Result<Approval, CliError> {
    let hint = "copy it from the terminal in which `dfsctl join` waits";
    let fingerprint: [u8; 16] = from_hex(&typed.trim().replace(['-', ':'], "").to_ascii_lowercase())
        .ok_or_else(|| CliError::usage("a fingerprint has 32 hex digits").with_hint(hint))?;
    let mut joins = status.tokens.iter().filter_map(|token| token.offer.clone().zip(token.claim.clone()));
    let (offer, claim) =
        joins.find(|(_, claim)| claim_fingerprint(&claim.transcript()) == fingerprint).ok_or_else(|| {
            let error = CliError::failed(format!("no join has the fingerprint {}", hex(&fingerprint)));
            CliError { exit: Exit::NotFound, code: "not_found", ..error }.with_hint(hint)
        })?;
    let mut request =
        v1::ApproveJoinRequest { fingerprint: fingerprint.to_vec().into(), ..Default::default() };
    if claim.server(ServerRole::Metadata).is_some() {
        request.envelope = envelope::seal(&claim.envelope_key, &fingerprint, &master_key.delivery)?.into();
    }
    if let Some(root) = root {
        for server in &claim.servers {
            let identity = Identity::new(
                root.cluster(),
                server.role().word().parse()?,
                NodeId::new(server.name.as_str())?,
            );
            let key = PublicKey::from_slice(&server.public_key)?;
            request.certificates.push(root.sign(&identity, &server.hosts, &key, &SystemClock::new())?);
        }
    }
    request.mac = approval_mac(&master_key.current, &request.transcript()).to_vec().into();
    Ok(Approval { offer, claim, request })
}

async fn await_start(
    approval: &Approval,
    address: &str,
    dialer: &Dialer,
    client: &Client,
) -> Result<(), CliError> {
    for _ in 0..ROUNDS {
        let started = async {
            while dialer.identity_at(address, Role::MetadataServer).await.is_err() {
                sleep(POLL).await;
            }
        };
        if timeout(ROUND, started).await.is_ok() {
            return Ok(());
        }
        client.approve_join(&approval.request).await?;
    }
    let error =
        CliError::failed(format!("the join is approved, but no metadata server responds at {address}"));
    let hint =
        "see that `dfsctl join` runs there and that the port is open; then give the same command again";
    Err(CliError { exit: Exit::Unavailable, ..error }.with_hint(hint))
}
