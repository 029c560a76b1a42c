//! `dfsctl s3key`: keys with which S3 tools sign their requests to a gateway. All else is as in `apikey.rs`.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use dfs_client::{S3KeyOptions, v1};
use dfsctl_kit::s3_environment::{CA, ENDPOINT, Environment, value};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::apikey::{Wanted, end, file_for, find, key_json, revoke, scope, until};
use crate::key_file::KeyFile;
use crate::{CliError, Context, blocking, format, iam_policy, key_pair, table, text_file};

/// Make, list and revoke S3 keys, for tools that use the cluster through a gateway
#[derive(clap::Args, Debug)]
pub(crate) struct S3KeyArgs {
    #[command(subcommand)]
    command: S3KeyCommand,
}

#[derive(Subcommand, Debug)]
enum S3KeyCommand {
    /// Make an S3 key, and write it to a file, as lines for a shell
    Create {
        #[command(flatten)]
        wanted: Box<Wanted>,
        /// The file for the key, which must not exist yet [default: LABEL.s3.env]
        #[arg(long, value_name = "FILE", conflicts_with = "env")]
        key_file: Option<PathBuf>,
        /// Print these lines instead
        #[arg(long)]
        env: bool,
        /// Where the gateway is [default: as in the s3.env beside dfsctl.toml, which `dfsctl dev up` writes]
        #[arg(long, value_name = "URL")]
        endpoint: Option<String>,
        /// The CA that tools need for the gateway [default: the cluster's]
        #[arg(long, value_name = "FILE")]
        ca: Option<PathBuf>,
        /// Name no CA, for a gateway with a publicly trusted certificate
        #[arg(long, conflicts_with = "ca")]
        no_ca: bool,
        /// Only for this folder, such as app/, and for no setting of a bucket
        #[arg(long, value_name = "PREFIX", value_parser = parse_prefix)]
        prefix: Option<String>,
        /// Only for what both the user and the policy in this file allow
        #[arg(long, value_name = "FILE", conflicts_with_all = ["prefix", "bucket", "how much"])]
        policy: Option<PathBuf>,
        /// Take over the pair in this file, which has AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (administrators only)
        #[arg(long, value_name = "FILE")]
        from_file: Option<PathBuf>,
    },
    /// List S3 keys
    Ls {
        /// Whose keys, if not yours (administrators only)
        #[arg(long)]
        user: Option<String>,
    },
    /// End an S3 key at once, on all servers
    Revoke {
        /// The id, the access key or the label that `dfsctl s3key ls` shows
        key: String,
        /// Whose key it is, if not yours (administrators only)
        #[arg(long)]
        user: Option<String>,
    },
}

pub(crate) async fn run(args: S3KeyArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    match args.command {
        S3KeyCommand::Create { wanted, key_file, env, endpoint, ca, no_ca, prefix, policy, from_file } => {
            let config = context.config_file()?;
            let (endpoint, ca) = blocking(move || gateway(&config, endpoint, ca)).await??;
            let pair = blocking(move || from_file.as_deref().map(key_pair::read).transpose()).await??;
            let policy = blocking(move || policy.as_deref().map(iam_policy::read).transpose()).await??;
            let s3 = S3KeyOptions { key_prefix: prefix.unwrap_or_default(), pair, ..Default::default() };
            let path = key_file.unwrap_or_else(|| file_for(&wanted.label, "s3.env"));
            let file = if env { None } else { Some(KeyFile::create(path)?) };
            let (options, current) = wanted.options(&client).await?;
            let key = match &policy {
                Some(document) => {
                    let pair =
                        s3.pair.as_ref().map(|(access_key, secret)| (access_key.as_str(), secret.as_str()));
                    client.create_s3_key_with_policy(&options, document, pair, &current).await?
                }
                None => client.create_s3_key_with(&options, &s3, &current).await?,
            };
            let secret_key =
                s3.pair.map_or_else(|| Zeroizing::new(key.secret_key.clone()), |(_, secret)| secret);
            if endpoint.is_none() {
                context.output.warning(format!(
                    "no gateway is known, so tools would go to AWS: set {ENDPOINT} too, or pass --endpoint"
                ));
            }
            let environment = Environment {
                access_key: &key.access_key,
                secret_key: &secret_key,
                endpoint,
                ca: ca.filter(|_| !no_ca),
            };
            let lines = environment.lines();
            let path = file.map(|file| file.write(lines.trim_end())).transpose()?;
            let mut json = json_of(&key);
            json["key_file"] = json!(path);
            json["secret_key"] = json!(path.is_none().then(|| secret_key.as_str()));
            context.output.result(&json, || match path {
                Some(path) => format!("the S3 key is in {}{}", path.display(), until(&common(&key))),
                None => lines.trim_end().to_owned(),
            })
        }
        S3KeyCommand::Ls { user } => {
            let keys = client.s3_keys(user.as_deref().unwrap_or_default()).await?;
            let json = json!({ "s3_keys": keys.iter().map(json_of).collect::<Vec<_>>() });
            context.output.result(&json, || {
                let row = |key: &v1::S3KeyInfo| {
                    [
                        format::id(&key.credential_id),
                        key.access_key.clone(),
                        key.user.clone(),
                        key.label.clone(),
                        match key.key_prefix.as_str() {
                            _ if !key.document.is_empty() => "what its policy allows".to_owned(),
                            "" => scope(&common(key)),
                            prefix => format!("{}, below {}", scope(&common(key)), format::printable(prefix)),
                        },
                        format::time(key.created_unix_ms),
                        end(&common(key)),
                    ]
                };
                let header = ["ID", "ACCESS KEY", "USER", "LABEL", "FOR", "CREATED", "EXPIRES"];
                table::table(header, &["CREATED", "USER", "ID"], keys.iter().map(row))
            })
        }
        S3KeyCommand::Revoke { key, user } => {
            let keys = client.s3_keys(user.as_deref().unwrap_or_default()).await?;
            // A label wins, so that no script revokes another key than before.
            let is_label = keys.iter().any(|one| one.label == key);
            let found = match keys.iter().find(|one| !is_label && one.access_key == key) {
                Some(one) => common(one),
                None => find(keys.iter().map(common).collect(), &key, "S3 key", "s3key")?,
            };
            revoke(&found, &client, context).await
        }
    }
}

