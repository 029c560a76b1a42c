//! One machine grows to three. What it has stored follows, and until then the findings say that it must not be lost.

use dfs_proto::v1;
use dfs_types::RealmId;

use crate::support::uploads::{Stored, begin, bucket, commit, page, plan, seal_chunk, stored_file};
use crate::support::{Client, TestServer, eventually, mutation, registration};

/// The node `a`, and a bucket `data` that names no policy.
async fn one_disk(server: &mut TestServer) -> Client {
    let request = v1::CreateBucketRequest { mutation: mutation(), name: "data".into(), ..Default::default() };
    server.admin().create_bucket(request).await.unwrap();
    server.add_node("a", "a").await;
    server.admin()
}

async fn status(server: &TestServer) -> v1::ClusterStatusResponse {
    server.admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner()
}

async fn finding(server: &TestServer, key: &str, code: &str) -> Option<v1::HealthFinding> {
    let status = server.client_with(Some(key)).cluster_status(v1::ClusterStatusRequest {}).await.unwrap();
    status.into_inner().health.unwrap().findings.into_iter().find(|finding| finding.code == code)
}

async fn has(server: &TestServer, code: &str) -> bool {
    finding(server, &server.admin_key, code).await.is_some()
}

async fn pause(server: &TestServer, worker: &str, paused: bool) {
    let request =
        v1::SetWorkerRequest { mutation: mutation(), name: worker.into(), paused, ..Default::default() };
    server.admin().set_worker(request).await.unwrap();
}

async fn may_stop(server: &TestServer, nodes: &[&str]) -> bool {
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    cluster_health::ok_to_stop(&status(server).await, &nodes).is_empty()
}

/// A bucket of one disk refused every chunk, and there was no finding.
#[tokio::test(flavor = "multi_thread")]
async fn what_one_disk_has_stored_reaches_the_machines_that_join() {
    let mut server = TestServer::start().await;
    let mut admin = one_disk(&mut server).await;
    let old = stored_file(&server, "/data/file", b"old", &["a"]).await;
    let new = stored_file(&server, "/data/file", b"new", &["a"]).await;
    let upload = begin(&mut admin, "/data/open").await;
    let chunk = seal_chunk(&mut admin, &upload, b"open").await;
    let epoch = plan(&mut admin, &upload, &chunk).await.unwrap().position;
    let (realm, scope) =
        (RealmId::from_slice(&upload.realm_id).unwrap(), upload.upload_id.as_ref().try_into().unwrap());
    let receipts = vec![server.fleet.receipt("a", realm, scope, epoch, chunk.id, chunk.bytes.len() as u64)];
    admin.append_page(page(&upload, &chunk, receipts.clone())).await.unwrap();
    let open = Stored { path: "/data/open".into(), chunk, realm, receipts };
    assert!(!has(&server, "no_fault_tolerance").await);

    pause(&server, "repair", true).await;
    server.add_node("b", "b").await;
    server.add_node("c", "c").await;
    eventually("the conversion", || async { (status(&server).await.deficits == 3).then_some(()) }).await;
    assert!(has(&server, "copies_rising").await && !may_stop(&server, &["a"]).await);
    pause(&server, "repair", false).await;
    eventually("the end of the rise", || async { (!has(&server, "copies_rising").await).then_some(()) })
        .await;
    assert!([&old, &new, &open].iter().all(|file| file.is_at(&server, "b") && file.is_at(&server, "c")));
    assert!(may_stop(&server, &["a"]).await);
    admin.commit_upload(commit(&upload, 4)).await.unwrap();
    assert_eq!(open.copies(&server).await.present, 3);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_spread_over_the_devices_of_a_machine_and_then_over_machines() {
    let mut server = TestServer::start().await;
    bucket(&mut server.admin(), "data").await;
    let first = ["a1", "a2", "a3", "a4"];
    let on =
        |name, device: &str| v1::RegisterNodeRequest { device: device.into(), ..registration(name, "a") };
    for (name, device) in first.into_iter().zip(["sda", "sda", "sdb"]) {
        server.start_node(on(name, device), 1 << 39).await.unwrap();
    }
    stored_file(&server, "/data/file", b"content", &first[..3]).await;
    until_it_survives(&server, 1, 0).await;
    server.start_node(on("a4", "sdc"), 1 << 39).await.unwrap();
    until_it_survives(&server, 2, 0).await;

    pause(&server, "domain-balance", true).await;
    server.add_node("b", "b").await;
    server.add_node("c", "c").await;
    assert!(has(&server, "copies_spreading").await && !may_stop(&server, &first).await);
    pause(&server, "domain-balance", false).await;
    until_it_survives(&server, 2, 2).await;
    assert!(!has(&server, "copies_spreading").await && may_stop(&server, &first).await);
    server.stop().await;
}

/// With three copies.
async fn until_it_survives(server: &TestServer, disks: u32, machines: u32) {
    let is_reached =
        |may: &v1::FaultTolerance| (may.nodes, may.disks, may.machines) == (Some(2), disks, machines);
    eventually("the copies to spread", || async { status(server).await.fault_tolerance.filter(is_reached) })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_that_takes_no_put_is_a_problem_whose_name_only_administrators_get() {
    let mut server = TestServer::start().await;
    let mut admin = one_disk(&mut server).await;
    assert!(!has(&server, "bucket_unwritable").await);
    bucket(&mut admin, "vault").await;
    let user = server.principal("ann", v1::Role::Readonly).await;
    for (key, is_admin) in [(server.admin_key.as_str(), true), (user.as_str(), false)] {
        let found = finding(&server, key, "bucket_unwritable").await.unwrap();
        assert_eq!((found.warning, found.message.contains("vault")), (false, is_admin));
    }
    server.add_node("b", "b").await;
    assert!(!has(&server, "bucket_unwritable").await);
    server.stop().await;
}
