//! `dfsctl share`: links with which people without an account read a file or a folder, or upload to a folder.

use std::io::IsTerminal as _;
use std::path::PathBuf;

use admin_json::Dialect;
use chunk_format::link::{LinkSecret, URL_PATH};
use clap::Subcommand;
use dfs_client::{Client, DfsError, ErrorCode, LinkOptions, NewLink, v1};
use dfs_types::CredentialId;
use dfs_types::limits::GIB;
use dfsctl_kit::expiry::Expiry;
use dfsctl_kit::held_revocation;
use serde_json::{Value, json};

use crate::file::address::Address;
use crate::file::folder_links::{LinkReport, describe};
use crate::file::not_found::{explained, is_directory};
use crate::folder_grant::{self, GrantCommand, grants_json};
use crate::machine::client_config;
use crate::{CliError, Context, format, link_policy, password, table};

const DEFAULT_LIFETIME_MS: u64 = 7 * 24 * 60 * 60 * 1000;
const DEFAULT_UPLOAD_BYTES: u64 = GIB;
const DEFAULT_UPLOAD_FILES: u64 = 100;

/// Make a link with which people without an account can read a file or a folder, or upload to a folder. `grant` shares
/// a folder with users
#[derive(clap::Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:\n  dfsctl share dfs://photos/a.jpg\n  dfsctl share dfs://photos/2026/ --expires 30d --password\n  dfsctl share dfs://docs/offer.pdf --downloads 1\n  dfsctl share dfs://docs/inbox/ --upload --max-bytes 5GiB --max-files 20\n\nAnybody with the link can read what you have shared, as long as you may read it yourself. What is put into a\nshared folder later is shared too. The link ends with the API key with which you made it, and when `mv` without\n--keep-links moves what it gives. One from a login outlives that session, and ends with `logout --everywhere` or a\nnew password.\n\nThe visitors of an upload link add files with a browser or `curl -T FILE URL/`. They cannot list, read or\noverwrite: a name that is taken gets a number."
)]
pub(crate) struct ShareArgs {
    #[command(subcommand)]
    command: Option<ShareCommand>,
    /// dfs://BUCKET/KEY of a file or a folder
    #[arg(value_name = "PATH")]
    path: Option<String>,
    /// How long the link is good: 12h, 30d, until a date such as 2030-03-01, or `never` for one that does not end
    /// [default: 7d, or less if a policy for links demands it]
    #[arg(long, value_name = "TIME", value_parser = parse_end)]
    expires: Option<Expiry>,
    /// Protect the link with a password, which dfsctl asks you for
    #[arg(long)]
    password: bool,
    /// Read the password for the link from this file; `-` for standard input
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// How many downloads the link allows. Each of them gets a file as a whole and cannot be continued
    #[arg(long, value_name = "N", value_parser = crate::flag_values::count(1..=u64::MAX))]
    downloads: Option<u64>,
    /// Make an upload link: its visitors add files to the folder PATH, and see nothing in it
    #[arg(long, conflicts_with = "downloads")]
    upload: bool,
    /// With --upload: how much all visitors may add together [default: 1GiB]
    #[arg(long, value_name = "SIZE", requires = "upload", value_parser = format::parse_size)]
    max_bytes: Option<u64>,
    /// With --upload: how many files all visitors may add together [default: 100]
    #[arg(long, value_name = "N", requires = "upload", value_parser = crate::flag_values::count(1..=u64::MAX))]
    max_files: Option<u64>,
    /// Make the link although the public, all users or the holders of a share link can then read what visitors of an upload link send
    #[arg(long)]
    allow_shared: bool,
    /// A note for lists of links, such as who has got it. Visitors do not see it
    #[arg(long, value_name = "TEXT")]
    label: Option<String>,
    /// The heading of the link's page
    #[arg(long, value_name = "TEXT")]
    title: Option<String>,
    /// The link's page says that you have shared it
    #[arg(long)]
    show_name: bool,
    /// With --upload: the page asks for the visitor's name, and puts it before the names of the files. curl is not asked
    #[arg(long, requires = "upload")]
    ask_name: bool,
    /// The address at which people reach a gateway [default: `web_url` in dfsctl.toml]
    #[arg(long, value_name = "URL")]
    gateway: Option<String>,
}

