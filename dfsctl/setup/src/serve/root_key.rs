//! The administrator's key pair, for S3 and the console, and the `s3.env` that holds it.
//!
//! The metadata service compares and replaces the pair. Only the variables ever replace one: a start without them, or with a
//! lost or outdated `s3.env`, leaves the pair that clients use. No start brings back a revoked pair.

use std::path::{Path, PathBuf};

use dfs_client::{ApiKeyOptions, Client, S3KeyOptions, v1};
use dfs_types::ids::hex;
use dfs_types::limits::MIN_PASSWORD_CHARS;
use dfs_types::s3_pair::{check_access_key, check_secret_key};
use dfs_types::{Entropy as _, OsEntropy};
use dfsctl_kit::s3_environment::{ACCESS_KEY, Environment, SECRET_KEY, value};
use zeroize::Zeroizing;

use super::endpoint::Endpoint;
use super::variables::{self, Lookup, ROOT_PAIRS};
use crate::http_environment::without_http_lines;
use crate::machine::disk_layout::FOLDER;
use crate::{CliError, Output, private_file, text_file};

const LABEL: &str = "root key";

#[derive(Clone, PartialEq, Eq)]
pub(super) struct RootKey {
    access_key: String,
    secret_key: Zeroizing<String>,
}

impl RootKey {
    /// None if no variable is set. A pair that is easy to guess is refused unless it `may_be_weak`, or one of the `disks` has it
    /// already: a refusal would then only take the server down.
    pub(super) fn from_variables(
        disks: &[PathBuf],
        may_be_weak: bool,
        output: Output,
    ) -> Result<Option<Self>, CliError> {
        let Some((pair, variable)) = Self::read(&|name| std::env::var_os(name))? else { return Ok(None) };
        if pair.secret_key.chars().count() < MIN_PASSWORD_CHARS || *pair.secret_key == pair.access_key {
            let text = format!(
                "{variable} is easy to guess, and opens all files: use at least {MIN_PASSWORD_CHARS} characters that \
                 differ from the user name"
            );
            let has_pair =
                |disk: &PathBuf| Self::saved_in(&disk.join(FOLDER).join("s3.env")).as_ref() == Some(&pair);
            if !may_be_weak && !disks.iter().any(has_pair) {
                return Err(CliError::usage(text).with_hint(
                    "for a test, add --allow-weak-password, or set DFS_SERVE_ALLOW_WEAK_PASSWORD=true",
                ));
            }
            output.warning(text);
        }
        Ok(Some(pair))
    }

    /// With the name of the secret's variable.
    fn read(lookup: Lookup<'_>) -> Result<Option<(Self, &'static str)>, CliError> {
        for [user, password] in ROOT_PAIRS {
            let half =
                |set, missing| CliError::usage(format!("{set} is set, but {missing} is not: set both"));
            let (access_key, secret_key) =
                match (variables::read(user, lookup)?, variables::read(password, lookup)?) {
                    (None, None) => continue,
                    (Some(_), None) => return Err(half(user, password)),
                    (None, Some(_)) => return Err(half(password, user)),
                    (Some(access_key), Some(secret_key)) => (access_key.to_string(), secret_key),
                };
            check_access_key(&access_key).map_err(|why| CliError::usage(format!("{user}: {why}")))?;
            check_secret_key(&secret_key).map_err(|why| CliError::usage(format!("{password}: {why}")))?;
            return Ok(Some((Self { access_key, secret_key }, password)));
        }
        Ok(None)
    }

    fn generate() -> Self {
        Self {
            access_key: format!("admin-{}", hex(&OsEntropy.array::<4>())),
            secret_key: Zeroizing::new(hex(&OsEntropy.array::<20>())),
        }
    }

    fn saved_in(s3_env: &Path) -> Option<Self> {
        let lines = text_file::read(s3_env).ok()?;
        Some(Self { access_key: value(&lines, ACCESS_KEY)?, secret_key: value(&lines, SECRET_KEY)?.into() })
    }

    pub(super) fn is_saved(access_key: &str, s3_env: &Path) -> bool {
        Self::saved_in(s3_env).is_some_and(|pair| pair.access_key == access_key)
    }

    async fn install(&self, client: &Client) -> Result<v1::S3KeyInfo, CliError> {
        let options = ApiKeyOptions { label: LABEL.to_owned(), ..Default::default() };
        let pair = Some((self.access_key.clone(), self.secret_key.clone()));
        let s3 = S3KeyOptions { pair, root: true, ..Default::default() };
        let key = client.create_s3_key_with(&options, &s3, "").await;
        Ok(key.map_err(|error| error.context("setting the administrator's key pair"))?)
    }
}

