//! Published files over the wire: a user publishes one, and a gateway finds its blocks for everybody.

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::DagProfile;
use dfs_proto::v1::gateway_client::GatewayClient;
use dfs_proto::v1::metadata_client::MetadataClient;
use dfs_types::ErrorCode;
use dfs_types::limits::MAX_LEFT_OUT;
use tonic::transport::Channel;
use transport::Role;

use crate::support::uploads::{bucket, by_path};
use crate::support::{Bearer, Client, TestCluster, TestServer, code, eventually, mutation};

const CONTENT: &[u8] = b"hi";

pub fn sha256(content: &[u8]) -> Bytes {
    Bytes::copy_from_slice(digest(&SHA256, content).as_ref())
}

/// Where the block of a folder stands that has only this one.
pub fn place_of(block: &[u8]) -> v1::BlockPlace {
    let fingerprint = u64::from_be_bytes(sha256(block)[..8].try_into().unwrap());
    v1::BlockPlace { fingerprint, offset: 0, length: block.len() as u32 }
}

async fn put(client: &mut Client, path: &str) -> u64 {
    let put = v1::PutInlineRequest {
        mutation: mutation(),
        path: path.into(),
        content: CONTENT.into(),
        content_type: "text/plain".into(),
        ..Default::default()
    };
    client.put_inline(put).await.unwrap().into_inner().version
}

/// Ann with her bucket photos, in which are the files a and b.
async fn ann(server: &TestServer) -> Client {
    let key = server.principal("ann", v1::Role::User).await;
    let mut ann = server.client_with(Some(&key));
    bucket(&mut ann, "photos").await;
    for path in ["/photos/a", "/photos/b"] {
        put(&mut ann, path).await;
    }
    ann
}

/// A small file is one block, which is the content itself in this profile.
fn publish(path: &str) -> v1::PublishRequest {
    v1::PublishRequest {
        mutation: mutation(),
        path: path.into(),
        profile: DagProfile::V1Raw256k174.into(),
        root: sha256(CONTENT),
        size: CONTENT.len() as u64,
        dag_size: CONTENT.len() as u64,
        data_bytes: 32,
        data: sha256(CONTENT),
        ..Default::default()
    }
}

fn gateway(server: &TestServer) -> GatewayClient<Channel> {
    GatewayClient::new(server.channel(server.tls(Role::Gateway, "g1")))
}

async fn find(server: &TestServer, digest: Bytes) -> v1::FoundPublished {
    let client_address = vec![10, 0, 0, 7].into();
    let request = v1::FindPublishedRequest { digest, client_address, ..Default::default() };
    gateway(server).find_published(request).await.unwrap().into_inner()
}

/// A gateway that shows this ticket.
fn with_ticket(server: &TestServer, ticket: String) -> Client {
    let channel = server.channel(server.tls(Role::Gateway, "g1"));
    MetadataClient::with_interceptor(channel, Bearer(Some(ticket)))
}

fn unpublish(path: &str) -> v1::UnpublishRequest {
    v1::UnpublishRequest { mutation: mutation(), path: path.into(), ..Default::default() }
}

/// Also members that do not lead answer at once, and say what holds now.
#[tokio::test(flavor = "multi_thread")]
async fn everybody_reads_what_is_published_until_it_is_taken_back() {
    let cluster = TestCluster::start(3).await;
    let mut ann = ann(&cluster.servers[0]).await;
    let made = ann.publish(publish("/photos/a")).await.unwrap().into_inner();
    assert_eq!((made.path.as_str(), made.user.as_str(), made.current), ("/photos/a", "ann", true));
    let mut tickets = Vec::new();
    for server in &cluster.servers {
        let found = find(server, sha256(CONTENT)).await;
        assert_eq!((found.publication, found.content_type.as_str()), (made.publication, "text/plain"));
        let mut stranger = with_ticket(server, found.ticket);
        let read = v1::OpenReadRequest { file: by_path(&found.path), ..Default::default() };
        assert!(!stranger.open_read(read.clone()).await.unwrap().into_inner().inline_sealed.is_empty());
        let other = v1::StatRequest { file: by_path("/photos/b"), ..Default::default() };
        assert!(stranger.stat(other).await.is_err());
        let list = v1::ListRequest { bucket: "photos".into(), ..Default::default() };
        assert_eq!(code(stranger.list(list).await), ErrorCode::PermissionDenied);
        let data = v1::ReadPublishedRequest { publication: made.publication, offset: 0, length: 99 };
        let data = gateway(server).read_published(data).await.unwrap().into_inner().data;
        assert_eq!(data, sha256(CONTENT));
        tickets.push((stranger, read));
    }
    assert_eq!(find(&cluster.servers[1], sha256(b"unknown")).await.publication, 0);

    assert_eq!(ann.unpublish(unpublish("/photos/a")).await.unwrap().into_inner().count, 1);
    for (server, (mut stranger, read)) in cluster.servers.iter().zip(tickets) {
        assert_eq!(find(server, sha256(CONTENT)).await.publication, 0);
        assert_eq!(code(stranger.open_read(read).await), ErrorCode::Unauthenticated);
        let data = v1::ReadPublishedRequest { publication: made.publication, offset: 0, length: 99 };
        assert_eq!(code(gateway(server).read_published(data).await), ErrorCode::NotFound);
    }
    for server in cluster.servers {
        server.stop().await;
    }
}

