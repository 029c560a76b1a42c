//! `dfsctl bucket rm`, and what becomes of a deleted bucket: `ls --deleted`, `restore` and `purge`.

use dfs_client::{Client, DfsError, ErrorCode, v1};
use dfs_types::BucketId;
use dfsctl_kit::countdown::Countdown;
use serde_json::json;

use super::bucket_json;
use crate::{CliError, Context, flag_values, format, table};

/// Remove a bucket that has no files left
///
/// Its name is free at once. If its trash has files, `dfsctl bucket restore` brings it back until they have expired.
#[derive(clap::Args, Debug)]
pub(super) struct RmArgs {
    #[arg(value_parser = flag_values::bucket)]
    name: String,
    /// Also delete its trash for good, so that it cannot be restored. Only for its owner and administrators
    #[arg(long)]
    purge_trash: bool,
    #[command(flatten)]
    countdown: Countdown,
}

/// Bring back a deleted bucket with its trash
///
/// The bucket returns private: without links, grants, policy, website or rules. `dfsctl restore -r` then brings its files back.
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl bucket restore photos\n  dfsctl bucket restore photos --as old-photos"
)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    deleted: DeletedName,
    /// Give it this name
    #[arg(long = "as", value_name = "NEW", value_parser = flag_values::bucket)]
    new_name: Option<String>,
}

/// Destroy a deleted bucket and all files in its trash, for good
#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:\n  dfsctl bucket purge photos")]
pub(super) struct PurgeArgs {
    #[command(flatten)]
    deleted: DeletedName,
    #[command(flatten)]
    countdown: Countdown,
}

#[derive(clap::Args, Debug)]
struct DeletedName {
    #[arg(value_parser = flag_values::bucket)]
    name: String,
    /// Which one, if several deleted buckets have this name: `dfsctl bucket ls --deleted` shows their ids
    #[arg(long, value_name = "BUCKET_ID")]
    id: Option<BucketId>,
}

impl DeletedName {
    async fn find(&self, client: &Client) -> Result<v1::DeletedBucket, CliError> {
        let mut found = client.deleted_buckets().await?;
        found.retain(|bucket| {
            bucket.name == self.name && self.id.is_none_or(|id| bucket.bucket_id.as_ref() == id.as_bytes())
        });
        if found.len() > 1 {
            let message = format!("{} deleted buckets have the name {}", found.len(), self.name);
            return Err(CliError::usage(message)
                .with_hint("name one with --id: `dfsctl bucket ls --deleted` shows their ids"));
        }
        found.pop().ok_or_else(|| {
            let with_id = if self.id.is_some() { " with this id" } else { "" };
            let message = format!("there is no deleted bucket {}{with_id}", self.name);
            CliError::from(DfsError::new(ErrorCode::BucketNotFound, message)).with_hint(
                "`dfsctl bucket ls --deleted` lists your deleted buckets. One is gone once its trash is empty",
            )
        })
    }
}

pub(super) async fn rm(args: RmArgs, client: &Client, context: &Context) -> Result<(), CliError> {
    let RmArgs { name, purge_trash, countdown } = args;
    let deleted = if purge_trash {
        let plan = format!(
            "if the bucket {name} has only deleted files, this removes it, and deletes them for good"
        );
        countdown.announce(context, &plan).await?;
        client.delete_bucket_with_trash(&name).await
    } else {
        client.delete_bucket(&name).await
    };
    match deleted {
        Err(error) if error.code == ErrorCode::BucketNotEmpty => {
            Err(CliError::from(error).with_hint(what_is_left(client, &name, purge_trash).await))
        }
        done => show_deletion(&name, &done?, context),
    }
}

/// What to know before a bucket is emptied. The cluster's own message is about the first name in the bucket. If that file
/// was deleted, it does not say that there are others, which nobody deleted.
async fn what_is_left(client: &Client, name: &str, purge_trash: bool) -> String {
    let usage = client.bucket(name).await.ok().and_then(|bucket| bucket.usage);
    let current =
        usage.filter(|usage| !usage.counting).and_then(|usage| usage.stored).map(|stored| stored.files);
    let left = match current {
        Some(0) if purge_trash => {
            "all files in it are deleted, but --purge-trash needs feature level 12 and the right to purge every file".to_owned()
        }
        Some(0) => format!(
            "all files in it are deleted, and are kept for a while: `dfsctl bucket rm --purge-trash {name}` removes it with them"
        ),
        Some(count) => format!("files, past versions and delete markers in it: {count}"),
        None => format!("`dfsctl ls -r dfs://{name}/` shows the files in it that nobody has deleted"),
    };
    format!(
        "{left}. `dfsctl rm -r --purge dfs://{name}/` deletes for good all in it that no lock or policy protects"
    )
}

