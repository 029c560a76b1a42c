//! `dfsctl bench cid`: how fast a gateway gives out the same file by its name and by its CID. Both ways take turns on one
//! connection, because a machine is faster in one moment than in the next, and the fastest time of each counts.

use std::slice;
use std::time::{Duration, Instant};

use dfs_client::FileRef;
use ipfs_content::{Profile, publish_file};
use serde::Serialize;

use super::transfers::{ensure_bucket, ensure_files};
use crate::ipfs::{Gateway, published_cid};
use crate::{CliError, Context, format};

#[derive(clap::Args, Debug)]
pub(super) struct ByCid {
    /// Bytes of the file
    #[arg(long, default_value = "256M", value_parser = format::parse_size)]
    size: u64,
    /// How often it is read in each way
    #[arg(long, default_value_t = 5, value_parser = crate::flag_values::count(1..=u32::MAX))]
    rounds: u32,
    /// Made if it is missing
    #[arg(long, default_value = "bench", value_parser = crate::flag_values::bucket)]
    bucket: String,
}

/// Rates are in 10^6 bytes a second.
#[derive(Debug, Serialize)]
struct Figures {
    test: &'static str,
    bytes: u64,
    by_name_mb_per_s: f64,
    by_cid_mb_per_s: f64,
    /// The rate by CID, in percent of the one by name.
    percent: f64,
}

pub(super) async fn run(args: &ByCid, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    ensure_bucket(&client, &args.bucket).await?;
    let path = format!("/{}/cid/{}", args.bucket, args.size);
    ensure_files(&client, slice::from_ref(&path), args.size, 1, context).await?;
    let published = publish_file(&client, FileRef::from(&path), Profile::default(), |_| {}).await?;
    let cid = published_cid(&published).ok_or_else(|| CliError::failed(format!("{path} has no CID")))?;
    let gateway = Gateway::new(&client)?;
    let ways = [format!("/b{path}"), format!("/ipfs/{cid}")];
    let mut fastest = [Duration::MAX; 2];
    for _ in 0..args.rounds {
        for (way, fastest) in ways.iter().zip(&mut fastest) {
            let start = Instant::now();
            let bytes = gateway.count_bytes(way).await?;
            *fastest = start.elapsed().min(*fastest);
            if bytes != args.size {
                return Err(CliError::failed(format!("{way} has {bytes} bytes, and not {}", args.size)));
            }
        }
    }
    let [by_name, by_cid] = fastest.map(|time| format::megabytes_per_second(args.size, time));
    let figures = Figures {
        test: "cid",
        bytes: args.size,
        by_name_mb_per_s: by_name,
        by_cid_mb_per_s: by_cid,
        percent: 100.0 * by_cid / by_name,
    };
    context.output.result(&figures, || {
        let size = format::size(args.size);
        format!("{size}: {by_name:.0} MB/s by name, {by_cid:.0} MB/s by CID: {:.0} %", figures.percent)
    })
}
