//! How dfsctl reads the master keys from a [`MasterKeySource`], and what an approval passes on to a new metadata server.

use std::path::PathBuf;

use chunk_format::keys::{Master, Masters};
use dfs_client::v1;
use server_kit::MasterKeySource;
use zeroize::Zeroizing;

use crate::machine::installed;
use crate::{CliError, Context, Exit, text_file};

/// Begins an envelope that has only the id of the key. It is not UTF-8, so release 0.10 refuses it and installs nothing.
const ID_ONLY: &[u8] = b"\xffkey id ";

/// What the flags of a command name, or else the settings of this machine's metadata server, or the variable of `dfsctl serve`,
/// or the file beside the dfsctl.toml in use.
pub(crate) fn named_or_installed(
    file: Option<PathBuf>,
    command: Option<&str>,
    context: &Context,
) -> Option<MasterKeySource> {
    let of_line = |line: &str| MasterKeySource::Command(MasterKeySource::command(line));
    let named = file.map(MasterKeySource::File).or(command.map(of_line));
    named
        .or_else(installed::master_key_source)
        .or_else(|| crate::serve::key_command().as_deref().map(of_line))
        .or_else(|| beside_config(context).map(MasterKeySource::File))
}

/// As in the folder of `dfsctl serve`, and in both kinds of recovery kit.
fn beside_config(context: &Context) -> Option<PathBuf> {
    let config = context.config_file().ok()?;
    let in_kit = ["../authority/master.key", "../master.key"].map(|name| config.with_file_name(name));
    let in_kit = in_kit.into_iter().filter(|file| file.with_file_name("ca.pem").exists());
    [config.with_file_name("master.key")].into_iter().chain(in_kit).find(|file| file.exists())
}

/// The text, and its keys. Unlike a server, dfsctl takes a file of any owner and mode.
pub(crate) async fn read(source: &MasterKeySource) -> Result<(Zeroizing<String>, Masters), CliError> {
    let text = match source {
        MasterKeySource::File(file) => text_file::read(file)?,
        MasterKeySource::Command(command) => Box::pin(command.run()).await?,
    };
    let masters = Masters::parse(&text).map_err(|error| CliError::usage(format!("{source}: {error}")))?;
    Ok((text, masters))
}

/// Master keys among which is the one with which the cluster wraps now.
pub(crate) struct ClusterKeys {
    pub current: Master,
    /// The plaintext of a join's envelope. A key that a command holds does not travel, so no joiner can write it to a disk.
    pub delivery: Zeroizing<Vec<u8>>,
}

impl ClusterKeys {
    pub async fn read(source: &MasterKeySource, status: &v1::EnrollmentStatus) -> Result<Self, CliError> {
        let (text, masters) = read(source).await?;
        let current = masters.with_id(&status.master_key_id).cloned().ok_or_else(|| {
            let error = CliError::failed(format!("{source} lacks this cluster's current master key"));
            CliError { exit: Exit::Denied, ..error }.with_hint("it is of another cluster, or from before a rotation: compare `dfsctl key status` with `dfsctl key ls FILE`")
        })?;
        let delivery = match source {
            MasterKeySource::File(_) => text.as_bytes().to_vec(),
            MasterKeySource::Command(_) => [ID_ONLY, &current.id()[..]].concat(),
        };
        Ok(Self { current, delivery: Zeroizing::new(delivery) })
    }
}

/// What a joining machine finds in its envelope.
pub(crate) enum KeyDelivery {
    File(Zeroizing<String>),
    Id([u8; 16]),
}

impl KeyDelivery {
    pub fn decode(plaintext: &[u8]) -> Result<Self, CliError> {
        match plaintext.strip_prefix(ID_ONLY).and_then(|id| <[u8; 16]>::try_from(id).ok()) {
            Some(id) => Ok(Self::Id(id)),
            None => text_file::decode(plaintext)
                .map(Self::File)
                .map_err(|error| CliError::io("reading the master key file", error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_key_that_a_command_holds_does_not_travel() {
        let (file, line) = (tempfile::NamedTempFile::new().unwrap(), format!("1:{}", "5a".repeat(32)));
        std::fs::write(file.path(), &line).unwrap();
        let id = Masters::parse(&line).unwrap().newest().id();
        let status = v1::EnrollmentStatus { master_key_id: id.to_vec().into(), ..Default::default() };
        let delivery = async |source: MasterKeySource| {
            ClusterKeys::read(&source, &status).await.map(|keys| keys.delivery)
        };
        let command =
            |line: &str| MasterKeySource::Command(MasterKeySource::command(&format!("echo {line}")));

        let sent = delivery(MasterKeySource::File(file.path().into())).await.unwrap();
        assert!(matches!(KeyDelivery::decode(&sent), Ok(KeyDelivery::File(text)) if *text == line));
        let sent = delivery(command(&line)).await.unwrap();
        assert!(matches!(KeyDelivery::decode(&sent), Ok(KeyDelivery::Id(found)) if found == id));
        assert!(text_file::decode(&sent).is_err(), "release 0.10 would write it to master.key");
        assert_eq!(delivery(command(&line.replace("5a", "5b"))).await.unwrap_err().exit, Exit::Denied);
    }
}