#[derive(Subcommand, Debug)]
enum ShareCommand {
    /// List links, and how often each was used
    Ls {
        /// dfs://BUCKET/ or a folder: the links of all users in it. You must manage the bucket, or be allowed to delete there
        #[arg(conflicts_with = "user")]
        folder: Option<String>,
        /// Whose links, if not yours (administrators only)
        #[arg(long)]
        user: Option<String>,
    },
    /// Change the label or the expiry of one of your links
    #[command(
        group = clap::ArgGroup::new("change").required(true).multiple(true),
        after_help = "Examples:\n  dfsctl share set dfs://photos/a.jpg --expires 30d\n  dfsctl share set ID --label 'for Ann'"
    )]
    Set {
        /// The link, its id, or a path that has one link
        link: String,
        /// An empty one removes it
        #[arg(long, value_name = "TEXT", group = "change")]
        label: Option<String>,
        /// From now on: 12h, 30d, a date, or `never`
        #[arg(long, value_name = "TIME", value_parser = parse_end, group = "change")]
        expires: Option<Expiry>,
    },
    Policy(link_policy::PolicyArgs),
    /// Remove links. From then on nobody can use them
    Rm {
        /// The link, its id, or a path. A path means all your links for it. Who manages a bucket can name any link in it by its id
        link: String,
        /// LINK is a folder: remove the links of all users to it and to the folders below it, and the grants of these
        /// folders. You must be allowed to delete the files there
        #[arg(long, short, conflicts_with = "user")]
        recursive: bool,
        /// With -r: do not ask before grants, or links of other users, are removed
        #[arg(long, short, requires = "recursive")]
        force: bool,
        /// Whose links, if not yours (administrators only)
        #[arg(long)]
        user: Option<String>,
    },
    #[command(flatten)]
    Grant(GrantCommand),
}

fn parse_end(text: &str) -> Result<Expiry, String> {
    match Expiry::parse_or_never(text)? {
        Expiry::NOW => Err("the link would end at once; `never` makes one that does not end".to_owned()),
        expiry => Ok(expiry),
    }
}

pub(crate) async fn run(args: ShareArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    match args.command {
        None => share(args, &client, context).await,
        Some(ShareCommand::Grant(command)) => folder_grant::run(command, &client, context).await,
        Some(ShareCommand::Policy(args)) => link_policy::run(args, &client, context).await,
        Some(ShareCommand::Set { link, label, expires }) => {
            let mut links = client.links("").await?;
            links.retain(|one| !one.ended && is_meant(one, &link));
            let [one] = &links[..] else {
                let error = match links.len() {
                    0 => DfsError::new(ErrorCode::NotFound, format!("you have no working link {link:?}"))
                        .into(),
                    count => CliError::usage(format!("{link:?} has {count} links: name one by its id")),
                };
                return Err(error.with_hint("`dfsctl share ls` lists yours"));
            };
            let set =
                client.set_link(&one.link_id, label.as_deref(), expires.map(Expiry::lifetime_ms)).await?;
            context
                .output
                .result(&link_json(&set), || format!("the link for {} is good {}", shown(&set), until(&set)))
        }
        Some(ShareCommand::Ls { folder, user }) => {
            let links = match folder {
                Some(folder) => client.links_below(&Address::parse(&folder)?.folder()).await?,
                None => client.links(user.as_deref().unwrap_or_default()).await?,
            };
            context.output.result(&list_json(&links), || {
                let row = |link: &v1::LinkInfo| {
                    [
                        format::id(&link.link_id),
                        shown(link),
                        link.user.clone(),
                        format::time(link.created_unix_ms),
                        end(link),
                        uses(link),
                        format::time(link.used_unix_ms),
                        format::printable(link.details.as_ref().map_or("", |details| &details.label)),
                    ]
                };
                let header = ["ID", "FOR", "USER", "CREATED", "EXPIRES", "USED", "LAST USED", "LABEL"];
                table::table(header, &["CREATED", "USER", "LAST USED"], links.iter().map(row))
            })
        }
        Some(ShareCommand::Rm { link, recursive: true, force, .. }) => {
            let folder = Address::parse(&link)?;
            // Scripts have no terminal, and are not asked.
            if !force && std::io::stdin().is_terminal() {
                confirm_others(&client, &folder).await?;
            }
            remove_below(&client, &folder, context).await
        }
        Some(ShareCommand::Rm { link, user, .. }) => {
            let mut links = client.links(user.as_deref().unwrap_or_default()).await?;
            links.retain(|one| is_meant(one, &link));
            if links.is_empty() && user.is_none() {
                links.extend(link_of_another(&client, &link).await?);
            }
            if links.is_empty() {
                let message = match user.is_none() && id_in(&link).is_none() {
                    true => format!("you have no link for {link:?}"),
                    false => format!("there is no link {link:?}"),
                };
                return Err(CliError::from(DfsError::new(ErrorCode::NotFound, message)).with_hint(
                    "`dfsctl share ls` lists yours, and `dfsctl share ls dfs://BUCKET/` those of all users. Name another \
                     user's link by its id",
                ));
            }
            for link in &links {
                held_revocation::warn(client.remove_link(&link.link_id).await?.position, context.output);
            }
            context.output.result(&list_json(&links), || {
                let lines = links.iter().map(|link| format!("removed a link for {}", shown(link)));
                lines.collect::<Vec<_>>().join("\n")
            })
        }
    }
}

