//! `dfsctl upload`: multipart uploads that nobody has completed yet. S3 tools leave them behind when they are interrupted.

use clap::Subcommand;
use dfs_client::{Client, DfsError, ErrorCode, UploadId, v1};
use dfsctl_kit::countdown::Countdown;
use serde_json::{Value, json};

use crate::file::address::Address;
use crate::{CliError, Context, format, table};

/// List and end multipart uploads that are not complete, as S3 tools leave them when they are interrupted
#[derive(clap::Args, Debug)]
pub(crate) struct UploadArgs {
    #[command(subcommand)]
    command: UploadCommand,
}

#[derive(Subcommand, Debug)]
enum UploadCommand {
    /// List the open multipart uploads of a bucket, a directory or a file
    Ls {
        /// dfs://BUCKET/ or dfs://BUCKET/KEY
        #[arg(value_name = "PATH")]
        path: String,
        /// Also how many parts each has, and their size
        #[arg(long, short)]
        long: bool,
    },
    /// End multipart uploads, and delete their parts
    Rm {
        /// The id that `dfsctl upload ls` shows, or dfs://BUCKET/KEY for all uploads of this file
        #[arg(value_name = "ID|PATH")]
        upload: String,
        /// End all uploads below a directory
        #[arg(long, short)]
        recursive: bool,
        #[command(flatten)]
        countdown: Countdown,
    },
}

/// The parts that an upload has.
#[derive(Clone, Copy, Default)]
struct Parts {
    count: u64,
    bytes: u64,
}

pub(crate) async fn run(args: UploadArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    match args.command {
        UploadCommand::Ls { path, long } => {
            let mut found = Vec::new();
            for upload in under(&client, &Address::parse(&path)?).await? {
                let parts = if long { parts(&client, &upload).await? } else { None };
                found.push((upload, parts));
            }
            let list: Vec<_> = found.iter().map(|(upload, parts)| upload_json(upload, *parts)).collect();
            context.output.result(&json!({ "uploads": list }), || show(&found, long))
        }
        UploadCommand::Rm { upload, recursive, countdown } => {
            let (mut ended, mut left) = (Vec::new(), None);
            let uploads = meant(&client, &upload, recursive).await?;
            if recursive && !uploads.is_empty() {
                let plan = format!(
                    "This will end {} uploads below {upload}, and delete their parts.",
                    uploads.len()
                );
                countdown.announce(context, &plan).await?;
            }
            for upload in uploads {
                match client.abort_multipart(id_of(&upload)?).await {
                    Err(error) if error.code == ErrorCode::UploadNotFound => left = Some(upload),
                    done => {
                        done?;
                        ended.push(upload);
                    }
                }
            }
            let list: Vec<_> = ended.iter().map(|upload| upload_json(upload, None)).collect();
            context.output.result(&json!({ "uploads": list }), || {
                let lines = ended.iter().map(|upload| format!("ended an upload of {}", shown(upload)));
                lines.collect::<Vec<_>>().join("\n")
            })?;
            left.map_or(Ok(()), |upload| Err(not_ended(&upload)))
        }
    }
}

fn not_ended(upload: &v1::MultipartInfo) -> CliError {
    let message = format!("upload {} of {} was not ended", format::id(&upload.upload_id), shown(upload));
    CliError::from(DfsError::new(ErrorCode::UploadNotFound, message)).with_hint(format!(
        "somebody has completed it meanwhile, or only {} and those who manage the bucket can end it",
        upload.owner_name
    ))
}

fn show(found: &[(v1::MultipartInfo, Option<Parts>)], long: bool) -> String {
    let row = |(upload, _): &(v1::MultipartInfo, Option<Parts>)| {
        let begun = format::time(upload.created_unix_ms);
        [format::id(&upload.upload_id), shown(upload), upload.owner_name.clone(), begun]
    };
    if !long {
        return table::table(["ID", "FOR", "USER", "BEGUN"], &["USER", "BEGUN"], found.iter().map(row));
    }
    let long_row = |one: &(v1::MultipartInfo, Option<Parts>)| {
        let [id, path, user, begun] = row(one);
        let known = one.1.map(|parts| (parts.count.to_string(), format::size(parts.bytes)));
        let (count, size) = known.unwrap_or_else(|| ("-".to_owned(), "-".to_owned()));
        [id, path, count, size, user, begun]
    };
    let header = ["ID", "FOR", "PARTS", "SIZE", "USER", "BEGUN"];
    table::table(header, &["USER", "BEGUN", "PARTS"], found.iter().map(long_row))
}

