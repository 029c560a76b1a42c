//! `dfsctl ipfs publications`: what is published.

use dfs_client::v1::{DagProfile, ListPublicationsRequest, PublicationInfo};
use dfs_client::{DfsError, ErrorCode};
use ipfs_content::Cid;
use serde_json::{Value, json};

use super::published_cid;
use crate::file::address::Address;
use crate::{CliError, Context, format, table};

/// List what is published, with its CIDs
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl ipfs publications\n  dfsctl ipfs publications dfs://nft/metadata/\n  dfsctl ipfs publications --output json | jq -r '.publications[] | select(.folder) | .cid'"
)]
pub(crate) struct PublicationsArgs {
    /// Only what is at dfs://BUCKET/PREFIX and below [default: all buckets that you can list]
    #[arg(value_name = "ADDRESS")]
    address: Option<String>,
}

pub(crate) async fn run(args: PublicationsArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let prefixes = match &args.address {
        Some(address) => vec![Address::parse(address)?.path()],
        None => client.buckets().await?.iter().map(|bucket| format!("/{}/", bucket.name)).collect(),
    };
    let mut found = Vec::new();
    for prefix in prefixes {
        let request = ListPublicationsRequest { prefix, follow_renames: true, ..Default::default() };
        match client.all_publications(request).await {
            Ok(mut publications) => found.append(&mut publications),
            // Somebody has shared the bucket, but not the names in it. To this user it looks as if there were none.
            Err(DfsError { code: ErrorCode::PermissionDenied | ErrorCode::BucketNotFound, .. })
                if args.address.is_none() => {}
            Err(error) => return Err(error.into()),
        }
    }
    let value = json!({ "publications": found.iter().map(publication_json).collect::<Vec<_>>() });
    context.output.result(&value, || {
        if found.is_empty() {
            context.output.note("nothing is published: `dfsctl ipfs add FILE` stores and publishes a file");
            return String::new();
        }
        let row = |publication: &PublicationInfo| {
            let value = publication_json(publication);
            let text = |name: &str| value[name].as_str().unwrap_or("-").to_owned();
            let state = match publication {
                PublicationInfo { deleted: true, .. } => "deleted",
                one if one.stored_bytes < one.data_bytes => "broken off",
                PublicationInfo { current: true, .. } => "current",
                _ => "older version",
            };
            [
                text("cid"),
                format::printable(&text("path")),
                format::size(publication.size),
                state.to_owned(),
                publication.user.clone(),
                text("published_at"),
            ]
        };
        let header = ["CID", "PATH", "SIZE", "STATE", "USER", "PUBLISHED"];
        table::table(header, &["USER", "PUBLISHED", "STATE", "SIZE"], found.iter().map(row))
    })
}

pub(super) fn publication_json(publication: &PublicationInfo) -> Value {
    json!({
        "cid": published_cid(publication).as_ref().map(Cid::to_string),
        "path": format!("dfs:/{}", publication.path),
        "published_as": (!publication.published_as.is_empty()).then(|| format!("dfs:/{}", publication.published_as)),
        "folder": publication.folder,
        "version": (!publication.folder).then_some(publication.version),
        "profile": DagProfile::try_from(publication.profile).unwrap_or_default().word(),
        "size": publication.size,
        "dag_size": publication.dag_size,
        "data_bytes": publication.data_bytes,
        "complete": publication.stored_bytes >= publication.data_bytes,
        "current": publication.current,
        "deleted": publication.deleted,
        "user": publication.user,
        "published_at": format::time(publication.unix_ms),
    })
}
