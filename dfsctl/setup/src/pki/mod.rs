//! `dfsctl pki`: makes the secrets with which a cluster on several machines, in containers or in Kubernetes begins: its
//! authority, a certificate for each server, the master key, and the key of the first admin.
//!
//! Each server gets a folder with only what it may know (see [`folder`]). Only `issue --renew` replaces
//! certificates, and an outdated copy of the master key is replaced whenever its server is named. `init` and `issue` ask no server.

mod folder;
pub(crate) mod key_source;
pub mod kit;
pub(crate) mod kit_check;
pub(crate) mod kit_client;
mod make;
mod master_key;
mod names;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::Serialize;

use super::{CliError, Context};
use crate::cluster::approve::approve;
use folder::Folder;
pub use make::Secrets;
pub(super) use make::draw_admin_key;
use names::ServerName;
pub(crate) use names::split as split_address;

const EXAMPLES: &str = "\
Examples:
  dfsctl pki init secrets --metadata m1=m1.example:8080,m2=m2.example:8080,m3=m3.example:8080 \\
      --chunk-server n1=n1.example,n2=n2.example,n3=n3.example
  scp -r secrets/m1 m1.example:/etc/dfs
  dfsctl --config secrets/client/dfsctl.toml cluster status
  dfsctl pki issue secrets --chunk-server n4=n4.example --gateway g1=s3.example.com
  dfsctl pki issue secrets --renew --metadata m1=m1.example";

/// Make a cluster's keys and certificates
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct PkiArgs {
    #[command(subcommand)]
    command: PkiCommand,
}

#[derive(clap::Subcommand, Debug)]
enum PkiCommand {
    /// Make a new cluster's authority, master key, admin key and the servers' certificates
    ///
    /// DIR/NAME has the files for the server NAME: ca.pem, cert.pem and key.pem, for metadata servers also
    /// master.key and admin.key. DIR/client has a dfsctl.toml and the admin key. DIR/authority has the
    /// originals and ca.key. Do not copy it to a server, and back it up.
    #[command(after_help = EXAMPLES)]
    Init(InitArgs),
    /// Make certificates for more servers of a cluster whose authority or recovery kit is in DIR
    #[command(after_help = EXAMPLES)]
    Issue(IssueArgs),
    /// Renew the certificates of this machine's servers that are due, and reload their units
    ///
    /// dfs-renew.timer runs this every five minutes. It also works after a certificate has expired. Needs root.
    #[command(after_help = "Example: dfsctl pki renew")]
    Renew,
    /// Give the cluster a new issuing CA, or its first one. With it the cluster signs joins and renewals
    #[command(
        after_help = "Example: dfsctl --config recovery-kit/client/dfsctl.toml pki rotate-issuer recovery-kit"
    )]
    RotateIssuer {
        /// The recovery kit, or the folder of `dfsctl pki init`
        dir: PathBuf,
    },
    /// Write a ca.pem for another ten years. The key stays, so all certificates stay valid
    #[command(after_help = "Example: dfsctl pki renew-root recovery-kit")]
    RenewRoot {
        /// The recovery kit, or the folder of `dfsctl pki init`
        dir: PathBuf,
    },
    CheckKit(kit_check::CheckKitArgs),
    /// Approve joins in a cluster without an issuing CA: the root signs their certificates, for five years
    #[command(
        after_help = "Example: dfsctl --config secrets/client/dfsctl.toml pki sign secrets FINGERPRINT"
    )]
    Sign {
        /// The folder of `dfsctl pki init`
        dir: PathBuf,
        /// As `dfsctl join` prints them
        #[arg(required = true, value_name = "FINGERPRINT", value_delimiter = ',')]
        fingerprints: Vec<String>,
    },
}

#[derive(clap::Args, Debug)]
struct InitArgs {
    #[command(flatten)]
    servers: ServerArgs,
    /// Keep existing files and make only those that are missing, so that the command can be repeated
    #[arg(long)]
    keep: bool,
}

#[derive(clap::Args, Debug)]
struct IssueArgs {
    #[command(flatten)]
    servers: ServerArgs,
    /// Replace existing certificates and private keys. Each keeps its role and its host names
    #[arg(long)]
    renew: bool,
    /// A host name or IP address that the renewed certificates shall lose
    #[arg(long, value_name = "HOST", value_delimiter = ',', requires = "renew")]
    without: Vec<String>,
}

