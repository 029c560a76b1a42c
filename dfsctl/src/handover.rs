//! Names the users who lose access when a bucket gets another owner. An IAM policy reaches the buckets of its owner, so the holders
//! of the former owner's policies lose the bucket. The cluster itself refuses a change by which others would gain it.

use std::collections::BTreeMap;

use dfs_client::{Client, v1};

use crate::access::who;
use crate::{Context, format};

const MAX_NAMED: usize = 10;

/// For each holder, how far it may read, list, write and delete.
type Holders = BTreeMap<String, [Extent; 4]>;

#[derive(Clone, Copy, Default, PartialEq, PartialOrd)]
enum Extent {
    #[default]
    Nothing,
    Part,
    All,
}

pub(crate) struct Handover {
    former_owner: String,
    holders: Holders,
}

impl Handover {
    /// None if no owner is given, or if the cluster has no report of access, and so no policies.
    pub async fn before(client: &Client, bucket: &str, new_owner: &str) -> Option<Self> {
        if new_owner.is_empty() {
            return None;
        }
        let holders = holders(client, bucket).await.ok()?;
        Some(Self { former_owner: client.bucket(bucket).await.ok()?.owner_name, holders })
    }

    pub async fn name_losers(self, client: &Client, bucket: &v1::Bucket, context: &Context) {
        let name = &bucket.name;
        let Ok(now) = holders(client, name).await else {
            return context
                .output
                .warning(format!("who has lost access is unknown: see `dfsctl access dfs://{name}/`"));
        };
        let has_lost = |(holder, before): &(&String, &[Extent; 4])| {
            let after = now.get(*holder).copied().unwrap_or_default();
            ![&self.former_owner, &bucket.owner_name].contains(holder)
                && before.iter().zip(after).any(|(before, after)| *before > after)
        };
        let losers: Vec<_> =
            self.holders.iter().filter(has_lost).map(|(holder, _)| holder.as_str()).collect();
        if let Some(losers) = some_of(&losers) {
            let warning =
                format!("with the former owner's rights, access to {name} has ended or shrunk for {losers}");
            context.output.warning(format::printable(&warning));
        }
    }
}

/// Without links, which the command names by itself.
async fn holders(client: &Client, bucket: &str) -> dfs_client::Result<Holders> {
    let report = client.explain_access(&format!("/{bucket}/")).await?;
    let entries = report.entries.iter().filter(|entry| entry.kind() != v1::ReaderKind::Link);
    let extent = |verdict| match verdict {
        v1::AccessVerdict::No => Extent::Nothing,
        v1::AccessVerdict::Yes => Extent::All,
        v1::AccessVerdict::Some | v1::AccessVerdict::Conditional | v1::AccessVerdict::Unspecified => {
            Extent::Part
        }
    };
    let rights =
        |entry: &v1::AccessEntry| [entry.read(), entry.list(), entry.write(), entry.delete()].map(extent);
    Ok(entries.map(|entry| (who(entry), rights(entry))).collect())
}

fn some_of(names: &[&str]) -> Option<String> {
    let (named, rest) = names.split_at(names.len().min(MAX_NAMED));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    (!names.is_empty()).then(|| named.join(", ") + &more)
}