/// Anybody who may publish can send the digests of somebody else's file with files of his own. However often he does that, the
/// true publication is in the answer.
#[tokio::test(flavor = "multi_thread")]
async fn an_answer_has_one_publication_of_each_publisher() {
    let server = TestServer::start().await;
    let key = server.principal("bob", v1::Role::User).await;
    let mut bob = server.client_with(Some(&key));
    bucket(&mut bob, "theirs").await;
    let mut made = Vec::new();
    for path in ["/theirs/1", "/theirs/2"] {
        put(&mut bob, path).await;
        made.push(bob.publish(publish(path)).await.unwrap().into_inner().publication);
    }
    let mut ann = ann(&server).await;
    made.push(ann.publish(publish("/photos/a")).await.unwrap().into_inner().publication);
    // Right after the beginning of a cluster, its key for tickets is still being made.
    let found = eventually("an answer", || async {
        let request = v1::FindPublishedRequest { digest: sha256(CONTENT), ..Default::default() };
        gateway(&server).find_published(request).await.ok().map(tonic::Response::into_inner)
    });
    let found = found.await;
    let others: Vec<_> = found.others.iter().map(|other| (other.publication, other.path.as_str())).collect();
    assert_eq!((found.publication, others), (made[0], vec![(made[2], "/photos/a")]));
    assert!(!found.others[0].ticket.is_empty());
    server.stop().await;
}

/// A gateway asked for each lie again, and some were enough to hide what is true behind them.
#[tokio::test(flavor = "multi_thread")]
async fn a_search_leaves_out_what_a_gateway_does_not_believe() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    let mut made = Vec::new();
    for path in ["/photos/a", "/photos/b"] {
        made.push(ann.publish(publish(path)).await.unwrap().into_inner().publication);
    }
    for (left_out, expected) in [(vec![], made[0]), (vec![made[0]], made[1]), (made.clone(), 0)] {
        let request = v1::FindPublishedRequest { digest: sha256(CONTENT), left_out, ..Default::default() };
        // Right after the beginning of a cluster, its key for tickets is still being made.
        let found = eventually("an answer", || async {
            gateway(&server).find_published(request.clone()).await.ok().map(tonic::Response::into_inner)
        });
        assert_eq!(found.await.publication, expected);
    }
    let left_out = vec![7; MAX_LEFT_OUT + 1];
    let request = v1::FindPublishedRequest { digest: sha256(CONTENT), left_out, ..Default::default() };
    assert_eq!(code(gateway(&server).find_published(request).await), ErrorCode::LimitExceeded);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_of_folders_are_compared_with_their_digest() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    let block = Bytes::from_static(b"names and CIDs");
    let root = sha256(&block);
    let place = place_of(&block);
    let folder = |path: &str, data: &'static [u8]| v1::PublishRequest {
        mutation: mutation(),
        path: path.into(),
        folder: true,
        profile: DagProfile::UnixfsV12025.into(),
        root: root.clone(),
        data_bytes: data.len() as u64,
        data: data.into(),
        blocks: vec![place],
        ..Default::default()
    };
    let other = ann.publish(folder("/photos/sub", b"something else")).await;
    assert_eq!(code(other), ErrorCode::InvalidArgument);
    assert_eq!(find(&server, root.clone()).await.publication, 0);
    let made = ann.publish(folder("/photos/", b"names and CIDs")).await.unwrap().into_inner();
    ann.publish(folder("/photos/sub", b"names and CIDs")).await.unwrap();
    let found = find(&server, root.clone()).await;
    assert_eq!((found.publication, found.block), (made.publication, block));

    let list = v1::ListPublishedRequest::default();
    let page = gateway(&server).list_published(list).await.unwrap().into_inner();
    assert_eq!((page.roots.len(), page.next), (2, 0));
    let all = v1::ListPublicationsRequest { prefix: "/photos/".into(), ..Default::default() };
    let all = ann.list_publications(all).await.unwrap().into_inner().publications;
    let paths: Vec<_> = all.iter().map(|one| one.path.as_str()).collect();
    assert_eq!(paths, ["/photos/", "/photos/sub/"]);
    let by_root = v1::UnpublishRequest { mutation: mutation(), root, ..Default::default() };
    let again = by_root.clone();
    assert_eq!(ann.unpublish(by_root).await.unwrap().into_inner().count, 2);
    assert_eq!(ann.unpublish(again).await.unwrap().into_inner().count, 2, "it is the same request");
    server.stop().await;
}

