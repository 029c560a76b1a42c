//! `dfsctl cluster token`: tokens with which machines join.

use std::net::IpAddr;
use std::path::PathBuf;

use chunk_format::keys::random_secret;
use cluster_health::Setup;
use cluster_health::machines::{host_of, machines};
use dfs_client::Client;
use dfs_client::v1::{self, ServerRole};
use dfs_proto::join::{MAX_DISKS, MAX_TOKEN_LIFETIME_MS};
use dfs_types::ids::{from_hex, hex};
use dfs_types::{NodeId, OsEntropy};
use dfsctl_kit::expiry::Expiry;
use serde::Serialize;
use serde_json::json;
use transport::{ChainSummary, Tls};

use super::codes_after_join;
use crate::join_token::JoinToken;
use crate::machine::disk_layout::has_grown;
use crate::machine::offer::{Predecessor, extend, removal_line};
use crate::machine::{disks, growth};
use crate::pki::split_address;
use crate::{CliError, Context, Exit, format, table};

#[derive(clap::Subcommand, Debug)]
pub(super) enum TokenCommand {
    Create(CreateArgs),
    /// List the tokens, and what became of each
    #[command(after_help = "Example: dfsctl cluster token ls")]
    Ls,
    /// End a token, and refuse the join that waits with it. Servers that have joined stay
    #[command(after_help = "Example: dfsctl cluster token rm 5f7a90c15f7a90c1")]
    Rm {
        /// As `dfsctl cluster token ls` shows it
        id: String,
    },
}

const CREATE_EXAMPLES: &str = "\
Examples:
  dfsctl cluster token create d.example --disks 4
  dfsctl cluster token create b.example --replaces b
  dfsctl cluster token create e=10.0.0.5 --roles metadata-server,gateway";

/// Print a join line for one machine: a new one, a replacement, or one that gets more disks or roles
#[derive(clap::Args, Debug)]
#[command(after_help = CREATE_EXAMPLES)]
pub(super) struct CreateArgs {
    /// The machine. PORT is that of its metadata server [default: 8080]
    #[arg(value_name = "[NAME=]HOST[:PORT]")]
    machine: String,
    /// Of metadata-server, chunk-server and gateway [default: chunk-server]
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = parse_role)]
    roles: Vec<ServerRole>,
    /// How many disks it may bring [default: 1]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_DISKS)))]
    disks: Option<u32>,
    /// In place of --disks: the directory of each disk on that machine, for the join line
    #[arg(long = "disk", value_name = "DIR", conflicts_with = "disks")]
    dirs: Vec<PathBuf>,
    /// Give it a free name, and the roles, number of disks, failure domain and zone of this machine
    #[arg(long, value_name = "MACHINE")]
    replaces: Option<String>,
    /// The failure domain of its chunk servers [default: the machine's name]
    #[arg(long, value_name = "NAME")]
    domain: Option<String>,
    #[command(flatten)]
    offer: OfferArgs,
}

/// What `cluster init` and `token create` both say about machines.
#[derive(clap::Args, Debug, Default)]
pub(crate) struct OfferArgs {
    /// Another host name or IP address for the certificates of gateways
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    also: Vec<String>,
    /// The zone of the chunk servers
    #[arg(long, value_name = "NAME")]
    zone: Option<String>,
    /// How long a token can be used, or until which date; at most 7d
    #[arg(long, value_name = "TIME", value_parser = parse_lifetime, default_value = "1h")]
    pub expires: u64,
}

/// `cluster init` makes its tokens last, so the cluster's own refusal would come after the whole set-up.
fn parse_lifetime(text: &str) -> Result<u64, String> {
    match Expiry::parse(text)?.lifetime_ms() {
        lifetime_ms @ 1..=MAX_TOKEN_LIFETIME_MS => Ok(lifetime_ms),
        _ => Err("a join token lasts more than 0 seconds, and at most 7 days".to_owned()),
    }
}

pub(crate) fn parse_role(text: &str) -> Result<ServerRole, String> {
    let word = text.trim().to_ascii_lowercase();
    let found = ServerRole::ALL
        .into_iter()
        .find(|role| [role.word(), role.word().trim_end_matches("-server")].contains(&&*word));
    found.ok_or_else(|| "the roles are metadata-server, chunk-server and gateway".to_owned())
}

