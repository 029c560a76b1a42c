//! The serials that real servers show to the SDK. The rules themselves are tested in `metadata-core`.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use dfs_client::v1::list_entry::Kind;
use dfs_client::{BucketOptions, Client, Condition, ErrorCode, Listing, PutOptions, serials, v1};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};

pub const SERIALS: Scenario = Scenario {
    name: "serials",
    about: "A file keeps its serial through edits and renames, and a put or a copy makes another. Stat, lists and the change feed \
            agree on it, and the feed names a renamed folder only to those who watch it.",
    run,
    ..Scenario::DEFAULT
};

fn run(_: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1))?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let client = Client::connect(cluster.config()?).await?;
        for (name, versioning) in [("plain", v1::Versioning::Off), ("versioned", v1::Versioning::On)] {
            client.create_bucket(name, BucketOptions { versioning, ..Default::default() }).await?;
            let bucket = Bucket { client: &client, name };
            // Inline, in a deferred upload, and in one of several chunks.
            for length in [10, 100_000, 9_000_000] {
                bucket.files(length).await.with_context(|| format!("{name}, {length} bytes"))?;
            }
            bucket.folder().await.context(name)?;
        }
        Ok(())
    })
}

struct Bucket<'a> {
    client: &'a Client,
    name: &'a str,
}

fn seeded(seed: &[u8]) -> v1::Edit {
    v1::Edit { seed: seed.to_vec().into(), ..Default::default() }
}

impl Bucket<'_> {
    fn path(&self, key: &str) -> String {
        format!("/{}/{key}", self.name)
    }

    async fn put(&self, key: &str, length: usize, edit: Option<v1::Edit>) -> Result<u64> {
        self.client.put(&self.path(key), vec![7; length], PutOptions { edit, ..Default::default() }).await?;
        self.serial(key).await
    }

    /// Of the current version, on which all ways to ask must agree.
    async fn serial(&self, key: &str) -> Result<u64> {
        let stat = self.client.stat(&self.path(key)).await?;
        ensure!(stat.serial != 0 && stat.born_unix_ms != 0 && !stat.has_derived_serial(), "{stat:?}");
        let listing = Listing { prefix: key.into(), ..Listing::all(self.name) };
        let listed = self.client.list(listing).await?.entries.remove(0).kind;
        let Some(Kind::File(listed)) = listed else { anyhow::bail!("{listed:?}") };
        let newest = self.client.versions(&self.path(key), "").await?.versions.remove(0);
        for other in [listed, newest] {
            ensure!(
                (other.serial, other.born_unix_ms) == (stat.serial, stat.born_unix_ms),
                "{other:?}, {stat:?}"
            );
        }
        Ok(stat.serial)
    }

    async fn files(&self, length: usize) -> Result<()> {
        let (client, any) = (self.client, Condition::default());
        let [a, b, staged] = ["a", "b", "staged"].map(|key| self.path(key));
        let first = self.put("a", length, None).await?;
        ensure!(self.put("a", length, Some(v1::Edit::default())).await? == first, "an edit");
        ensure!(self.put("a", length, None).await? != first, "a put");

        let seed = (length as u128).to_be_bytes();
        let serial = serials::of_seed(&seed);
        ensure!(self.put("a", length, Some(seeded(&seed))).await? == serial, "a seed");
        let short = PutOptions { edit: Some(seeded(&seed[1..])), ..Default::default() };
        let refused = client.put(&a, vec![7; length], short).await.map_err(|error| error.code);
        ensure!(refused == Err(ErrorCode::InvalidArgument), "a short seed: {refused:?}");

        let mode = BTreeMap::from([("mode".to_owned(), "100600".to_owned())]);
        client.set_attributes(&a, &mode, None).await?;
        ensure!(self.serial("a").await? == serial, "a chmod");
        let copied = client.copy(&a, &b, any).await?.serial;
        ensure!(copied != serial && self.serial("b").await? == copied, "a copy");
        ensure!(client.rename(&a, &b, any).await?.serial == serial, "a rename");

        let source = self.put("staged", length, None).await?;
        let renamed = client.rename_as_edit(&staged, &b, any, v1::Edit::default(), &BTreeMap::new()).await?;
        ensure!(renamed.serial == source, "a save: {renamed:?}");
        Ok(())
    }

    async fn folder(&self) -> Result<()> {
        let files = [self.put("in/d/", 0, None).await?, self.put("in/d/x", 1, None).await?];
        let before = self.client.stat(&self.path("in/d/x")).await?.version;
        let renamed = self.client.rename_prefix(&self.path("in/d/"), &self.path("out/")).await?;
        ensure!(matches!(renamed, dfs_client::RenamedPrefix::Moved(_)), "the folder has not moved");

        let listing = Listing { delimiter: "/".into(), start_after: "o".into(), ..Listing::all(self.name) };
        let folder = self.client.list(listing).await?.entries.remove(0);
        ensure!(
            folder.kind == Some(Kind::CommonPrefix("out/".into())) && folder.marker_serial == files[0],
            "{folder:?}"
        );
        for (watched, folder) in [("in/", "in/d/"), ("out/", "out/")] {
            let changes = self.client.watch(self.name, watched, Some(before)).read().await?.changes;
            let found: Vec<_> =
                changes.iter().map(|change| (change.renamed_folder(), change.serial)).collect();
            ensure!(found == files.map(|serial| (Some(folder), serial)), "{changes:?}");
        }
        Ok(())
    }
}
