//! `dfsctl join`: this machine becomes part of a cluster.
//!
//! A token carries the root's key and not its hash, at the price of 44 characters. It serves as the trust anchor of the first
//! handshake, so no code accepts an unverified server. The joiner sends bare public keys with a signature, because all else
//! in a CSR would be ignored.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use chunk_format::join::claim_fingerprint;
use dfs_client::DfsError;
use dfs_client::v1::{self, ServerRole};
use dfs_types::NodeId;
use dfs_types::ids::hex;
use serde_json::json;
use transport::ca::root_of_key;
use transport::envelope::EnvelopeKey;
use transport::{ChainSummary, PublicKey};
use zeroize::Zeroizing;

use super::enrollment::EnrollmentCaller;
use super::install::{Installation, server_table};
use super::plan::{MachineArgs, MachinePlan};
use super::staging::StagedKeys;
use super::system::ServiceUser;
use super::{adoption, disk_members, key_command, renew};
use crate::cluster::token::parse_role;
use crate::join_token::{JoinToken, MAX_TEXT_BYTES};
use crate::pki::key_source::KeyDelivery;
use crate::{CliError, Context, Output, text_file};

const POLL: Duration = Duration::from_secs(1);

const EXAMPLES: &str = "\
Examples:
  dfsctl join TOKEN --disk /mnt/disk1 --disk /mnt/disk2
  dfsctl join --token-file token.txt --disk /mnt/disk1     keeps the token out of the process list
  dfsctl join TOKEN --roles gateway --s3-port 9100";

/// Make this machine part of a cluster, with a token of `dfsctl cluster init` or `dfsctl cluster token create`
///
/// It makes a key for each server, gets their certificates, writes their settings and enables their units. With a metadata
/// server or a gateway it waits for `dfsctl cluster approve`. A disk that has chunks of this cluster is adopted with them.
/// After an interruption, the same command goes on. Needs root.
#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct JoinArgs {
    /// The join token
    #[arg(required_unless_present = "token_file", conflicts_with = "token_file")]
    token: Option<String>,
    /// Read the token from this file; - is standard input
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Of metadata-server, chunk-server and gateway [default: all that the token admits]
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = parse_role)]
    roles: Vec<ServerRole>,
    #[command(flatten)]
    machine: MachineArgs,
}

pub async fn run(mut args: JoinArgs, context: &Context) -> Result<(), CliError> {
    let text = match args.token_file {
        Some(file) => crate::blocking(move || read_token(&file)).await??,
        None => Zeroizing::new(args.token.unwrap_or_default()),
    };
    let token = JoinToken::parse(&text)?;
    args.machine.has_ports_of_serve = token.has_ports_of_serve;
    let user = ServiceUser::find().await?;
    let staged = StagedKeys::open(&token.id())?;
    let roles = if args.roles.is_empty() { token.roles() } else { args.roles };
    let plan = args.machine.plan(user, &staged, Some(token.cluster), &token.offer, &roles).await?;
    context.set_interrupt_message("interrupted; the same command goes on with the join");
    if let Some(line) = plan.new_key_command() {
        key_command::must_work(line).await?;
    }

    let ask = async |fingerprint: [u8; 16], has_issuer: bool| {
        ask_for_approval(&hex(&fingerprint), has_issuer, context.output);
        Ok::<_, CliError>(())
    };
    let installation = enroll(&token, plan, &staged.envelope_key()?, ask, context.output).await?;
    installation.write(None)?;
    let mut servers = installation.start(context.output).await?;
    let (added, protection) = Box::pin(disk_members::after_join(&staged, context)).await?;
    servers.extend(added);
    renew::after_setup(context.output).await;
    staged.finish()?;
    let value = json!({ "cluster_id": token.cluster.to_string(), "servers": servers });
    context.output.result(&value, || {
        let mut parts = vec![format!("This machine has joined cluster {}.", token.cluster)];
        parts.push(server_table(&servers));
        parts.extend(installation.other_ports());
        parts.extend(protection);
        parts.join("\n\n")
    })
}

