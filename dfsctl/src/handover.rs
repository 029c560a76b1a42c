//! Names the users who lose access when a bucket gets another owner. An IAM policy reaches the buckets of its owner, so the holders
//! of the former owner's policies lose the bucket. The cluster itself refuses a change by which others would gain it.

use std::collections::BTreeMap;

use dfs_client::{Client, DfsError, v1};

use crate::access::who;
use crate::{CliError, Context, format};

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

/// The former owner, and the holders before the change.
pub(crate) struct Handover(dfs_client::Result<(String, Holders)>);

impl Handover {
    /// None if no owner is given. An error does not prevent the change, whose own refusal is the one that counts.
    pub async fn before(client: &Client, bucket: &str, new_owner: &str) -> Option<Self> {
        if new_owner.is_empty() {
            return None;
        }
        let former = async { Ok((client.bucket(bucket).await?.owner_name, holders(client, bucket).await?)) };
        Some(Self(former.await))
    }

    pub async fn name_losers(
        self,
        client: &Client,
        bucket: &v1::Bucket,
        context: &Context,
    ) -> Result<(), CliError> {
        let name = &bucket.name;
        let unknown = |error: DfsError| {
            CliError::failed(format!(
                "{name} has its new owner, but who has lost access is unknown: {}",
                error.message
            ))
            .with_hint(format!("`dfsctl access dfs://{name}/` shows who has access now"))
        };
        let (former_owner, former) = self.0.map_err(unknown)?;
        let now = holders(client, name).await.map_err(unknown)?;
        let has_lost = |(holder, before): &(&String, &[Extent; 4])| {
            let after = now.get(*holder).copied().unwrap_or_default();
            ![&former_owner, &bucket.owner_name].contains(holder)
                && before.iter().zip(after).any(|(before, after)| *before > after)
        };
        let losers: Vec<_> = former.iter().filter(has_lost).map(|(holder, _)| holder.as_str()).collect();
        if let Some(losers) = some_of(&losers) {
            let warning =
                format!("with the former owner's rights, access to {name} has ended or shrunk for {losers}");
            context.output.warning(format::printable(&warning));
        }
        Ok(())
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
