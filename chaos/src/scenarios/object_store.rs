//! The `object_store` trait on a real cluster. Runs that crate's own tests, each in its own bucket, and some more.

use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use dfs_client::{BucketOptions, Client};
use dfs_object_store::DfsObjectStore;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{
    CopyMode, CopyOptions, Error, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode, PutOptions,
    PutPayload, TagSet, integration,
};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;

pub const BEHAVIOUR: Scenario = Scenario {
    name: "object-store",
    about: "The object_store crate's own integration tests pass through the SDK, and so do races, aborts \
            and lost uploads.",
    run: behaviour,
    ..Scenario::DEFAULT
};

type Check = fn(Arc<DfsObjectStore>) -> BoxFuture<'static, ()>;

macro_rules! published {
    ($($name:ident $(, $more:expr)*;)*) => {
        &[$((stringify!($name), |store| Box::pin(async move {
            integration::$name(store.as_ref() $(, $more)*).await;
        }) as BoxFuture<'static, ()>),)*]
    };
}

/// They panic when something is not as it should be.
const PUBLISHED: &[(&str, Check)] = published! {
    put_get_delete_list;
    put_get_attributes;
    get_opts;
    put_opts, true;
    stream_get;
    list_uses_directories_correctly;
    list_with_delimiter;
    list_with_offset_exclusivity;
    rename_and_copy;
    copy_if_not_exists;
    copy_rename_nonexistent_object;
    multipart_race_condition, true;
    multipart_out_of_order;
};

/// Checks that need the store twice, or that return their result.
const PUBLISHED_TWICE: &[(&str, Check)] = &[
    ("multipart", |store| Box::pin(async move { integration::multipart(&*store, &*store).await })),
    ("multipart_with_opts", |store| {
        Box::pin(async move { integration::multipart_with_opts(&*store, &*store).await })
    }),
    ("multipart_put_part_out_of_order", |store| {
        Box::pin(async move { integration::multipart_put_part_out_of_order(&*store, &*store).await })
    }),
    ("list_paginated", |store| Box::pin(async move { integration::list_paginated(&*store, &*store).await })),
    ("get_nonexistent_object", |store| {
        Box::pin(async move {
            let answer = integration::get_nonexistent_object(&*store, None).await;
            assert!(matches!(answer, Err(Error::NotFound { .. })), "{answer:?}");
        })
    }),
];

fn behaviour(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default())?;
    let config = cluster.config()?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let seed = context.seed;
    let outcome = runtime.block_on(async {
        let client = Client::connect(config).await?;
        let mut number = 0;
        for (name, check) in PUBLISHED.iter().chain(PUBLISHED_TWICE) {
            let store = fresh(&client, &mut number).await?;
            // A task of its own, so that a panic is this check's failure and not the scenario's end.
            tokio::spawn(check(store)).await.with_context(|| format!("integration::{name}"))?;
        }
        one_of_many_creates_wins(fresh(&client, &mut number).await?).await.context("creates")?;
        what_is_not_completed_is_not_there(fresh(&client, &mut number).await?).await.context("aborts")?;
        let store = fresh(&client, &mut number).await?;
        an_upload_outlives_its_program(store).await.context("an upload of many programs")?;
        changes_say_what_they_found(fresh(&client, &mut number).await?).await.context("changes")?;
        ranges(fresh(&client, &mut number).await?, seed).await.context("ranges")?;
        odd_keys(fresh(&client, &mut number).await?).await.context("odd keys")?;
        nobody_and_nowhere(&client).await.context("errors")
    });
    runtime.shutdown_background();
    outcome.map_err(|error: anyhow::Error| error.context(cluster.log_tails(20)))
}

async fn fresh(client: &Client, number: &mut u32) -> Result<Arc<DfsObjectStore>> {
    *number += 1;
    let bucket = format!("store-{number}");
    client.create_bucket(&bucket, BucketOptions::default()).await?;
    Ok(Arc::new(DfsObjectStore::new(client.clone(), bucket)))
}

async fn names(store: &DfsObjectStore) -> Result<Vec<String>> {
    Ok(store.list(None).map_ok(|meta| meta.location.to_string()).try_collect().await?)
}

/// Conditions work for small and large files.
async fn one_of_many_creates_wins(store: Arc<DfsObjectStore>) -> Result<()> {
    for (name, length) in [("small", 10), ("large", 100_000)] {
        let location = Path::from(name);
        let puts = (0..8u8).map(|n| {
            let (store, location) = (store.clone(), location.clone());
            async move {
                let payload = PutPayload::from(vec![n; length]);
                (n, store.put_opts(&location, payload, PutMode::Create.into()).await)
            }
        });
        let mut won = Vec::new();
        for (n, answer) in futures::future::join_all(puts).await {
            match answer {
                Ok(_) => won.push(n),
                Err(Error::AlreadyExists { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        ensure!(won.len() == 1, "{name}: {won:?} all created it");
        let content = store.get(&location).await?.bytes().await?;
        ensure!(content == vec![won[0]; length], "{name}: not what the winner put");
    }
    Ok(())
}

/// An upload that is dropped, aborted or abandoned without `complete` leaves no file. If a part is missing, there is
/// no shorter file.
async fn what_is_not_completed_is_not_there(store: Arc<DfsObjectStore>) -> Result<()> {
    let part = || PutPayload::from(vec![7u8; 5 << 20]);
    let (dropped, aborted, empty) = (Path::from("dropped"), Path::from("aborted"), Path::from("empty"));
    let mut upload = store.put_multipart(&dropped).await?;
    upload.put_part(part()).await?;
    drop(upload);
    let mut upload: Box<dyn MultipartUpload> = store.put_multipart(&aborted).await?;
    upload.put_part(part()).await?;
    upload.abort().await?;
    ensure!(upload.put_part(part()).await.is_err(), "a part after the abort");
    ensure!(upload.complete().await.is_err(), "a complete after the abort");
    let id = store.create_multipart(&aborted).await?;
    let sent = store.put_part(&aborted, &id, 0, part()).await?;
    ensure!(store.complete_multipart(&dropped, &id, vec![sent.clone()]).await.is_err(), "another path");
    store.abort_multipart(&aborted, &id).await?;
    let late = store.complete_multipart(&aborted, &id, vec![sent]).await;
    ensure!(matches!(late, Err(Error::NotFound { .. })), "a complete after the abort: {late:?}");
    ensure!(names(&store).await?.is_empty(), "{:?}", names(&store).await?);
    store.put_multipart(&empty).await?.complete().await?;
    ensure!(store.head(&empty).await?.size == 0);
    Ok(())
}

/// Each step comes from a client of its own, as after a crash.
async fn an_upload_outlives_its_program(store: Arc<DfsObjectStore>) -> Result<()> {
    let again = || async {
        let client = Client::connect(store.client().config().clone()).await?;
        anyhow::Ok(DfsObjectStore::new(client, store.bucket()))
    };
    let location = Path::from("long");
    let id = again().await?.create_multipart(&location).await?;
    let mut parts = Vec::new();
    for number in 0..2usize {
        let part = PutPayload::from(vec![number as u8; 5 << 20]);
        parts.push(again().await?.put_part(&location, &id, number, part).await?);
    }
    for _ in 0..2 {
        // The second answer is that of the first call.
        let done = again().await?.complete_multipart(&location, &id, parts.clone()).await?;
        ensure!(store.head(&location).await?.version == done.version);
    }
    let content = store.get(&location).await?.bytes().await?;
    ensure!(content.len() == 10 << 20 && content[0] == 0 && content[5 << 20] == 1);
    Ok(())
}

async fn changes_say_what_they_found(store: Arc<DfsObjectStore>) -> Result<()> {
    let (a, b) = (Path::from("a"), Path::from("b"));
    store.put(&a, "a".into()).await?;
    store.put(&b, "b".into()).await?;
    let create = CopyOptions::new().with_mode(CopyMode::Create);
    let taken = store.copy_opts(&a, &b, create).await;
    ensure!(matches!(taken, Err(Error::AlreadyExists { ref path, .. }) if path == "b"), "{taken:?}");
    let taken = store.rename_if_not_exists(&a, &b).await;
    ensure!(matches!(taken, Err(Error::AlreadyExists { ref path, .. }) if path == "b"), "{taken:?}");
    ensure!(names(&store).await? == ["a", "b"], "refused changes changed something");
    // A copy onto itself may succeed or fail, but the content stays.
    let (copied, renamed) = (store.copy(&a, &a).await, store.rename(&a, &a).await);
    let content = store.get(&a).await.with_context(|| format!("{copied:?} {renamed:?}"))?.bytes().await?;
    ensure!(content == "a", "copied or renamed onto itself: {content:?}");
    store.rename_if_not_exists(&a, &Path::from("c")).await?;
    ensure!(names(&store).await? == ["b", "c"]);
    let tagged: PutOptions = {
        let mut tags = TagSet::default();
        tags.push("team", "blue = ü+");
        tags.into()
    };
    store.put_opts(&a, "a".into(), tagged).await?;
    let tags = store.client().tags(format!("/{}/a", store.bucket()).as_str()).await?;
    ensure!(tags == [("team".to_owned(), "blue = ü+".to_owned())].into(), "{tags:?}");

    for marker in ["t/", "t/empty/"] {
        store.client().put(&format!("/{}/{marker}", store.bucket()), Vec::new(), Default::default()).await?;
    }
    store.put(&Path::from("t/a"), "a".into()).await?;
    ensure!(names(&store).await? == ["a", "b", "c", "t/a"], "a folder marker is no object");
    let folder = store.list_with_delimiter(Some(&Path::from("t"))).await?;
    ensure!(folder.objects.len() == 1 && folder.common_prefixes == [Path::from("t/empty")], "{folder:?}");
    Ok(())
}

/// All ranges of a file come from one version, even if another one is put meanwhile.
async fn ranges(store: Arc<DfsObjectStore>, seed: u64) -> Result<()> {
    let location = Path::from("ranges");
    let length = 9 << 20;
    let versions: Vec<Bytes> =
        ["x", "y"].iter().map(|label| content::bytes(seed, label, length).into()).collect();
    store.put(&location, versions[0].clone().into()).await?;
    let wanted: Vec<_> = (0..20u64).map(|n| (n * 400_000)..(n * 400_000 + 70_000)).collect();
    let writer = async {
        for n in 0..6 {
            store.put(&location, versions[(n + 1) % 2].clone().into()).await?;
        }
        Ok::<_, Error>(())
    };
    let reader = async {
        for _ in 0..6 {
            let parts = store.get_ranges(&location, &wanted).await?;
            let of = |version: &Bytes| {
                wanted
                    .iter()
                    .zip(&parts)
                    .all(|(range, part)| version.slice(range.start as usize..range.end as usize) == *part)
            };
            ensure!(versions.iter().any(of), "ranges of two versions in one answer");
        }
        Ok(())
    };
    let (wrote, read) = tokio::join!(writer, reader);
    wrote?;
    read
}

/// Other clients may use keys that no `Path` can express. A list with such a key fails, and does not leave the file
/// out.
async fn odd_keys(store: Arc<DfsObjectStore>) -> Result<()> {
    let odd = format!("/{}/a//b", store.bucket());
    store.client().put(&odd, "odd", Default::default()).await?;
    ensure!(names(&store).await.is_err(), "a key that cannot be a location was left out");
    store.client().delete(&odd, Default::default(), true).await?;
    ensure!(names(&store).await?.is_empty());
    Ok(())
}

async fn nobody_and_nowhere(client: &Client) -> Result<()> {
    let nowhere = DfsObjectStore::new(client.clone(), "nowhere");
    let answer = nowhere.put(&Path::from("a"), "a".into()).await;
    ensure!(matches!(answer, Err(Error::NotFound { .. })), "{answer:?}");
    let answer = nowhere.list_with_delimiter(None).await;
    ensure!(matches!(answer, Err(Error::NotFound { .. })), "{answer:?}");
    let mut upload = nowhere.put_multipart(&Path::from("a")).await?;
    let _ = upload.put_part("a".into()).await;
    let answer = upload.complete().await;
    ensure!(matches!(answer, Err(Error::NotFound { .. })), "{answer:?}");
    let mut config = client.config().clone();
    config.api_key = format!("dfs_{}_{}", "00".repeat(16), "00".repeat(32)).into();
    let stranger = DfsObjectStore::new(Client::connect(config).await?, "store-1");
    let answer = stranger.get(&Path::from("a")).await;
    ensure!(matches!(answer, Err(Error::Unauthenticated { .. })), "{answer:?}");
    Ok(())
}
