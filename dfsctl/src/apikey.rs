//! `dfsctl apikey`.

use std::path::PathBuf;

use clap::Subcommand;
use dfs_client::{ApiKeyOptions, Client, DfsError, ErrorCode, v1};
use dfsctl_kit::expiry::Expiry;
use dfsctl_kit::held_revocation;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::access_level::{Share, actions_name, actions_text};
use crate::key_file::KeyFile;
use crate::{CliError, Context, format, password, table};

/// Make, list and revoke API keys, for programs and people
#[derive(clap::Args, Debug)]
pub(crate) struct ApiKeyArgs {
    #[command(subcommand)]
    command: ApiKeyCommand,
}

#[derive(Subcommand, Debug)]
enum ApiKeyCommand {
    /// Make an API key, and write it to a file
    Create {
        #[command(flatten)]
        wanted: Wanted,
        /// The file for the key, which must not exist yet [default: LABEL.key]
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
    },
    /// List API keys
    Ls {
        /// Whose keys, if not yours (administrators only)
        #[arg(long)]
        user: Option<String>,
    },
    /// End an API key at once, on all servers
    Revoke {
        /// The id or the label that `dfsctl apikey ls` shows
        key: String,
        /// Whose key it is, if not yours (administrators only)
        #[arg(long)]
        user: Option<String>,
    },
    Recover(crate::admin_recovery::RecoverKeyArgs),
}

