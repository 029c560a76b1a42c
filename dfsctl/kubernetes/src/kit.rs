//! Between the Secrets and the recovery kit, on the operator's machine. `kubectl` reads and writes the Secrets, so no pod needs
//! the right to, and no key passes through a log.

use std::io::{IsTerminal, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use chunk_format::keys::Masters;
use serde_json::{Value, json};
use transport::{Authority, Tls};
use zeroize::Zeroizing;

use super::refusal;
use super::secret::Secret;
use crate::{CliError, Context, blocking, private_file, text_file};

const MAX_INPUT_BYTES: u64 = 64 << 20;
const PIPE: &str = "pipe the output of `kubectl get secret NAME.. -o json` into this command";

pub(super) async fn export(dir: PathBuf, context: &Context) -> Result<(), CliError> {
    let (secrets, target) = (read_secrets().await?, dir.clone());
    let cluster = blocking(move || write_kit(&secrets, &target)).await??;
    context.output.result(&json!({ "cluster_id": cluster, "dir": dir }), || {
        format!(
            "{} is the recovery kit of cluster {cluster}. It opens all data: keep it offline",
            dir.display()
        )
    })
}

pub(super) async fn set_master_key(file: &Path, context: &Context) -> Result<(), CliError> {
    if std::io::stdout().is_terminal() {
        return Err(CliError::usage("this would print the master key")
            .with_hint("pipe it into `kubectl replace -f -`"));
    }
    let mut secret = the_one_with(&read_secrets().await?, "master.key")?.clone();
    let text = text_file::read_not_blank(file, "a master key")?;
    check_successor(&secret.require("master.key")?, &text)?;
    secret.set("master.key", &text);
    // `kubectl apply` keeps a copy of the old keys there.
    if let Some(annotations) =
        secret.object.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut)
    {
        annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
    }
    context.output.line(&secret.object.to_string())
}

async fn read_secrets() -> Result<Vec<Secret>, CliError> {
    if std::io::stdin().is_terminal() {
        return Err(CliError::usage("the Secrets are read from standard input").with_hint(PIPE));
    }
    let read = || {
        let mut bytes = Zeroizing::new(Vec::new());
        std::io::stdin().take(MAX_INPUT_BYTES).read_to_end(&mut bytes)?;
        text_file::decode(&bytes)
    };
    let text = blocking(read).await?.map_err(|error| CliError::io("reading standard input", error))?;
    let value: Value = serde_json::from_str(&text)
        .map_err(|_| CliError::usage("standard input is empty or is not JSON").with_hint(PIPE))?;
    let objects = value["items"].as_array().cloned().unwrap_or_else(|| vec![value]);
    Ok(objects.into_iter().map(Secret::of).collect())
}

fn the_one_with<'s>(secrets: &'s [Secret], entry: &str) -> Result<&'s Secret, CliError> {
    let found: Vec<&Secret> = secrets.iter().filter(|secret| secret.has(entry)).collect();
    match found[..] {
        [secret] => Ok(secret),
        [] if entry == "ca.key" => Err(CliError::usage("none of these Secrets has ca.key").with_hint(
            "name the Secret of the root too. If the root is offline, the folder that has it is the recovery kit",
        )),
        [] => Err(CliError::usage(format!("none of these Secrets has {entry}")).with_hint(PIPE)),
        _ => {
            let names: Vec<&str> = found.iter().map(|secret| secret.name()).collect();
            Err(CliError::usage(format!("several Secrets have {entry}: {}", names.join(", ")))
                .with_hint("name only those of one release"))
        }
    }
}