#[derive(clap::Args, Debug)]
struct ServerArgs {
    /// Folder of keys and certificates
    dir: PathBuf,
    /// Metadata servers and the address each is reached at [default port: 8080]
    #[arg(long, value_name = "NAME=HOST[:PORT]", value_delimiter = ',')]
    metadata: Vec<String>,
    /// Chunk servers and the host each is reached at
    #[arg(long = "chunk-server", value_name = "NAME=HOST", value_delimiter = ',')]
    chunk_servers: Vec<String>,
    /// Gateways and the host each is reached at
    #[arg(long = "gateway", value_name = "NAME=HOST", value_delimiter = ',')]
    gateways: Vec<String>,
    /// Another host name or IP address for all certificates that are made now, whatever their role
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    also: Vec<String>,
    /// Let this process's group read the servers' folders too, for servers that run as another user of
    /// that group (they accept such a key only if it belongs to root)
    #[arg(long)]
    group_read: bool,
}

impl ServerArgs {
    fn names(&self) -> Result<Vec<ServerName>, CliError> {
        names::parse(&self.metadata, &self.chunk_servers, &self.gateways)
    }
}

/// What was made, or found.
#[derive(Serialize)]
struct Report {
    cluster_id: String,
    dir: PathBuf,
    /// For the option --initial-members of the metadata servers of a new cluster; empty if these servers join one.
    initial_members: String,
    /// Commands that make new metadata servers members of a cluster that runs.
    #[serde(skip)]
    then: Vec<String>,
    servers: Vec<Issued>,
}

#[derive(Serialize)]
struct Issued {
    role: &'static str,
    id: String,
    folder: PathBuf,
    /// Whether the certificate was made now. Otherwise it existed.
    made: bool,
    /// The host names of a certificate that was made now.
    #[serde(skip)]
    names: Vec<String>,
    #[serde(skip)]
    master_generation: Option<u32>,
}

/// Runs the command.
pub async fn run(args: PkiArgs, context: &Context) -> Result<(), CliError> {
    let report = match args.command {
        PkiCommand::Init(args) => init(args)?,
        PkiCommand::Issue(args) => issue(args)?,
        PkiCommand::Renew => return crate::machine::renew::run(context).await,
        PkiCommand::RotateIssuer { dir } => return kit::rotate_issuer(&dir, context).await,
        PkiCommand::CheckKit(args) => return kit_check::run(args, context).await,
        PkiCommand::RenewRoot { dir } => return kit::renew_root(&dir, context),
        PkiCommand::Sign { dir, fingerprints } => {
            let (kit, client) = (kit::RecoveryKit::open(&dir)?, context.client().await?);
            return approve(&fingerprints, &kit.master_key, Some(&kit.root), &client, context).await;
        }
    };
    if let Some(warning) = shared_names(&report) {
        context.output.warning(warning);
    }
    context.output.result(&report, || text(&report))
}

fn init(args: InitArgs) -> Result<Report, CliError> {
    let servers = args.servers.names()?;
    if !servers.iter().any(ServerName::is_metadata) {
        return Err(CliError::usage(
            "a cluster needs at least one metadata server: --metadata NAME=HOST:PORT",
        ));
    }
    let folder = Folder::new(&args.servers.dir, args.servers.group_read)?;
    let authority = match folder.authority()? {
        Some(authority) if args.keep => {
            make::missing_admin_key(&folder)?;
            authority
        }
        Some(_) => return Err(make::is_there(&folder.authority_dir(), "--keep makes only what is missing")),
        None => {
            make::check_unused(&folder)?;
            make::authority(&folder)?
        }
    };
    make::client(&folder, &authority, &servers)?;
    let existing = if args.keep { make::Existing::Keep } else { make::Existing::Refuse };
    let hosts = make::HostNames { also: &args.servers.also, ..Default::default() };
    report(&folder, &authority, &servers, &hosts, existing)
}