fn id_of(upload: &v1::MultipartInfo) -> Result<UploadId, CliError> {
    Ok(UploadId::from_slice(&upload.upload_id)?)
}

fn shown(upload: &v1::MultipartInfo) -> String {
    format::printable(&format!("dfs:/{}", upload.path))
}

/// Whether a file with this path is at the address or below it.
fn is_under(address: &Address, path: &str) -> bool {
    let key = path.strip_prefix(&format!("/{}/", address.bucket));
    key.is_some_and(|key| key == address.key || key.starts_with(&address.prefix()))
}

/// All open multipart uploads of the file at this address, and of the files below it.
async fn under(client: &Client, address: &Address) -> Result<Vec<v1::MultipartInfo>, CliError> {
    let mut wanted = v1::ListMultipartsRequest {
        bucket: address.bucket.clone(),
        prefix: address.key.clone(),
        ..Default::default()
    };
    let mut found = Vec::new();
    loop {
        let page = client.multiparts(wanted.clone()).await?;
        if let Some(last) = page.uploads.last() {
            wanted.after_key = Address::parse(&last.path)?.key;
            wanted.after_upload = last.upload_id.clone();
        }
        let goes_on = page.more && !page.uploads.is_empty();
        found.extend(page.uploads.into_iter().filter(|upload| is_under(address, &upload.path)));
        if !goes_on {
            return Ok(found);
        }
    }
}

/// The uploads that somebody names by their id or by a path.
async fn meant(client: &Client, text: &str, recursive: bool) -> Result<Vec<v1::MultipartInfo>, CliError> {
    let not_found = |message: String| {
        let error = DfsError::new(ErrorCode::NotFound, message);
        CliError::from(error).with_hint("`dfsctl upload ls dfs://BUCKET/` lists the open uploads of a bucket")
    };
    if let Ok(id) = text.parse::<UploadId>() {
        let upload = client.parts(id, 0, 1).await?.upload;
        return Ok(vec![upload.ok_or_else(|| not_found(format!("there is no upload {text}")))?]);
    }
    let address = Address::parse(text)?;
    if !recursive {
        address.file()?;
    }
    let mut found = under(client, &address).await?;
    if !recursive {
        let path = format!("/{}/{}", address.bucket, address.key);
        found.retain(|upload| upload.path == path);
        if found.is_empty() {
            return Err(not_found(format!("no multipart upload of {address} is open")));
        }
    }
    Ok(found)
}

/// None: the upload was completed or ended meanwhile, or only the user who began it may see its parts.
async fn parts(client: &Client, upload: &v1::MultipartInfo) -> Result<Option<Parts>, CliError> {
    let (id, mut all, mut after) = (id_of(upload)?, Parts::default(), 0);
    loop {
        let page = match client.parts(id, after, 0).await {
            Err(error) if error.code == ErrorCode::UploadNotFound => return Ok(None),
            page => page?,
        };
        all.count += page.parts.len() as u64;
        all.bytes += page.parts.iter().map(|part| part.size).sum::<u64>();
        match page.parts.last() {
            Some(last) if page.more => after = last.number,
            _ => return Ok(Some(all)),
        }
    }
}

fn upload_json(upload: &v1::MultipartInfo, parts: Option<Parts>) -> Value {
    json!({
        "upload_id": format::id(&upload.upload_id),
        "path": format!("dfs:/{}", upload.path),
        "user": upload.owner_name,
        "created_at": format::time(upload.created_unix_ms),
        "parts": parts.map(|parts| parts.count),
        "bytes": parts.map(|parts| parts.bytes),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_are_found_at_an_address_and_below_it() {
        let under = |address: &str, path: &str| is_under(&Address::parse(address).unwrap(), path);
        for (address, path) in [
            ("dfs://photos/", "/photos/a"),
            ("dfs://photos", "/photos/a/b"),
            ("dfs://photos/a", "/photos/a"),
            ("dfs://photos/a", "/photos/a/b"),
            ("dfs://photos/a/", "/photos/a/b"),
        ] {
            assert!(under(address, path), "{address} {path}");
        }
        assert!(!under("dfs://photos/a", "/photos/ab") && !under("dfs://photos/a/", "/photos/a"));
    }
}