fn read_token(file: &Path) -> Result<Zeroizing<String>, CliError> {
    let read = || {
        let source: Box<dyn Read> = if file == Path::new("-") {
            Box::new(std::io::stdin())
        } else {
            Box::new(std::fs::File::open(file)?)
        };
        let mut bytes = Zeroizing::new(Vec::new());
        source.take(MAX_TEXT_BYTES as u64).read_to_end(&mut bytes)?;
        text_file::decode(&bytes)
    };
    read().map_err(|error| CliError::io(format!("reading {}", file.display()), error))
}

/// Spends the token, and polls until the cluster has given all that the plan needs. `get_approval` is given the fingerprint of a
/// join that waits, and whether the cluster has an issuing CA.
pub(super) async fn enroll(
    token: &JoinToken,
    plan: MachinePlan,
    envelope_key: &EnvelopeKey,
    get_approval: impl AsyncFnOnce([u8; 16], bool) -> Result<(), CliError>,
    output: Output,
) -> Result<Installation, CliError> {
    let request = signed_request(token, &plan, envelope_key)?;
    let mut caller = EnrollmentCaller::new(
        &transport::ca::pinned_root(token.cluster, &token.root_key)?,
        token.metadata.clone(),
    )?;
    let mut response = caller.join(&request).await.map_err(with_remedy)?;
    let claim = own_claim(&request, &response)?;
    let fingerprint = claim_fingerprint(&claim.transcript());

    let needs_master_key = plan.needs_master_key();
    let waits = |response: &v1::JoinResponse| {
        response.certificates.len() != claim.servers.len()
            || (needs_master_key && response.envelope.is_empty())
    };
    adoption::announce(&plan, output);
    if waits(&response) {
        get_approval(fingerprint, response.has_issuer).await?;
    }
    let mut is_failing = false;
    while waits(&response) {
        tokio::time::sleep(POLL).await;
        match caller.join(&request).await {
            Ok(next) => (response, is_failing) = (next, false),
            Err(error) if !error.is_retryable() => return Err(with_remedy(error)),
            Err(error) if !std::mem::replace(&mut is_failing, true) => {
                output.warning(format!("{}; trying on", error.message))
            }
            Err(_) => {}
        }
    }
    let mut master_key = Zeroizing::default();
    if needs_master_key {
        let opened = Zeroizing::new(envelope_key.open(&fingerprint, &response.envelope)?);
        master_key = key_command::accept(KeyDelivery::decode(&opened)?, plan.key_command.as_deref()).await?;
    }
    adoption::hand_over(&plan).await?;
    let names: Vec<_> =
        claim.servers.into_iter().map(|server| NodeId::new(server.name)).collect::<Result<_, _>>()?;
    let certificates = names.into_iter().zip(response.certificates).collect();
    let offer = response.offer.unwrap_or_default();
    let root_pem = root_to_install(&response.root_pem, &token.root_key)?;
    if ChainSummary::read(&response.root_pem).is_ok_and(|sent| sent.length > 1) {
        output.warning(
            "the cluster has sent several root CAs; this machine trusts only the one that the token pins",
        );
    }
    Ok(Installation { plan, offer, certificates, root_pem, metadata: response.metadata, master_key })
}

/// The token decides what this machine trusts. The cluster only supplies the certificate of that key.
fn root_to_install(sent: &str, pinned: &PublicKey) -> Result<String, CliError> {
    root_of_key(sent, pinned).ok_or_else(|| {
        CliError::failed("the cluster has not sent the root CA that the token pins: nothing was installed")
            .with_hint("`dfsctl pki rotate-issuer` with the recovery kit gives the cluster its root again")
    })
}