/// In the caller's buckets, by its id or URL. A path could mean links that the caller has never seen.
async fn link_of_another(client: &Client, text: &str) -> Result<Option<v1::LinkInfo>, CliError> {
    let Some(id) = id_in(text) else { return Ok(None) };
    // Only those who manage a bucket are told its usage.
    for bucket in client.buckets().await?.into_iter().filter(|bucket| bucket.usage.is_some()) {
        let links = match client.links_below(&format!("/{}/", bucket.name)).await {
            Err(error) if matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::Unimplemented) => {
                continue;
            }
            links => links?,
        };
        if let Some(link) = links.into_iter().find(|link| id.as_bytes()[..] == link.link_id[..]) {
            return Ok(Some(link));
        }
    }
    Ok(None)
}

async fn confirm_others(client: &Client, folder: &Address) -> Result<(), CliError> {
    let caller = client.who_am_i().await?.name;
    let found = client.folder_links(&folder.folder()).await?;
    let links = found.links.iter().filter(|link| !link.ended && link.user != caller).map(describe);
    let others: Vec<_> = links.chain(found.grants.iter().map(folder_grant::describe)).collect();
    if others.is_empty() {
        return Ok(());
    }
    others.iter().for_each(|other| eprintln!("{}", format::printable(other)));
    let question = "Remove these too? This cannot be undone [y/N]";
    match password::ask(question, "--force does not ask").await?.to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CliError::failed("no link was removed")),
    }
}

async fn remove_below(client: &Client, folder: &Address, context: &Context) -> Result<(), CliError> {
    let links = LinkReport::end(client, folder).await;
    let is_complete = links.is_complete();
    if is_complete && links.ended.is_empty() && links.ended_grants.is_empty() {
        let message = format!("there is no link to the folder {folder} or to a folder below it");
        return Err(CliError::from(DfsError::new(ErrorCode::NotFound, message))
            .with_hint("without -r this removes a link to a file"));
    }
    held_revocation::warn_during_rollback(client, context.output).await;
    let mut value = list_json(&links.ended);
    value["grants"] = grants_json(&links.ended_grants).into();
    context.output.result(&value, || links.ended_lines().join("\n"))?;
    links.outcome(context.output)?;
    if is_complete { Ok(()) } else { Err(CliError::failed("the links of other users were not searched")) }
}

async fn share(args: ShareArgs, client: &Client, context: &Context) -> Result<(), CliError> {
    let Some(path) = args.path else {
        return Err(CliError::usage("say which file or folder you want to share")
            .with_hint("dfsctl share dfs://BUCKET/KEY"));
    };
    let address = Address::parse(&path)?;
    let public = client_config::public_web_url(&context.config_file()?, &client.config().web_url);
    let gateway = gateway(client, args.gateway.or(public))?;
    let mut options = LinkOptions {
        max_uses: args.downloads.unwrap_or(0),
        upload: args.upload.then_some(v1::UploadLimits {
            max_bytes: args.max_bytes.unwrap_or(DEFAULT_UPLOAD_BYTES),
            max_files: args.max_files.unwrap_or(DEFAULT_UPLOAD_FILES),
        }),
        allow_shared: args.allow_shared,
        details: v1::LinkDetails {
            label: args.label.unwrap_or_default(),
            title: args.title.unwrap_or_default(),
            shows_maker: args.show_name,
            asks_name: args.ask_name,
        },
        ..Default::default()
    };
    if args.password || args.password_file.is_some() {
        options.password =
            password::read_new(args.password_file.as_deref(), "a password for the link").await?;
    }
    // After the prompt, whose time would be added to a date.
    options.lifetime_ms = match args.expires {
        Some(expires) => expires.lifetime_ms(),
        None => default_lifetime_ms(client, &address).await,
    };
    let made = make(client, &address, &options).await?;
    let url = format!("{}{}", gateway.trim_end_matches('/'), *made.url_path);
    let mut value = link_json(&made.info);
    value["url"] = json!(url);
    context.output.result(&value, || url.clone())?;
    let until = until(&made.info);
    if let Some(upload) = made.info.upload {
        let (files, bytes) = (upload.max_files, format::size(upload.max_bytes));
        context
            .output
            .note(format!("visitors can add up to {files} files and {bytes}: `curl -T FILE LINK/`"));
    }
    let id = format::id(&made.info.link_id);
    context.output.note(format!("the link is good {until}; `dfsctl share rm {id}` removes it"));
    Ok(())
}

/// If the policy cannot be read, making the link says why.
async fn default_lifetime_ms(client: &Client, address: &Address) -> u64 {
    let terms = client.link_terms(&address.path()).await.unwrap_or_default();
    let most = terms.policy.map(|policy| policy.max_lifetime_ms).filter(|most| *most != 0);
    most.map_or(DEFAULT_LIFETIME_MS, |most| most.min(DEFAULT_LIFETIME_MS))
}

