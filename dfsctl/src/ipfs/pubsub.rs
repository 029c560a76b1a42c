//! `dfsctl ipfs pubsub sub`: the announcements that the bridge to IPFS sends and receives. A gateway polls it for us.

use std::time::Duration;

use dfs_client::{DfsError, ErrorCode};
use dfs_types::percent;
use serde::Deserialize;
use serde_json::json;

use super::Gateway;
use crate::{CliError, Context, format};

const POLL: Duration = Duration::from_millis(500);

/// Follow the announcements of newly published content on IPFS PubSub
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl ipfs pubsub sub\n\nThe bridge to IPFS needs the setting pubsub = true. To try it: DFS_PUBSUB=true dfsctl dev up --ipfs"
)]
pub(crate) struct PubsubArgs {
    #[command(subcommand)]
    command: PubsubCommand,
}

#[derive(clap::Subcommand, Debug)]
enum PubsubCommand {
    /// Print each CID that a bridge of this cluster announces, until Ctrl-C
    #[command(
        after_help = "Examples:\n  dfsctl ipfs pubsub sub\n  dfsctl ipfs pubsub sub --recent --count 1\n  dfsctl ipfs pubsub sub --output json | jq -r .cid\n\nAnnouncements are hints and can be lost. `dfsctl ipfs publications` lists what is published."
    )]
    Sub {
        /// Begin with the latest announcements that the bridge still has
        #[arg(long)]
        recent: bool,
        /// Exit after so many CIDs
        #[arg(long, value_name = "N", value_parser = crate::flag_values::count(1..=u64::MAX))]
        count: Option<u64>,
    },
}

#[derive(Deserialize)]
struct AnnouncementPage {
    topic: String,
    subscribers: u64,
    cursor: String,
    gap: bool,
    messages: Vec<Announcement>,
}

#[derive(Deserialize)]
struct Announcement {
    publisher: String,
    unix_ms: u64,
    roots: Vec<String>,
}

pub(crate) async fn run(args: PubsubArgs, context: &Context) -> Result<(), CliError> {
    let PubsubCommand::Sub { recent, count } = args.command;
    let gateway = Gateway::new(&context.client().await?)?;
    let mut page = read(&gateway, if recent { "oldest" } else { "" }).await?;
    let topic = format::printable(&page.topic);
    context.output.note(format!("listening on {topic} (subscribed peers: {})", page.subscribers));
    let mut printed = 0;
    loop {
        if page.gap {
            context.output.warning(
                "announcements may be missing: the bridge has restarted, or this reader fell behind",
            );
        }
        for Announcement { publisher, unix_ms, roots } in &page.messages {
            for cid in roots {
                let time = format::exact_time(*unix_ms);
                let value = json!({ "cid": cid, "publisher": publisher, "topic": page.topic, "time": time });
                let line = || format::printable(&format!("{}  {cid}  {publisher}", format::time(*unix_ms)));
                context.output.result(&value, line)?;
                printed += 1;
                if count == Some(printed) {
                    return Ok(());
                }
            }
        }
        if page.messages.is_empty() {
            tokio::time::sleep(POLL).await;
        }
        page = read(&gateway, &page.cursor).await?;
    }
}

async fn read(gateway: &Gateway, after: &str) -> Result<AnnouncementPage, DfsError> {
    let page = gateway.get(&format!("/ipfs-bridge/pubsub?after={}", percent::encode(after, false))).await?;
    serde_json::from_value(page).map_err(|error| {
        DfsError::new(ErrorCode::Internal, format!("the gateway's announcements cannot be read: {error}"))
    })
}