fn signed_request(
    token: &JoinToken,
    plan: &MachinePlan,
    envelope_key: &EnvelopeKey,
) -> Result<v1::JoinRequest, CliError> {
    let mut request = v1::JoinRequest {
        secret: token.secret.expose().to_vec().into(),
        keys: Vec::new(),
        envelope_key: envelope_key.public().to_vec().into(),
    };
    let transcript = request.transcript();
    for server in &plan.servers {
        let (public_key, signature) =
            (server.key.public().0.to_vec().into(), server.key.sign(&transcript)?.into());
        let adopts = server.adopts.as_ref().map(NodeId::to_string).unwrap_or_default();
        request.keys.push(v1::JoinKey { role: server.role.into(), public_key, signature, adopts });
    }
    Ok(request)
}

/// The operator approves the fingerprint that this machine prints, so it must be one of this machine's keys.
fn own_claim(request: &v1::JoinRequest, response: &v1::JoinResponse) -> Result<v1::JoinClaim, CliError> {
    let sent = request.keys.iter().map(|key| (key.role, key.public_key.clone()));
    let claim = response.claim.clone().filter(|claim| {
        claim.envelope_key == request.envelope_key
            && claim.servers.iter().map(|server| (server.role, server.public_key.clone())).eq(sent)
    });
    let claim = claim.ok_or_else(|| {
        CliError::failed("the cluster has recorded other keys than this machine sent: approve nothing")
    })?;
    let mut named = request.keys.iter().zip(&claim.servers);
    if let Some((key, _)) = named.find(|(key, server)| !key.adopts.is_empty() && key.adopts != server.name) {
        let message = format!(
            "this token was not spent for the disk of node {}: nothing was changed on it",
            key.adopts
        );
        return Err(CliError::failed(message)
            .with_hint("join with a new token; if the cluster is being upgraded, finish that first"));
    }
    Ok(claim)
}

/// Also with `--quiet`, because nothing goes on without it.
fn ask_for_approval(fingerprint: &str, has_issuer: bool, output: Output) {
    let (place, command) = match has_issuer {
        true => ("On the first machine, or wherever the master key file is", "cluster approve"),
        false => ("Where the folder with the root's key is", "pki sign DIR"),
    };
    match output.is_json() {
        true => eprintln!("{}", json!({ "fingerprint": fingerprint })),
        false => {
            eprintln!("This machine waits for approval. {place}, run:\n\n  dfsctl {command} {fingerprint}\n")
        }
    }
}

fn with_remedy(error: DfsError) -> CliError {
    let hint = if error.is_retryable() {
        "check that the cluster runs, that this machine reaches it, and that the clocks are right; then give the same command again"
    } else if error.code == dfs_client::ErrorCode::FailedPrecondition {
        "the token is not spent: mend that or leave the disk out, and give the command again"
    } else if error.reason() == "join_token_spent" {
        "if that was this machine, name the same roles and as many disks as then. If it is none of yours, the token was stolen: \
         see docs/operations/joining.md"
    } else {
        "`dfsctl cluster token create` makes another token"
    };
    CliError::from(error).with_hint(hint)
}

#[cfg(test)]
mod tests {
    use dfs_types::{ClusterId, SystemClock};
    use transport::Authority;

    use super::*;

    #[test]
    fn a_joiner_installs_only_the_pinned_root() {
        let cluster = ClusterId([1; 16]);
        let [own, other] = [(); 2].map(|()| Authority::create(cluster, &SystemClock::new()).unwrap());
        let (own, other) = (own.cert_pem(), other.cert_pem());
        let key = ChainSummary::read(own).unwrap().key;
        let for_openssl = other.replace("CERTIFICATE", "TRUSTED CERTIFICATE");
        let forged = transport::ca::pinned_root(cluster, &key).unwrap();
        for extra in ["", other, &for_openssl, &forged] {
            for sent in [format!("{own}{extra}"), format!("{extra}{own}")] {
                assert_eq!(root_to_install(&sent, &key).ok().as_deref(), Some(own));
            }
            assert!(root_to_install(extra, &key).is_err());
        }
    }
}
