//! `dfsctl chunk`: the parts of a put and a get that curl cannot do, and where a chunk is.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Subcommand;
use dfs_client::{Client, FileRef};
use dfs_types::limits::{MAX_CHUNK_BYTES, chunk_bytes_at};
use dfs_types::{ChunkId, FileId, UploadId};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::file::address::Address;
use crate::file::get::copy_to_stdout;
use crate::{CliError, Context, blocking, text_file};

/// Send one chunk of a plan, read one chunk of a file, or show where a chunk is
#[derive(clap::Args, Debug)]
pub(crate) struct ChunkArgs {
    #[command(subcommand)]
    command: ChunkCommand,
}

#[derive(Subcommand, Debug)]
enum ChunkCommand {
    /// Seal FILE as one chunk of an upload that curl began, send it, and print what commit_upload wants
    #[command(
        after_help = "Example:\n  dfsctl curl -X POST -d '{\"path\":\"/docs/big\",\"size\":4194304}' /init_upload > plan.json\n  dfsctl chunk put --plan plan.json --index 0 first-4-MiB"
    )]
    Put {
        /// The answer of POST /init_upload
        #[arg(long, value_name = "FILE")]
        plan: PathBuf,
        /// Which chunk of the file this is
        #[arg(long)]
        index: u32,
        /// The chunk's plaintext, of exactly the planned size; - for standard input
        file: PathBuf,
    },
    /// Fetch one chunk from a chunk server, verify it, and print its plaintext to standard output
    #[command(
        after_help = "Example:\n  dfsctl curl '/stat?path=/docs/big' > stat.json\n  dfsctl chunk get --stat stat.json --index 0 > first-4-MiB"
    )]
    Get {
        /// The response of GET /stat or GET /files/ID. It fixes the version that is read
        #[arg(long, value_name = "FILE")]
        stat: PathBuf,
        /// Which chunk of the file to read
        #[arg(long)]
        index: u32,
    },
    /// Where the copies of a chunk are
    Locations {
        /// 64 hex digits
        chunk: String,
        /// A file that has the chunk
        #[arg(long, value_name = "ADDRESS")]
        file: Option<String>,
        /// Admin: ask this node whether it has the chunk, and count its copy if so
        #[arg(long, value_name = "NODE")]
        add: Option<String>,
    },
}

/// The part of the answer that is needed here. The rest is asked for again, because its grants may have expired, and
/// it lists only some of the chunks of a large file.
#[derive(Deserialize)]
struct Plan {
    upload_id: String,
}

#[derive(Deserialize)]
struct Stat {
    file_id: String,
    version: u64,
    inline: bool,
    chunk_count: u32,
    chunks: Vec<ListedChunk>,
}

#[derive(Deserialize)]
struct ListedChunk {
    index: u32,
    chunk_id: String,
    offset: u64,
}

pub(crate) async fn run(args: ChunkArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    match args.command {
        ChunkCommand::Put { plan, index, file } => put(&client, &plan, index, &file, context).await,
        ChunkCommand::Get { stat, index } => get(&client, &stat, index).await,
        ChunkCommand::Locations { chunk, file, add } => {
            let chunk: ChunkId = chunk.parse()?;
            let file =
                file.map(|file| Address::parse(&file)?.file()).transpose()?.as_ref().map(FileRef::from);
            let found = match add {
                Some(node) => client.put_chunk_location(chunk, file, &node).await?,
                None => client.chunk_locations(chunk, file).await?,
            };
            let value = admin_json::ChunkCopies::from(&found);
            context.output.result(&value, || {
                let lines = found.locations.iter().map(|location| {
                    let doubt = if location.doubted { "  doubted" } else { "" };
                    format!(
                        "{}  {}  {}{doubt}",
                        location.node_id,
                        location.domain,
                        crate::file::stat::state(location.node_state)
                    )
                });
                let head = format!("{} of {} copies", found.present, found.wanted);
                std::iter::once(head).chain(lines).collect::<Vec<_>>().join("\n")
            })
        }
    }
}