fn show_deletion(name: &str, done: &v1::DeleteBucketResponse, context: &Context) -> Result<(), CliError> {
    let erased = (done.erased_unix_ms > 0).then(|| format::time(done.erased_unix_ms));
    if let Some(erased) = &erased {
        context.output.note(format!(
            "the key of {name} is destroyed. Logs and snapshots of the metadata servers may have it until {erased}, \
             wrapped by the master key. Backups that were made before have it until you delete them."
        ));
    }
    if done.kept_versions > 0 {
        context.output.note(format!(
            "the trash of {name} stays until it has expired. Until then `dfsctl bucket restore {name}` brings the bucket \
             back, and `dfsctl bucket purge {name}` destroys it"
        ));
    }
    let value = json!({
        "name": name,
        "position": done.position,
        "key_erased_by": erased,
        "kept_versions": done.kept_versions,
    });
    context.output.result(&value, String::new)
}

pub(super) async fn list(client: &Client, context: &Context) -> Result<(), CliError> {
    let buckets = client.deleted_buckets().await?;
    let as_json = |bucket: &v1::DeletedBucket| {
        let trash = bucket.trash.unwrap_or_default();
        json!({
            "name": bucket.name,
            "bucket_id": format::id(&bucket.bucket_id),
            "owner_name": bucket.owner_name,
            "deleted_at": format::time(bucket.deleted_unix_ms),
            "keep": format::exact_duration(bucket.keep_ms),
            "trash_versions": trash.files,
            "trash_bytes": trash.bytes,
        })
    };
    let row = |bucket: &v1::DeletedBucket| {
        let trash = bucket.trash.unwrap_or_default();
        [
            bucket.name.clone(),
            format::time(bucket.deleted_unix_ms),
            format::exact_duration(bucket.keep_ms),
            format::size(trash.bytes),
            trash.files.to_string(),
            bucket.owner_name.clone(),
            format::id(&bucket.bucket_id),
        ]
    };
    context.output.result(&json!({ "buckets": buckets.iter().map(as_json).collect::<Vec<_>>() }), || {
        if buckets.is_empty() {
            context.output.note("there is no deleted bucket that you can restore");
            return String::new();
        }
        let header = ["BUCKET", "DELETED", "RETENTION", "SIZE", "VERSIONS", "OWNER", "ID"];
        table::table(header, &["RETENTION", "OWNER"], buckets.iter().map(row))
    })
}

pub(super) async fn restore(args: RestoreArgs, client: &Client, context: &Context) -> Result<(), CliError> {
    let deleted = args.deleted.find(client).await?;
    let name = args.new_name.as_ref().unwrap_or(&deleted.name);
    let bucket = client.restore_bucket(&deleted, name).await.map_err(|error| match error.code {
        ErrorCode::AlreadyExists => CliError::from(error).with_hint("give the new name with --as"),
        _ => CliError::from(error),
    })?;
    context.output.note(format!(
        "{name} is back, private and without its policy and rules. Its files are still in its trash, and go on expiring: \
         `dfsctl restore -r dfs://{name}/` brings them back"
    ));
    context.output.result(&bucket_json(&bucket), || format!("dfs://{name}/"))
}

pub(super) async fn purge(args: PurgeArgs, client: &Client, context: &Context) -> Result<(), CliError> {
    let deleted = args.deleted.find(client).await?;
    let trash = deleted.trash.unwrap_or_default();
    let plan = format!(
        "This destroys the bucket {} that was deleted at {}, with the file versions in its trash: {}, {}.",
        deleted.name,
        format::time(deleted.deleted_unix_ms),
        trash.files,
        format::size(trash.bytes),
    );
    args.countdown.announce(context, &plan).await?;
    show_deletion(&deleted.name, &client.purge_bucket(&deleted).await?, context)
}