/// Policies write `app/*`, and paths `/app/`. Both mean `app/`.
fn parse_prefix(text: &str) -> Result<String, &'static str> {
    let folder = text.strip_suffix('*').filter(|rest| rest.ends_with('/')).unwrap_or(text);
    match folder.trim_start_matches('/') {
        "" | "*" => Err("leave --prefix out for a key that reaches all files"),
        prefix if prefix.contains('*') || prefix.contains("://") => {
            Err("write a folder, such as app/, and name the bucket with --bucket. A pattern needs --policy")
        }
        prefix => Ok(prefix.to_owned()),
    }
}

/// The endpoint and the CA for a key's file: as given, else as in the s3.env beside the configuration, else the cluster's CA.
fn gateway(
    config: &Path,
    endpoint: Option<String>,
    ca: Option<PathBuf>,
) -> Result<(Option<String>, Option<String>), CliError> {
    let beside = text_file::read(&config.with_file_name("s3.env")).unwrap_or_default();
    let endpoint =
        endpoint.or_else(|| value(&beside, ENDPOINT)).map(|url| match url.trim().trim_end_matches('/') {
            url if url.contains("://") => url.to_owned(),
            host => format!("https://{host}"),
        });
    if let Some(ca) = &ca {
        text_file::read_not_blank(ca, "a CA certificate")?;
    }
    let of_cluster = || {
        let settings: toml::Table = toml::from_str(&text_file::read(config).ok()?).ok()?;
        Some(config.parent()?.join(settings.get("ca")?.as_str()?))
    };
    // An s3.env without a CA is for plain HTTP, or for a publicly trusted certificate.
    let needs_ca = endpoint.is_none() || endpoint != value(&beside, ENDPOINT);
    let ca =
        ca.or_else(|| value(&beside, CA).map(PathBuf::from)).or_else(|| of_cluster().filter(|_| needs_ca));
    Ok((endpoint, ca.map(|ca| std::path::absolute(&ca).unwrap_or(ca).display().to_string())))
}

/// What an S3 key has in common with an API key.
fn common(key: &v1::S3KeyInfo) -> v1::ApiKeyInfo {
    v1::ApiKeyInfo {
        credential_id: key.credential_id.clone(),
        user: key.user.clone(),
        label: key.label.clone(),
        created_unix_ms: key.created_unix_ms,
        expires_unix_ms: key.expires_unix_ms,
        buckets: key.buckets.clone(),
        actions: key.actions,
        restricted: key.restricted,
        ..Default::default()
    }
}

fn json_of(key: &v1::S3KeyInfo) -> Value {
    let mut json = key_json(&common(key));
    json["access_key"] = json!(key.access_key);
    json["prefix"] = json!(Some(&key.key_prefix).filter(|prefix| !prefix.is_empty()));
    json["policy"] = json!(Some(&key.document).filter(|document| !document.is_empty()));
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_names_the_ca_of_the_configuration() {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("dfsctl.toml");
        std::fs::write(&config, "ca = 'tls/ca.pem'").unwrap();
        let (endpoint, ca) = gateway(&config, Some("s3.invalid:9000/".into()), None).unwrap();
        assert_eq!(endpoint.as_deref(), Some("https://s3.invalid:9000"));
        assert_eq!(ca.map(PathBuf::from), Some(folder.path().join("tls/ca.pem")));
        assert!(gateway(&config, None, Some(folder.path().join("absent.pem"))).is_err());
        std::fs::write(folder.path().join("s3.env"), "export AWS_ENDPOINT_URL=https://s3.example").unwrap();
        assert_eq!(gateway(&config, None, None).unwrap(), (Some("https://s3.example".into()), None));
    }

    #[test]
    fn a_prefix_is_read_as_in_a_policy() {
        assert_eq!(parse_prefix("/app/*").as_deref(), Ok("app/"));
        assert!(["", "*", "a*", "a*/b", "dfs://b/app/"].iter().all(|text| parse_prefix(text).is_err()));
    }
}