async fn put(
    client: &Client,
    plan: &Path,
    index: u32,
    file: &Path,
    context: &Context,
) -> Result<(), CliError> {
    let upload: UploadId = saved_response::<Plan>(plan, "POST /init_upload")?.upload_id.parse()?;
    // An upload that was begun over gRPC may have no size, and then it has no plan.
    let planned = client.upload_size(upload).await?.map(|size| planned_chunk(size, index)).transpose()?;
    let most = planned.map_or(MAX_CHUNK_BYTES, |(_, size)| size);
    let (name, plain) = read_input(file, most + 1).await?;
    let length = plain.len() as u64;
    let found = if length > most { format!("{name} has more") } else { format!("{name} has {length}") };
    match planned {
        Some((offset, size)) if length != size => {
            return Err(CliError::usage(format!("chunk {index} is planned with {size} bytes, but {found}"))
                .with_hint(format!(
                    "give the {size} bytes at offset {offset}, or begin another upload with the file's true size"
                )));
        }
        None if length == 0 || length > most => {
            return Err(CliError::usage(format!("a chunk has 1 to {most} bytes, but {found}")));
        }
        _ => {}
    }
    let done = client.put_chunk(upload, index, plain.into()).await?;
    // Always JSON: it is meant for commit_upload.
    context.output.line(
        &json!({
            "index": done.index,
            "chunk_id": done.chunk_id.to_string(),
            "size": done.size,
            "secret": STANDARD.encode(done.secret.expose()),
            "receipts": done.receipts.iter().map(|receipt| STANDARD.encode(receipt)).collect::<Vec<_>>(),
        })
        .to_string(),
    )
}

/// The offset and the size that `/init_upload` plans for this chunk of a file.
fn planned_chunk(file_size: u64, index: u32) -> Result<(u64, u64), CliError> {
    let offsets = std::iter::successors(Some(0), |offset| Some(offset + chunk_bytes_at(*offset)));
    let mut offsets = offsets.take_while(|offset| *offset < file_size);
    let count = offsets.clone().count();
    let offset = offsets.nth(index as usize).ok_or_else(|| no_such_chunk(index, count, "the upload"))?;
    Ok((offset, chunk_bytes_at(offset).min(file_size - offset)))
}

/// The name of a file or pipe for messages, and at most so many of its bytes.
async fn read_input(file: &Path, limit: u64) -> Result<(String, Vec<u8>), CliError> {
    let file = (file != Path::new("-")).then(|| file.to_owned());
    let name = file.as_ref().map_or("standard input".to_owned(), |file| file.display().to_string());
    let read = blocking(move || {
        let input: Box<dyn Read> = match file {
            Some(file) => Box::new(File::open(file)?),
            None => Box::new(io::stdin()),
        };
        let mut bytes = Vec::new();
        input.take(limit).read_to_end(&mut bytes).map(|_| bytes)
    });
    let bytes = read.await?.map_err(|error| CliError::io(format_args!("reading {name}"), error))?;
    Ok((name, bytes))
}

async fn get(client: &Client, stat: &Path, index: u32) -> Result<(), CliError> {
    let Stat { file_id, version, inline, chunk_count, chunks } = saved_response(stat, "GET /stat")?;
    let Some(chunk) = chunks.iter().find(|chunk| chunk.index == index) else {
        return Err(match inline {
            true => CliError::usage(format!("the file in {} has no chunks", stat.display()))
                .with_hint("small files are stored in the metadata: read them with `dfsctl cat`"),
            false if index >= chunk_count => no_such_chunk(index, chunk_count as usize, "the file"),
            false => CliError::usage(format!("{} does not list chunk {index}", stat.display()))
                .with_hint(format!("repeat the request with version={version}&first_chunk={index}")),
        });
    };
    let file = client.pin_file(FileRef::from(file_id.parse::<FileId>()?).at_version(version)).await?;
    copy_to_stdout(file.read_chunk(chunk.offset, chunk.chunk_id.parse()?).await?).await
}

fn no_such_chunk(index: u32, count: usize, owner: &str) -> CliError {
    CliError::usage(match count.checked_sub(1) {
        Some(last) => format!("there is no chunk {index}: {owner} has the chunks 0 to {last}"),
        None => format!("there is no chunk {index}: {owner} is empty"),
    })
}

/// Reads what curl saved. That is a problem document if the request was refused.
fn saved_response<T: DeserializeOwned>(file: &Path, request: &str) -> Result<T, CliError> {
    let text = text_file::read(file)?;
    serde_json::from_str(&text).map_err(|error| {
        let problem: Value = serde_json::from_str(&text).unwrap_or_default();
        let file = file.display();
        CliError::usage(match problem["detail"].as_str() {
            Some(detail) => format!("{file} holds an error, not the response of {request}: {detail}"),
            None => format!("{file} is not the response of {request}: {error}"),
        })
    })
}

#[cfg(test)]
mod tests {
    use dfs_types::limits::{GIB, MIB};

    use super::*;

    #[test]
    fn chunks_grow_after_the_first_gibibyte_and_the_last_one_has_the_rest() {
        let planned = |size, index| planned_chunk(size, index).ok();
        assert_eq!(planned(2 * GIB, 255), Some((GIB - 4 * MIB, 4 * MIB)));
        assert_eq!(planned(2 * GIB, 256), Some((GIB, 16 * MIB)));
        assert_eq!(planned(GIB + 1, 256), Some((GIB, 1)));
        assert_eq!([planned(GIB, 256), planned(0, 0), planned(1, u32::MAX)], [None; 3]);
    }
}
