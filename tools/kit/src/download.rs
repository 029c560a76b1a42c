//! Writes the content of a file of the cluster into a local file.

use dfs_client::{Progress, ReadStream};
use futures::TryStreamExt as _;

use crate::safe_write::NewFile;
use crate::{CliError, blocking};

/// Writes all of a stream into `out`, which is to be called `name`.
pub async fn receive(
    stream: &mut ReadStream,
    mut out: NewFile,
    name: &str,
    progress: &Progress,
) -> Result<NewFile, CliError> {
    progress.add_total(stream.length);
    while let Some(bytes) = stream.try_next().await? {
        let length = bytes.len() as u64;
        let written = blocking(move || out.write(&bytes).map(|()| out)).await?;
        out = written.map_err(|error| CliError::io(format_args!("writing {name}"), error))?;
        progress.add_done(length);
    }
    Ok(out)
}