// What a new key is for. S3 keys have the same options (`s3key.rs`). This is no doc comment, because clap would show it.
#[derive(clap::Args, Debug)]
pub(crate) struct Wanted {
    /// A label that says what the key is for, such as the program that uses it
    pub label: String,
    /// Whose key it is, if not yours (administrators only)
    #[arg(long)]
    user: Option<String>,
    /// How long it is good: 12h, 30d, or until a date such as 2030-03-01 [default: until it is revoked]
    #[arg(long, value_name = "TIME", value_parser = Expiry::parse_or_never)]
    expires: Option<Expiry>,
    /// Only for this bucket; several with commas, or by repeating it
    #[arg(long, value_name = "BUCKET", value_delimiter = ',', value_parser = crate::flag_values::bucket)]
    bucket: Vec<String>,
    #[command(flatten)]
    share: Option<Share>,
    /// A file with your password, `-` for standard input. It is needed only while you are logged in [default: you are
    /// asked]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

impl Wanted {
    /// What to ask the cluster for, and the password that it wants from somebody who is logged in.
    pub async fn options(self, client: &Client) -> Result<(ApiKeyOptions, Zeroizing<String>), CliError> {
        if self.expires == Some(Expiry::NOW) {
            return Err(CliError::usage(
                "--expires 0 would end the key at once. Without --expires it is good until it is revoked",
            ));
        }
        let caller = client.who_am_i().await?;
        let is_own = self.user.as_ref().is_none_or(|user| *user == caller.name);
        let current = match caller.by_login && is_own && caller.oidc_issuer.is_empty() {
            true => password::read(self.password_file.as_deref(), "--password-file", "your password").await?,
            false => Default::default(),
        };
        let options = ApiKeyOptions {
            user: self.user.unwrap_or_default(),
            label: self.label,
            lifetime_ms: self.expires.map_or(0, Expiry::lifetime_ms),
            buckets: self.bucket,
            actions: self.share.map_or(0, |share| share.actions()),
        };
        Ok((options, current))
    }
}

/// The file for a new key, unless somebody names another one.
pub(crate) fn file_for(label: &str, ending: &str) -> PathBuf {
    PathBuf::from(format!("{}.{ending}", label.replace('/', "_")))
}

pub(crate) async fn run(args: ApiKeyArgs, context: &Context) -> Result<(), CliError> {
    if let ApiKeyCommand::Recover(args) = args.command {
        return crate::admin_recovery::run(args, context).await;
    }
    let client = context.client().await?;
    match args.command {
        ApiKeyCommand::Recover(_) => unreachable!("it has no API key to connect with, and ran above"),
        ApiKeyCommand::Create { wanted, key_file } => {
            let file = KeyFile::create(key_file.unwrap_or_else(|| file_for(&wanted.label, "key")))?;
            let (options, current) = wanted.options(&client).await?;
            let key = client.create_api_key(&options, &current).await?;
            let path = file.write(&key.api_key)?;
            let mut value = key_json(&key);
            value["key_file"] = json!(path);
            context.output.result(&value, || format!("the API key is in {}{}", path.display(), until(&key)))
        }
        ApiKeyCommand::Ls { user } => {
            let keys = client.api_keys(user.as_deref().unwrap_or_default()).await?;
            let value = json!({ "api_keys": keys.iter().map(key_json).collect::<Vec<_>>() });
            context.output.result(&value, || {
                let row = |key: &v1::ApiKeyInfo| {
                    [
                        format::id(&key.credential_id),
                        key.user.clone(),
                        key.label.clone(),
                        scope(key),
                        format::time(key.created_unix_ms),
                        end(key),
                    ]
                };
                let header = ["ID", "USER", "LABEL", "FOR", "CREATED", "EXPIRES"];
                table::table(header, &["CREATED", "USER"], keys.iter().map(row))
            })
        }
        ApiKeyCommand::Revoke { key, user } => {
            let keys = client.api_keys(user.as_deref().unwrap_or_default()).await?;
            revoke(&find(keys, &key, "API key", "apikey")?, &client, context).await
        }
    }
}

pub(crate) async fn revoke(key: &v1::ApiKeyInfo, client: &Client, context: &Context) -> Result<(), CliError> {
    let done = client.revoke_api_key(&key.credential_id).await?;
    held_revocation::warn(done.position, context.output);
    let value = json!({ "credential_id": format::id(&key.credential_id), "position": done.position });
    context.output.result(&value, || format!("{} ({}) is revoked", key.label, key.user))
}

/// The key that somebody means by its label or id. `what` it is called, and by which command.
pub(crate) fn find(
    keys: Vec<v1::ApiKeyInfo>,
    key: &str,
    what: &str,
    command: &str,
) -> Result<v1::ApiKeyInfo, CliError> {
    let meant = |one: &v1::ApiKeyInfo| one.label == key || format::id(&one.credential_id) == key;
    let mut found: Vec<_> = keys.into_iter().filter(meant).collect();
    match (found.pop(), found.is_empty()) {
        (Some(one), true) => Ok(one),
        (None, _) => {
            let message = format!("there is no {what} {key:?}");
            let hint = format!("`dfsctl {command} ls` lists yours; --user NAME lists those of another user");
            Err(CliError::from(DfsError::new(ErrorCode::NotFound, message)).with_hint(hint))
        }
        (Some(_), false) => {
            Err(CliError::usage(format!("more than one {what} has the label {key:?}: name one by its id")))
        }
    }
}

/// What a key may be used for.
pub(crate) fn scope(key: &v1::ApiKeyInfo) -> String {
    let what = match key.actions {
        0 => "all",
        actions => actions_text(actions),
    };
    match (key.restricted, key.buckets.is_empty()) {
        (false, _) => "everything".to_owned(),
        (true, true) => format!("{what} in all buckets"),
        (true, false) => format!("{what} in {}", key.buckets.join(", ")),
    }
}

pub(crate) fn end(key: &v1::ApiKeyInfo) -> String {
    if key.expires_unix_ms == 0 { "never".to_owned() } else { format::time(key.expires_unix_ms) }
}

/// The rest of a sentence about a new key, if it ends.
pub(crate) fn until(key: &v1::ApiKeyInfo) -> String {
    if key.expires_unix_ms == 0 { String::new() } else { format!(", and is good until {}", end(key)) }
}

pub(crate) fn key_json(key: &v1::ApiKeyInfo) -> Value {
    json!({
        "credential_id": format::id(&key.credential_id),
        "user": key.user,
        "label": key.label,
        "buckets": key.buckets,
        "access": if key.actions == 0 { "all" } else { actions_name(key.actions) },
        "restricted": key.restricted,
        "created_at": format::time(key.created_unix_ms),
        "expires_at": (key.expires_unix_ms != 0).then(|| format::time(key.expires_unix_ms)),
    })
}
