//! `Client::put_multipart`: the order of the parts is the one given to `complete`.

use dfs_client::{ErrorCode, Progress, PutOptions};
use fake_cluster::Cluster;

use crate::transfer::data;

const MIB: usize = 1 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn any_list_of_parts_becomes_the_file_and_nothing_is_sent_again() {
    let cluster = Cluster::start(3).await;
    let contents = [data(5 * MIB, 1), data(3, 2), Vec::new(), data(70_000, 3)];
    let orders: [&[usize]; 6] = [&[0, 1, 2, 3], &[3, 2, 1, 0], &[1, 3], &[1, 0, 1, 1], &[2, 2], &[]];
    for order in orders {
        let progress = Progress::new();
        let options = PutOptions { progress: Some(progress.clone()), ..Default::default() };
        let upload = cluster.client.put_multipart("/bucket/parts", options).await.unwrap();
        let sends = contents.iter().map(|content| upload.put_part(content.clone().into()));
        let parts = futures::future::try_join_all(sends).await.unwrap();
        let sent = cluster.received();

        let chosen: Vec<_> = order.iter().map(|index| parts[*index].clone()).collect();
        let done = upload.complete(&chosen).await.unwrap();
        let expected = order.iter().map(|index| &contents[*index][..]).collect::<Vec<_>>().concat();
        assert!(cluster.client.read("/bucket/parts").await.unwrap() == expected, "{order:?}");
        assert_eq!((done.size, cluster.received()), (expected.len() as u64, sent), "{order:?}");
        assert_eq!(progress.snapshot().done_bytes, parts.iter().map(|part| part.size()).sum::<u64>());
    }
    assert_eq!(cluster.world.lock().metadata.aborted, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_ends_when_it_is_aborted_or_its_last_handle_is_dropped() {
    let cluster = Cluster::start(3).await;
    let begin = || cluster.client.put_multipart("/bucket/f", PutOptions::default());
    let (aborted, dropped) = (begin().await.unwrap(), begin().await.unwrap());
    let foreign = dropped.clone().put_part("x".into()).await.unwrap();
    assert_eq!(aborted.complete(&[foreign]).await.unwrap_err().code, ErrorCode::InvalidArgument);

    aborted.abort().await.unwrap();
    assert_eq!(aborted.put_part("late".into()).await.err().unwrap().code, ErrorCode::UploadNotFound);
    let id = dropped.upload_id();
    drop(dropped);
    cluster.world.until(|world| world.metadata.aborted == 2).await;
    let late = cluster.client.put_part("/bucket/f", id, 2, "late").await;
    assert_eq!(late.unwrap_err().code, ErrorCode::UploadNotFound);
}