/// The names of deleted files stood among the publications, for everybody who may list the bucket.
#[tokio::test(flavor = "multi_thread")]
async fn publications_do_not_show_deleted_files_to_everybody() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    let key = server.principal("bob", v1::Role::User).await;
    let mut bob = server.client_with(Some(&key));
    let (bucket, with) = ("photos".into(), "bob".into());
    ann.share_bucket(v1::ShareBucketRequest { mutation: mutation(), bucket, with, actions: 3 })
        .await
        .unwrap();
    for path in ["/photos/a", "/photos/b"] {
        ann.publish(publish(path)).await.unwrap();
    }
    let delete = v1::DeleteRequest { mutation: mutation(), file: by_path("/photos/a"), ..Default::default() };
    ann.delete(delete).await.unwrap();
    for (client, expected) in [(&mut ann, &["/photos/a", "/photos/b"][..]), (&mut bob, &["/photos/b"][..])] {
        let prefix = v1::ListPublicationsRequest { prefix: "/photos/".into(), ..Default::default() };
        let root = v1::ListPublicationsRequest { root: sha256(CONTENT), ..Default::default() };
        for request in [prefix, root] {
            let found = client.list_publications(request).await.unwrap().into_inner().publications;
            let paths: Vec<_> = found.iter().map(|one| one.path.as_str()).collect();
            assert_eq!(paths, expected);
            assert!(found.iter().all(|one| one.deleted == (one.path == "/photos/a")));
        }
    }
    server.stop().await;
}

/// `next_page` named a deleted file, and that there was one told whether a deleted name begins with the prefix.
#[tokio::test(flavor = "multi_thread")]
async fn pages_of_publications_tell_nothing_of_deleted_files() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    let key = server.principal("bob", v1::Role::User).await;
    let mut bob = server.client_with(Some(&key));
    let (bucket, with) = ("photos".into(), "bob".into());
    ann.share_bucket(v1::ShareBucketRequest { mutation: mutation(), bucket, with, actions: 3 })
        .await
        .unwrap();
    // The page behind `s1` begins with the letter of sealed cursors.
    for key in ["gone", "s1", "s1 gone", "s2", "s2 gone"] {
        let path = format!("/photos/{key}");
        put(&mut ann, &path).await;
        ann.publish(publish(&path)).await.unwrap();
        if key.ends_with("gone") {
            let file = by_path(&path);
            ann.delete(v1::DeleteRequest { mutation: mutation(), file, ..Default::default() }).await.unwrap();
        }
    }
    let mut page = async |prefix: &str, page: &str| {
        let (prefix, page) = (prefix.into(), page.into());
        let request = v1::ListPublicationsRequest { prefix, page, limit: 1, ..Default::default() };
        let found = bob.list_publications(request).await.unwrap().into_inner();
        (found.publications.into_iter().map(|one| one.path).collect::<Vec<_>>(), found.next_page)
    };
    let (first, next) = page("/photos/", "").await;
    assert!(!next.contains("gone"), "{next:?}");
    assert_eq!(first, ["/photos/s1"]);
    assert_eq!(page("/photos/", &next).await, (vec!["/photos/s2".to_owned()], String::new()));
    assert_eq!(page("/photos/g", "").await, page("/photos/x", "").await);
    server.stop().await;
}