/// The address at which people reach a gateway: the one that was given, or the one in dfsctl.toml.
fn gateway(client: &Client, given: Option<String>) -> Result<String, CliError> {
    let address = given.unwrap_or_else(|| client.config().web_url.clone());
    if address.is_empty() {
        return Err(CliError::usage("dfsctl does not know where people reach a gateway").with_hint(
            "give the address with --gateway https://HOST:PORT, or write it into dfsctl.toml as web_url",
        ));
    }
    Ok(address)
}

/// Makes the link. In the cluster the path of a folder ends with a slash, which people may leave out.
async fn make(client: &Client, address: &Address, options: &LinkOptions) -> Result<NewLink, CliError> {
    if options.upload.is_some() {
        return Ok(client.create_link(&address.folder(), options).await?);
    }
    let path = format!("/{}/{}", address.bucket, address.key);
    let made = client.create_link(&path, options).await;
    let is_missing = made.as_ref().is_err_and(|error| error.code == ErrorCode::NotFound);
    if is_missing && !address.is_directory() && is_directory(client, address).await.unwrap_or(false) {
        return Ok(client.create_link(&format!("{path}/"), options).await?);
    }
    explained(client, address, made, "name it with a slash at its end").await
}

/// Whether a text names this link by its URL, by its id, or by the path of what it gives.
fn is_meant(link: &v1::LinkInfo, text: &str) -> bool {
    let by_path = Address::parse(text).is_ok_and(|address| {
        let path = format!("/{}/{}", address.bucket, address.key);
        link.path == path || link.path == format!("{path}/")
    });
    by_path || id_in(text).is_some_and(|id| id.as_bytes()[..] == link.link_id[..])
}

/// Of a link that is named by its URL or its id.
fn id_in(text: &str) -> Option<CredentialId> {
    let secret =
        text.rsplit_once(URL_PATH).and_then(|(_, rest)| LinkSecret::parse(rest.split(['/', '?']).next()?));
    secret.map(|secret| secret.id()).or_else(|| text.parse().ok())
}

fn until(link: &v1::LinkInfo) -> String {
    match link.expires_unix_ms {
        0 => "until you remove it".to_owned(),
        end => format!("until {}", format::time(end)),
    }
}

fn shown(link: &v1::LinkInfo) -> String {
    format::printable(&format!("dfs:/{}", link.path))
}

fn end(link: &v1::LinkInfo) -> String {
    match (link.ended, link.expires_unix_ms) {
        (true, _) if link.suspended => "suspended".to_owned(),
        (true, _) => "ended".to_owned(),
        (false, 0) => "never".to_owned(),
        (false, end) => format::time(end),
    }
}

fn uses(link: &v1::LinkInfo) -> String {
    if let Some(v1::LinkUploads { max_bytes, max_files, bytes, files }) = link.upload {
        return format!(
            "{files} of {max_files} uploads, {} of {}",
            format::size(bytes),
            format::size(max_bytes)
        );
    }
    match link.max_uses {
        0 => link.uses.to_string(),
        most => format!("{} of {most}", link.uses),
    }
}

fn list_json(links: &[v1::LinkInfo]) -> Value {
    json!({ "links": links_json(links) })
}

pub(crate) fn links_json(links: &[v1::LinkInfo]) -> Vec<Value> {
    links.iter().map(link_json).collect()
}

fn link_json(link: &v1::LinkInfo) -> Value {
    json!(admin_json::Link::new(link, Dialect::Dfsctl))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_meant_by_its_url_its_id_or_its_path() {
        let secret = LinkSecret::from_slice(&[7; 16]).unwrap();
        let link_id = secret.id().to_vec().into();
        let link = v1::LinkInfo { link_id, path: "/photos/2026/".into(), ..Default::default() };
        let url = format!("https://files.example.com{}", *secret.url_path());
        let id = format::id(&link.link_id);
        for text in [url.as_str(), &format!("{url}/a.jpg"), &id, "dfs://photos/2026/", "/photos/2026"] {
            assert!(is_meant(&link, text), "{text}");
        }
        for text in ["", "/s/", "dfs://photos/", "/photos/20", &url[..url.len() - 1], &id[1..]] {
            assert!(!is_meant(&link, text), "{text}");
        }
    }

    #[test]
    fn a_link_ends_some_time_unless_somebody_says_never() {
        assert_eq!(parse_end("7d"), Ok(Expiry::After { ms: 7 * 86_400_000 }));
        assert_eq!(parse_end("never").map(Expiry::lifetime_ms), Ok(0));
        assert!(parse_end("0").is_err() && parse_end("0d").is_err() && parse_end("soon").is_err());
    }
}