pub(crate) fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Host and port, also from a URL or in capitals.
fn parse_host(text: &str) -> Result<(String, u16), CliError> {
    let plain = text.trim().to_ascii_lowercase();
    let split = split_address(
        plain.trim_start_matches("https://").trim_start_matches("http://").trim_end_matches('/'),
    );
    let (host, port) = split.ok_or_else(|| CliError::usage(format!("{text:?} is not HOST or HOST:PORT")))?;
    if host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
        return Err(CliError::usage(format!("no machine is reached at {host}: name its own address")));
    }
    Ok((host.trim_end_matches('.').to_owned(), port))
}

impl OfferArgs {
    /// `machine` is `[NAME=]HOST[:PORT]`. Without a name, it is called by the first label of its host, or by its address.
    pub fn offer(&self, machine: &str, roles: &[ServerRole], disks: u32) -> Result<v1::JoinOffer, CliError> {
        let (name, address) =
            machine.split_once('=').map_or((None, machine), |(name, address)| (Some(name), address));
        let (host, port) = parse_host(address)?;
        let name = match name {
            Some(name) => name.trim().to_ascii_lowercase(),
            None if host.parse::<IpAddr>().is_ok() => format!("ip-{}", host.replace(['.', ':'], "-")),
            None => host.split('.').next().unwrap_or_default().replace('_', "-"),
        };
        if NodeId::new(name.as_str()).is_err() || name.len() > 53 || name.starts_with(['-', '.']) {
            let message = format!(
                "{name:?} cannot name a machine: use 1 to 53 of a-z 0-9 . - and begin with a letter or digit"
            );
            return Err(CliError::usage(message));
        }
        let also = |text: &String| match text.trim().strip_prefix("*.") {
            Some(domain) => parse_host(domain).map(|(domain, _)| format!("*.{domain}")),
            None => parse_host(text).map(|(host, _)| host),
        };
        Ok(v1::JoinOffer {
            domain: name.clone(),
            machine: name,
            host,
            metadata_port: if roles.contains(&ServerRole::Metadata) { port.into() } else { 0 },
            gateway: roles.contains(&ServerRole::Gateway),
            disks: if roles.contains(&ServerRole::Chunk) { disks } else { 0 },
            zone: self.zone.as_deref().unwrap_or_default().trim().to_owned(),
            gateway_hosts: self.also.iter().map(also).collect::<Result<_, _>>()?,
        })
    }
}

#[derive(Serialize)]
pub(crate) struct CreatedToken {
    id: String,
    host: String,
    disks: u32,
    expires_at: String,
    pub token: String,
    /// So many the machine has, and the join line must not suggest one of them.
    #[serde(skip)]
    disks_before: u32,
}

impl CreatedToken {
    /// `disks`: directories to suggest.
    pub fn instructions(&self, disks: &[PathBuf]) -> String {
        let disk = |number: u32| match disks.get(number as usize) {
            Some(dir) => format!(" --disk {}", crate::interrupted::quoted(&dir.display().to_string())),
            None => format!(" --disk /mnt/disk{}", self.disks_before + number + 1),
        };
        let flags: String = (0..self.disks).map(disk).collect();
        format!(
            "On {}, as root and before {}:\n\n  dfsctl join {}{flags}",
            self.host, self.expires_at, self.token
        )
    }
}

/// The secret is drawn here, and the cluster gets its hash.
pub(crate) async fn create(
    client: &Client,
    root_pem: &str,
    offer: &v1::JoinOffer,
    lifetime_ms: u64,
) -> Result<CreatedToken, CliError> {
    let status = client.enrollment().await?;
    let token = JoinToken {
        cluster: Tls::client(root_pem.as_bytes(), None)?.cluster(),
        root_key: ChainSummary::read(root_pem)?.key,
        secret: random_secret(&OsEntropy),
        offer: offer.clone(),
        metadata: status.members,
        has_ports_of_serve: offer.gateway && Setup::began_as_serve(&client.status().await?),
    };
    client.create_join_token(&token.secret_hash(), offer, lifetime_ms).await?;
    let expires_at = format::time(status.now.unwrap_or_default().unix_ms + lifetime_ms);
    Ok(CreatedToken {
        id: token.id(),
        host: offer.host.clone(),
        disks: offer.disks,
        expires_at,
        token: token.text(),
        disks_before: 0,
    })
}