fn issue(args: IssueArgs) -> Result<Report, CliError> {
    let servers = args.servers.names()?;
    if servers.is_empty() {
        return Err(CliError::usage(
            "name a server: --metadata NAME=HOST:PORT, --chunk-server NAME=HOST or --gateway NAME=HOST",
        ));
    }
    let folder = Folder::of_any_kit(&args.servers.dir, args.servers.group_read)?;
    let authority = folder.authority()?.ok_or_else(|| make::no_authority(&folder))?;
    let existing = if args.renew { make::Existing::Renew } else { make::Existing::Refuse };
    if servers.iter().any(ServerName::is_metadata) {
        if folder.is_flat() {
            let message =
                format!("{} has no authority/admin.key for a metadata server", folder.root().display());
            return Err(CliError::usage(message).with_hint("add its machine with `dfsctl join`"));
        }
        master_key::check_authority(&folder)?;
    }
    let hosts = make::HostNames { also: &args.servers.also, without: &args.without };
    let report = report(&folder, &authority, &servers, &hosts, existing)?;
    let new = servers.iter().filter(|server| server.is_metadata() && !args.renew);
    let then = new.map(|server| format!("dfsctl cluster members add {} {}", server.id, server.address()));
    // With initial members, these servers would form a cluster of their own.
    Ok(Report { initial_members: String::new(), then: then.collect(), ..report })
}

fn report(
    folder: &Folder,
    authority: &transport::ca::Authority,
    servers: &[ServerName],
    hosts: &make::HostNames<'_>,
    existing: make::Existing,
) -> Result<Report, CliError> {
    // All names are checked before anything is made.
    for server in servers {
        make::check_folder(folder, server, existing)?;
    }
    let mut issued = Vec::new();
    for server in servers {
        let contents = make::server(folder, authority, server, hosts, existing)?;
        issued.push(Issued {
            role: server.role.as_str(),
            id: server.id.to_string(),
            folder: folder.server(server.id.as_str()),
            made: contents.new_names.is_some(),
            names: contents.new_names.unwrap_or_default(),
            master_generation: contents.master_generation,
        });
    }
    let members = servers.iter().filter(|server| server.is_metadata());
    Ok(Report {
        cluster_id: authority.cluster().to_string(),
        dir: folder.root().to_owned(),
        initial_members: members.map(|m| format!("{}={}", m.id, m.address())).collect::<Vec<_>>().join(","),
        then: Vec::new(),
        servers: issued,
    })
}

/// Clients that check only the host name take a chunk server for any server whose name its certificate has. A server's own host
/// is left out, because servers of several roles may share a machine.
fn shared_names(report: &Report) -> Option<String> {
    let (nodes, others): (Vec<_>, Vec<_>) =
        report.servers.iter().partition(|server| server.role == transport::Role::ChunkServer.as_str());
    let is_shared = |name: &&String| others.iter().any(|other| other.names.contains(name));
    let shared: BTreeSet<_> = nodes
        .iter()
        .flat_map(|node| node.names.iter().skip(1))
        .filter(is_shared)
        .map(String::as_str)
        .collect();
    let names = Vec::from_iter(shared).join(",");
    (!names.is_empty()).then(|| {
        format!(
            "the certificates of chunk servers are valid for {names} too, so their keys can pose as the other servers of that \
             name. Unless that is meant: dfsctl pki issue {} --renew --without {names} --chunk-server NAME=HOST",
            report.dir.display()
        )
    })
}

fn text(report: &Report) -> String {
    let mut lines = vec![format!("cluster {} in {}", report.cluster_id, report.dir.display())];
    for server in &report.servers {
        let what = if server.made { "made" } else { "kept" };
        lines.push(format!("{what}  {:<15}  {:<12}  {}", server.role, server.id, server.folder.display()));
        if server.made {
            lines.push(format!("      for {}", server.names.join(", ")));
        }
    }
    // The key may have been rotated in a file that is not in this folder.
    let generation = report.servers.iter().filter_map(|server| server.master_generation).min();
    if let Some(generation) = generation.filter(|_| report.initial_members.is_empty()) {
        lines.push(format!(
            "master.key goes up to generation {generation}. If `dfsctl key status` shows a newer one, put the cluster's file \
             into {} and repeat this with --renew.",
            report.dir.join("authority").display()
        ));
    }
    if !report.initial_members.is_empty() {
        lines.push(format!("--initial-members {}", report.initial_members));
    }
    if !report.then.is_empty() {
        lines.push("Start each new metadata server without --initial-members. Then:".to_owned());
        lines.extend(report.then.iter().map(|command| format!("  {command}")));
        lines.push(
            "That is for a cluster that runs. If all its metadata servers are lost, use `dfsctl cluster init --restore`;\n\
             without systemd, start the new ones with --initial-members, and run `dfsctl cluster restore`."
                .to_owned(),
        );
    }
    lines.join("\n")
}
