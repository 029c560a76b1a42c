//! `dfsctl ipfs status`: what the cluster knows of some content.

use dfs_client::v1::{ChunkLocations, FileInfo, ListPublicationsRequest, PublicationInfo};
use dfs_client::{Client, ErrorCode, FileRef};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use ipfs_content::{Cid, Item};
use ipfs_format::digest_of;
use serde_json::{Value, json};

use super::publications::publication_json;
use super::{Gateway, cid_of, look, must_be_content, pin};
use crate::{CliError, Context, format, table};

/// The copies of so many files of a folder are looked at. Each file takes a call.
const MOST_FILES: usize = 10_000;
/// Calls at once.
const TOGETHER: usize = 16;

/// Show content by its CID: its size, whether it is here, pinned or published, and where its copies are
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl ipfs status QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn\n  dfsctl ipfs status ipfs://CID/cat.jpg\n\n`dfsctl status` shows the cluster, and `dfsctl stat` a file by its name."
)]
pub(crate) struct StatusArgs {
    /// A CID, or an address such as ipfs://CID/path
    #[arg(value_name = "CID")]
    pub(super) content: String,
}

pub(crate) async fn run(content: &str, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let gateway = || Gateway::new(&client);
    let address = must_be_content(content)?;
    let cid = cid_of(&address, gateway).await?;
    let mut published = match digest_of(&cid) {
        Some(digest) => {
            let root = digest.to_vec().into();
            client
                .all_publications(ListPublicationsRequest {
                    root,
                    follow_renames: true,
                    ..Default::default()
                })
                .await?
        }
        None => Vec::new(),
    };
    // The owner of a deleted file sees that it was published, and nobody can read it any more.
    published.retain(|publication| !publication.deleted);
    // Of what others publish, or of a block inside of a file, only a gateway knows.
    let known = match published.first() {
        Some(one) => Known { size: Some(one.size), is_here: true, kind: kind_of(one) },
        None => ask_gateway(&gateway()?, &cid).await?,
    };
    let paths: Vec<_> = published.iter().map(|publication| publication.path.as_str()).collect();
    let is_pinned = pin::is_pinned(&client, &[cid, address.cid], &paths).await?;
    let mut places = Vec::new();
    for publication in &published {
        places.push(Place { copies: copies(&client, publication).await?, publication });
    }
    let value = json!({
        "cid": cid.to_string(),
        "kind": known.kind,
        "size": known.size,
        "local": known.is_here,
        "pinned": is_pinned,
        // A gateway has only what is published. It may be a part of a folder, or belong to somebody else.
        "published": known.is_here,
        "places": places.iter().map(Place::json).collect::<Vec<_>>(),
    });
    context.output.result(&value, || {
        let yes = |is: bool| String::from(if is { "yes" } else { "no" });
        let mut rows = vec![
            ["cid".to_owned(), cid.to_string()],
            ["kind".to_owned(), known.kind.to_owned()],
            ["size".to_owned(), known.size.map_or_else(|| "-".to_owned(), format::size)],
            ["local".to_owned(), yes(known.is_here)],
            ["pinned".to_owned(), yes(is_pinned)],
            ["published".to_owned(), yes(known.is_here)],
        ];
        rows.extend(places.iter().map(|place| ["stored as".to_owned(), place.text()]));
        table::fields(rows)
    })?;
    if !known.is_here {
        context.output.note(format!(
            "`dfsctl ipfs pin add {cid}` keeps it here; `dfsctl ipfs findprovs {cid}` names peers that have it"
        ));
    }
    Ok(())
}

struct Known {
    size: Option<u64>,
    is_here: bool,
    kind: &'static str,
}

fn kind_of(publication: &PublicationInfo) -> &'static str {
    if publication.folder { "folder" } else { "file" }
}

async fn ask_gateway(gateway: &Gateway, cid: &Cid) -> Result<Known, CliError> {
    let is_here = gateway.has(cid).await?;
    let (size, kind) = match look(gateway, cid).await? {
        Item::File { size } => (Some(size), "file"),
        Item::Folder => (None, "folder"),
        Item::Symlink(_) => (None, "link"),
        Item::Other => (None, "block"),
    };
    Ok(Known { size, is_here, kind })
}

/// Where some content is stored.
struct Place<'a> {
    publication: &'a PublicationInfo,
    copies: Copies,
}

/// The copies of a file, or of the files in a folder.
#[derive(Default)]
struct Copies {
    /// How many files were looked at.
    files: usize,
    /// Their chunk with the fewest copies. Small files have no chunks.
    worst_chunk: Option<ChunkLocations>,
    /// There are files that were not looked at.
    is_partial: bool,
}

impl Copies {
    fn add(&mut self, file: Option<FileInfo>) {
        let Some(file) = file else {
            self.is_partial = true;
            return;
        };
        self.files += 1;
        let chunks = self.worst_chunk.take().into_iter().chain(file.worst_chunk);
        self.worst_chunk = chunks.min_by_key(|chunk| chunk.present);
    }
}

async fn copies(client: &Client, publication: &PublicationInfo) -> Result<Copies, CliError> {
    let mut copies = Copies::default();
    if !publication.folder {
        copies.add(stat(client, publication.clone()).await?);
        return Ok(copies);
    }
    let prefix = format!("{}/", publication.path.trim_end_matches('/'));
    let (mut request, mut listed) = (ListPublicationsRequest { prefix, ..Default::default() }, 0);
    while listed < MOST_FILES {
        let mut page = client.list_publications(request.clone()).await?;
        page.publications.retain(|found| !found.folder && !found.deleted);
        listed += page.publications.len();
        let mut files = stream::iter(page.publications).map(|file| stat(client, file)).buffered(TOGETHER);
        while let Some(file) = files.try_next().await? {
            copies.add(file);
        }
        if page.next_page.is_empty() {
            return Ok(copies);
        }
        request.page = page.next_page;
    }
    copies.is_partial = true;
    Ok(copies)
}

/// A published file with the copies of its worst chunk. None if this user may not read it.
async fn stat(client: &Client, publication: PublicationInfo) -> Result<Option<FileInfo>, CliError> {
    let file = FileRef::from(&publication.path).at_version(publication.version);
    match client.stat_with_copies(file).await {
        Ok(info) => Ok(Some(info)),
        Err(error) if error.code.is_not_found() || error.code == ErrorCode::PermissionDenied => Ok(None),
        Err(error) => Err(error.into()),
    }
}

impl Place<'_> {
    fn json(&self) -> Value {
        let mut value = publication_json(self.publication);
        value["worst_chunk"] = json!(self.copies.worst_chunk.as_ref().map(admin_json::ChunkCopies::from));
        value["partial"] = self.copies.is_partial.into();
        value
    }

    fn text(&self) -> String {
        let path = format::printable(&format!("dfs:/{}", self.publication.path));
        let Copies { files, worst_chunk, is_partial } = &self.copies;
        if *files == 0 {
            return path;
        }
        let is_folder = self.publication.folder;
        let copies = match worst_chunk {
            Some(chunk) => {
                let nodes: Vec<_> = chunk.locations.iter().map(|place| place.node_id.as_str()).collect();
                let which = if is_folder { "the file with the fewest has " } else { "" };
                format!("{which}{} of {} copies: {}", chunk.present, chunk.wanted, nodes.join(", "))
            }
            None if is_folder => "on every metadata server, because its files are small".to_owned(),
            None => "on every metadata server, because it is small".to_owned(),
        };
        let partial =
            if *is_partial { format!(" (only {files} of its files were checked)") } else { String::new() };
        format!("{path}, {copies}{partial}")
    }
}