async fn create_for(args: CreateArgs, client: &Client, context: &Context) -> Result<(), CliError> {
    let (status, dirs, is_named) =
        (client.status().await?, disks::split(&args.dirs), args.machine.contains('='));
    let old = match &args.replaces {
        Some(typed) => Some(Predecessor::find(typed, &status, client).await?),
        None => None,
    };
    let has_default_roles = args.roles.is_empty() && old.is_none();
    if let Some(old) =
        old.as_ref().filter(|old| args.roles.is_empty() && !old.roles.contains(&ServerRole::Metadata))
        && (old.had_member || !has_grown(&status.members))
    {
        context.output.warning(format!(
            "this token is for no metadata server, because {} has none now. The cluster has {}: for one more, add `--roles \
             metadata-server,chunk-server,gateway`",
            old.machine.name,
            status.members.len()
        ));
    }
    let roles = match (args.roles.is_empty(), &old) {
        (false, _) => args.roles,
        (true, Some(old)) => old.roles.clone(),
        (true, None) => vec![ServerRole::Chunk],
    };
    let count = args.disks.or(Some(dirs.len() as u32).filter(|count| *count > 0));
    let mut offer =
        args.offer.offer(&args.machine, &roles, count.or(old.as_ref().map(|old| old.disks)).unwrap_or(1))?;
    let disks_before = match &old {
        Some(old) => old.hand_down(&mut offer, is_named).map(|()| 0)?,
        None => extend(&mut offer, &status, is_named),
    };
    offer.domain = args.domain.map_or(offer.domain, |domain| domain.trim().to_owned());
    let same = machines(&status).into_iter().find(|machine| machine.name == offer.machine);
    if !is_loopback(&offer.host) && status.members.iter().all(|member| is_loopback(&host_of(&member.address)))
    {
        context.output.warning(format!(
            "{} cannot join, because the metadata servers have only loopback addresses. Start `dfsctl serve` with --host, and \
             make the token again",
            offer.host
        ));
    } else if has_default_roles && same.is_none() && !has_grown(&status.members) {
        context.output.warning(format!(
            "this token is only for disks, and fewer than three machines have the metadata. To outlast the loss of a machine: {}",
            growth::TOKEN_LINE
        ));
    }
    let replace = format!("to replace that machine, add `--replaces {}`", offer.machine);
    if same.as_ref().is_some_and(|machine| machine.is_down()) {
        context.output.warning(format!("this token adds to {}, which is down: {replace}", offer.machine));
    }
    if let Some(other) = same.as_ref().filter(|same| !is_named && !same.hosts().contains(offer.host.as_str()))
    {
        context.output.warning(format::printable(&format!(
            "this token adds to the machine {} at {}. If {} is another one, write NAME=HOST",
            other.name,
            other.host(),
            offer.host
        )));
    }
    let buckets = client.buckets().await?;
    let root = context.read_config(&context.config_file()?)?.ca_pem;
    let created = create(client, &String::from_utf8_lossy(&root), &offer, args.offer.expires).await;
    let created = created.map_err(|error| match error.exit {
        Exit::Conflict if same.is_some() => error.with_hint(replace),
        _ => error,
    })?;
    // A replacement leaves as many machines as there were.
    if old.is_none() {
        for warning in codes_after_join::warnings(&offer, &status, &buckets) {
            context.output.warning(warning);
        }
    }
    let created = CreatedToken { disks_before, ..created };
    context.output.result(&created, || {
        let last =
            old.map(|old| format!("\n\nWhen it has joined, here:\n\n  {}", removal_line(&old.machine)));
        created.instructions(&dirs) + last.as_deref().unwrap_or_default()
    })
}