/// Makes `given` the root key, or generates one if the administrator could not log in otherwise. Returns its access key.
pub(super) async fn apply(
    given: Option<RootKey>,
    client: &Client,
    endpoint: &Endpoint,
    s3_env: &Path,
    cluster_ca: &Path,
    output: Output,
) -> Result<Option<String>, CliError> {
    let shown = server_kit::pinned_dir::named(s3_env);
    let save = |pair: &RootKey| {
        let environment = Environment {
            access_key: &pair.access_key,
            secret_key: &pair.secret_key,
            endpoint: Some(endpoint.s3_url.clone()),
            ca: endpoint.client_ca(cluster_ca).map(|ca| ca.display().to_string()),
        };
        let lines = environment.lines();
        if text_file::read(s3_env).is_ok_and(|present| without_http_lines(&present) == *lines) {
            return Ok(());
        }
        private_file::replace(s3_env, lines.as_bytes(), private_file::OWNER)
    };
    let present = client.s3_keys("").await?.into_iter().find(|key| key.root);
    let (saved, [user, password]) = (RootKey::saved_in(s3_env), ROOT_PAIRS[0]);
    match (given, present) {
        (Some(pair), present) => {
            // Below feature level 13 the cluster keeps no record of a revocation, and only the saved pair shows it.
            let installed = match present.is_none() && saved.as_ref() == Some(&pair) {
                true => None,
                false => match pair.install(client).await {
                    Err(error) if error.reason() == "root_key_revoked" => None,
                    outcome => Some(outcome?),
                },
            };
            // The start goes on, so that a reboot does not take the files from all other keys.
            let Some(key) = installed else {
                output.warning(format!(
                    "the root key of the variables was revoked or replaced, and stays so: set a new {password} and restart"
                ));
                return Ok(present.map(|key| key.access_key));
            };
            if present.is_some_and(|former| key.position > former.position) {
                output.note(
                    "the administrator's key pair has changed: the former one has ended, with its console sessions and \
                     the share links that were made in them",
                );
            }
            save(&pair)?;
            Ok(Some(key.access_key))
        }
        (None, Some(key)) => {
            match saved.filter(|pair| pair.access_key == key.access_key) {
                Some(pair) => save(&pair)?,
                None => output.warning(format!(
                    "the administrator's key pair {} is still valid, but {} does not have it: set {user} and \
                     {password} to that pair, or to a new one that replaces it",
                    key.access_key,
                    shown.display()
                )),
            }
            Ok(Some(key.access_key))
        }
        // A generated pair would replace that password.
        (None, None) if client.principal(&client.who_am_i().await?.name).await?.has_password => {
            output.note(format!(
                "the administrator has a password and no root key, so {} has no valid pair: `dfsctl s3key create` \
                 makes keys for S3",
                shown.display()
            ));
            Ok(None)
        }
        // No key can be made now, and `s3_env` may have the pair of the newer metadata.
        (None, None) if client.status().await?.rollback.is_some() => Ok(None),
        (None, None) => {
            // Saved first, so that no crash leaves a key whose secret is lost.
            let pair = RootKey::generate();
            save(&pair)?;
            pair.install(client).await?;
            output.note(format!(
                "{user} and {password} are not set, so a key pair for S3 and the console was generated: it is in {}",
                shown.display()
            ));
            Ok(Some(pair.access_key))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::variables::lookup_in;
    use super::*;

    #[test]
    fn a_pair_is_whole_and_ours_goes_before_minios() {
        let user = |set: &[(&str, &str)]| match RootKey::read(&lookup_in(set)) {
            Ok(found) => found.map(|(pair, _)| pair.access_key).unwrap_or_default(),
            Err(error) => error.message,
        };
        let minio = [("MINIO_ROOT_USER", "Ann@example.com"), ("MINIO_ROOT_PASSWORD", "12345678")];
        let ours = [("DFS_ROOT_USER", "bob"), ("DFS_ROOT_PASSWORD", "12345678")];
        assert_eq!(user(&[]), "");
        assert_eq!(user(&[("MINIO_ACCESS_KEY", "old"), ("MINIO_SECRET_KEY", "12345678")]), "old");
        assert_eq!(user(&minio), "Ann@example.com");
        assert_eq!(user(&[minio, ours].concat()), "bob");
        assert!(user(&[minio[0], minio[1], ours[1]]).contains("DFS_ROOT_USER is not"));
        assert!(user(&[ours[0], ("DFS_ROOT_PASSWORD", "1234567")]).starts_with("DFS_ROOT_PASSWORD: "));
        assert!(user(&[("DFS_ROOT_USER", "a=b"), ours[1]]).starts_with("DFS_ROOT_USER: "));
    }
}
