//! Names the users whose access changes when a bucket gets another owner. An IAM policy reaches the buckets of its owner, so the
//! holders of the new owner's policies gain the bucket, and those of the former owner's lose it.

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

    pub async fn name_changes(self, client: &Client, bucket: &v1::Bucket, context: &Context) {
        let (name, former) = (&bucket.name, &self.former_owner);
        let report = format!("`dfsctl access dfs://{name}/`");
        let Ok(now) = holders(client, name).await else {
            return context.output.warning(format!("who has access now is unknown: see {report}"));
        };
        let with_more = |more: &Holders, less: &Holders| {
            let has_more = |(holder, rights): &(&String, &[Extent; 4])| {
                let others = less.get(*holder).copied().unwrap_or_default();
                ![former, &bucket.owner_name].contains(holder)
                    && rights.iter().zip(others).any(|(own, other)| *own > other)
            };
            some_of(&more.iter().filter(has_more).map(|(holder, _)| holder.as_str()).collect::<Vec<_>>())
        };
        if let Some(gainers) = with_more(&now, &self.holders) {
            context.output.warning(format::printable(&format!(
                "the policies of {} now open {name} to {gainers}. {report} says why, and `dfsctl bucket set {name} --owner \
                 {former}` gives the bucket back",
                bucket.owner_name
            )));
        }
        if let Some(losers) = with_more(&self.holders, &now) {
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