pub(super) async fn run(command: TokenCommand, client: &Client, context: &Context) -> Result<(), CliError> {
    match command {
        TokenCommand::Create(args) => create_for(args, client, context).await,
        TokenCommand::Ls => {
            let status = client.enrollment().await?;
            let mut tokens: Vec<_> = status
                .tokens
                .iter()
                .map(|row| ListedToken::of(row, status.now.unwrap_or_default()))
                .collect();
            tokens.sort_by(|a, b| (&a.expires_at, &a.machine).cmp(&(&b.expires_at, &b.machine)));
            let header = ["ID", "MACHINE", "HOST", "STATE", "USED FROM", "EXPIRES", "SERVERS"];
            context.output.result(&json!({ "tokens": tokens }), || {
                table::table(header, &["HOST", "SERVERS"], tokens.iter().map(ListedToken::row))
            })
        }
        TokenCommand::Rm { id } => {
            let id =
                JoinToken::parse(&id).map_or_else(|_| id.trim().to_ascii_lowercase(), |token| token.id());
            let bytes = from_hex::<8>(&id).ok_or_else(|| {
                CliError::usage("the id of a token has 16 hex digits")
                    .with_hint("`dfsctl cluster token ls` lists them")
            })?;
            client.remove_join_token(&bytes).await?;
            context.output.result(&json!({ "id": id, "removed": true }), || format!("token {id} is removed"))
        }
    }
}

/// Without the fingerprint of a waiting join: the operator must take that from the joiner's own terminal.
#[derive(Serialize)]
struct ListedToken {
    id: String,
    machine: String,
    host: String,
    state: &'static str,
    used_from: Option<String>,
    expires_at: String,
    servers: Vec<String>,
}

impl ListedToken {
    fn of(row: &v1::JoinTokenRow, now: v1::Moment) -> Self {
        let v1::JoinOffer { machine, host, .. } = row.offer.clone().unwrap_or_default();
        let state = match &row.claim {
            Some(_) if row.admitted => "admitted",
            Some(_) => "waiting",
            None if row.has_expired(now) => "expired",
            None => "unused",
        };
        Self {
            id: hex(&row.id()),
            machine,
            host,
            state,
            used_from: row.claim.as_ref().map(|claim| claim.address.clone()),
            expires_at: format::time(row.expires.unwrap_or_default().unix_ms),
            servers: row
                .claim
                .iter()
                .flat_map(|claim| &claim.servers)
                .map(|server| server.name.clone())
                .collect(),
        }
    }

    fn row(&self) -> [String; 7] {
        let from = self.used_from.as_deref().unwrap_or("-");
        [&self.id, &self.machine, &self.host, self.state, from, &self.expires_at, &self.servers.join(" ")]
            .map(format::printable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_join_line_for_one_more_disk_names_none_that_is_in_use() {
        let [id, host, expires_at, token] = ["1", "b.example", "then", "TOKEN"].map(str::to_owned);
        let created = CreatedToken { id, host, disks: 1, expires_at, token, disks_before: 1 };
        assert!(created.instructions(&[]).ends_with("TOKEN --disk /mnt/disk2"));
        assert!(created.instructions(&["/a b".into()]).ends_with("TOKEN --disk '/a b'"));
    }

    #[test]
    fn a_machine_is_named_as_people_type_it() {
        let args = OfferArgs { also: vec![" *.S3.example".into()], zone: None, expires: 1 };
        for (typed, name, address) in [
            ("a.example", "a", "a.example:8080"),
            (" A.Example. ", "a", "a.example:8080"),
            ("https://a.example:7000/", "a", "a.example:7000"),
            ("One = 10.0.0.1", "one", "10.0.0.1:8080"),
            ("10.0.0.1", "ip-10-0-0-1", "10.0.0.1:8080"),
            ("b=fd00::2", "b", "[fd00::2]:8080"),
        ] {
            let offer = args.offer(typed, &ServerRole::ALL, 1).unwrap();
            assert_eq!((&*offer.machine, &*offer.metadata_address().unwrap()), (name, address));
            assert_eq!(offer.gateway_hosts, ["*.s3.example"]);
        }
        for bad in
            ["", "=a", "a=", "../x=a", "-x=a", "a b", "a:0", "0.0.0.0", &format!("{}=a", "x".repeat(54))]
        {
            assert!(args.offer(bad, &ServerRole::ALL, 1).is_err(), "{bad}");
        }
    }
}