/// A page of public files can stop at a deleted file, and its cursor had the name in hex.
#[tokio::test(flavor = "multi_thread")]
async fn the_cursor_of_public_files_is_sealed() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    for path in ["/photos/open/1", "/photos/open2/1"] {
        put(&mut ann, path).await;
    }
    let policy = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::photos/open*"}}"#;
    let open = v1::SetBucketAccessRequest {
        mutation: mutation(),
        name: "photos".into(),
        setting: v1::AccessSetting::Policy.into(),
        policy: policy.into(),
        ..Default::default()
    };
    ann.set_bucket_access(open).await.unwrap();
    let request = |cursor| v1::ListPublicFilesRequest { path: "/photos/".into(), recursive: true, cursor };
    let first = ann.list_public_files(request(String::new())).await.unwrap().into_inner();
    assert_eq!(first.paths, ["/photos/open/"]);
    assert!(first.next_cursor.starts_with('s'), "{first:?}");
    let second = ann.list_public_files(request(first.next_cursor)).await.unwrap().into_inner();
    assert_eq!(second.paths, ["/photos/open2/"]);
    server.stop().await;
}

/// The bucket photos publishes all that it gets from now on.
fn publish_all() -> v1::SetBucketRequest {
    v1::SetBucketRequest {
        mutation: mutation(),
        name: "photos".into(),
        publish: Some(DagProfile::V1Raw256k174.into()),
        ..Default::default()
    }
}

/// When a folder was unpublished, gateways published a moment later what was still waiting in it.
#[tokio::test(flavor = "multi_thread")]
async fn what_waits_in_a_folder_is_not_published_after_all() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    ann.set_bucket(publish_all()).await.unwrap();
    for path in ["/photos/d/1", "/photos/d/2", "/photos/other"] {
        put(&mut ann, path).await;
    }
    let folder = v1::UnpublishRequest { below: true, ..unpublish("/photos/d") };
    let again = folder.clone();
    let done = ann.unpublish(folder).await.unwrap().into_inner();
    assert_eq!((done.count, done.more), (2, false));
    assert_eq!(ann.unpublish(again).await.unwrap().into_inner().count, 2, "it is the same request");
    // Right after the beginning of a cluster, its key for tickets is still being made.
    let next = eventually("a file to publish", || async {
        let next = gateway(&server).next_to_publish(v1::NextToPublishRequest {}).await;
        next.ok().map(tonic::Response::into_inner).filter(|next| !next.path.is_empty())
    });
    assert_eq!(next.await.path, "/photos/other");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_publishes_what_a_bucket_gets() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    assert_eq!(ann.set_bucket(publish_all()).await.unwrap().into_inner().publish(), DagProfile::V1Raw256k174);
    let version = put(&mut ann, "/photos/new").await;
    // Right after the beginning of a cluster, its key for tickets is still being made.
    let next = eventually("a file to publish", || async {
        let next = gateway(&server).next_to_publish(v1::NextToPublishRequest {}).await;
        next.ok().map(tonic::Response::into_inner).filter(|next| !next.path.is_empty())
    })
    .await;
    assert_eq!((next.path.as_str(), next.version, next.size), ("/photos/new", version, CONTENT.len() as u64));
    let other = gateway(&server).next_to_publish(v1::NextToPublishRequest {}).await.unwrap().into_inner();
    assert_eq!(other.path, "", "one gateway has it already");
    let mut publisher = with_ticket(&server, next.ticket);
    assert!(publisher.publish(publish("/photos/a")).await.is_err());
    let before = v1::ListPublicationsRequest { prefix: next.path.clone(), ..Default::default() };
    assert!(publisher.list_publications(before).await.unwrap().into_inner().publications.is_empty());
    let read = v1::OpenReadRequest { file: by_path("/photos/new"), ..Default::default() };
    assert!(!publisher.open_read(read).await.unwrap().into_inner().inline_sealed.is_empty());
    let made = publisher.publish(publish("/photos/new")).await.unwrap().into_inner();
    assert_eq!((made.user.as_str(), made.stored_bytes), ("ann", 32));
    assert_eq!(find(&server, sha256(CONTENT)).await.publication, made.publication);
    server.stop().await;
}