/// The folder is that of `dfsctl pki init`. Returns the cluster's id.
fn write_kit(secrets: &[Secret], dir: &Path) -> Result<String, CliError> {
    let root = the_one_with(secrets, "ca.key")?;
    let keys = the_one_with(secrets, "master.key")?;
    let client = the_one_with(secrets, "dfsctl.toml")?;
    let cluster = Authority::load(&root.require("ca.pem")?, &root.require("ca.key")?)?.cluster();
    Tls::client(client.require("ca.pem")?.as_bytes(), Some(cluster))?;
    parse(&keys.require("master.key")?, "the Secret")?;
    let mut missing = Vec::new();
    // ca.key comes last, because a folder that has it counts as a kit.
    for (folder, name, secret) in [
        ("client", "ca.pem", client),
        ("client", "admin.key", client),
        ("client", "dfsctl.toml", client),
        ("authority", "master.key", keys),
        ("authority", "admin.key", keys),
        ("authority", "ca.pem", root),
        ("authority", "ca.key", root),
    ] {
        let (path, content) = (dir.join(folder).join(name), secret.require(name)?);
        if !path.exists() {
            missing.push((dir.join(folder), path, content));
        } else if text_file::read(&path)?.trim() != content.trim() {
            return Err(refusal(format!("{} exists and differs from the Secret", path.display()))
                .with_hint("name a new folder, and keep this one for the backups that were made with it"));
        }
    }
    for (folder, path, content) in missing {
        let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&folder);
        made.map_err(|error| CliError::io(format!("making {}", folder.display()), error))?;
        private_file::replace(&path, content.as_bytes(), private_file::OWNER)?;
    }
    Ok(cluster.to_string())
}

fn parse(text: &str, place: &str) -> Result<Masters, CliError> {
    Masters::parse(text).map_err(|error| CliError::failed(format!("the master key in {place}: {error}")))
}

/// A file may add generations, or lack old ones as after `dfsctl key prune`. Both at once would skip the rotation between them.
fn check_successor(old: &str, new: &str) -> Result<(), CliError> {
    let (old, new) = (parse(old, "the Secret")?, parse(new, "the file")?);
    let oldest = new.iter().next().map_or(0, |key| key.generation).min(old.newest().generation);
    let adds = new.newest().generation > old.newest().generation;
    let mut needed = old.iter().filter(|key| adds || key.generation >= oldest);
    match needed.find(|key| !new.get(key.generation).is_ok_and(|other| other.id() == key.id())) {
        None => Ok(()),
        Some(key) => Err(refusal(format!(
            "the file lacks generation {} of the Secret's master key",
            key.generation
        ))
        .with_hint(
            "it is of another cluster, or outdated: start from a new `dfsctl kubernetes recovery-kit`",
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::super::keys::tests::installed;
    use super::*;
    use crate::pki::kit::RecoveryKit;

    #[test]
    fn the_kit_opens_and_is_never_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let (dir, secrets) = (folder.path().join("kit"), installed().0);
        let cluster = write_kit(&secrets, &dir).unwrap();
        assert_eq!(write_kit(&secrets, &dir).unwrap(), cluster);
        assert!(write_kit(&installed().0, &dir).unwrap_err().message.contains("differs"));
        let kit = RecoveryKit::open(&dir).unwrap();
        assert_eq!(kit.root.cluster().to_string(), cluster);
        assert_eq!(std::fs::metadata(kit.master_key_file()).unwrap().permissions().mode() & 0o777, 0o600);
        let config = dfs_client::Config::from_file(dir.join("client/dfsctl.toml")).unwrap();
        assert_eq!(config.metadata[2], "metadata-2.metadata.dfs.svc:8080");
        let two_releases = [secrets, installed().0].concat();
        assert!(write_kit(&two_releases, &dir).unwrap_err().message.contains("several"));
    }

    #[test]
    fn the_secret_takes_only_the_next_state_of_its_own_key() {
        let file = |generations: &[u32], cluster: u32| {
            let lines: Vec<String> = generations
                .iter()
                .map(|number| format!("{number}:{}", format!("{cluster}{number}").repeat(32)))
                .collect();
            lines.join("\n")
        };
        let accepts = |old: &[u32], new: &[u32]| check_successor(&file(old, 1), &file(new, 1)).is_ok();
        assert!(accepts(&[1], &[1]) && accepts(&[1], &[1, 2]) && accepts(&[1, 2], &[2]));
        assert!(!accepts(&[1], &[2]) && !accepts(&[1, 2], &[1]) && !accepts(&[1, 2], &[2, 3]));
        assert!(!accepts(&[1, 2, 3], &[1, 3]));
        assert!(check_successor(&file(&[1], 1), &file(&[1, 2], 2)).is_err());
    }
}
