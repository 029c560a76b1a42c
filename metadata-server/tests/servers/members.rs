//! Three members: calls to a follower, and a leader that stops.

use crate::support::uploads::bucket;
use crate::support::{TestCluster, TestServer, code, eventually, mutation, registration};
use chunk_format::seal::sealed_length;
use dfs_proto::v1;
use dfs_types::ErrorCode;
use server_kit::test_folder::TestFolder;
use transport::Role;

#[tokio::test(flavor = "multi_thread")]
async fn any_member_answers_and_a_lost_leader_is_replaced() {
    let mut cluster = TestCluster::start(3).await;
    let request =
        v1::CreateBucketRequest { mutation: mutation(), name: "photos".into(), ..Default::default() };
    cluster.servers[0].admin().create_bucket(request).await.unwrap();
    // Every member answers with what another one has acknowledged. It also accepts API keys that are newer
    // than its own state.
    for (place, server) in cluster.servers.iter().enumerate() {
        let key = server.principal(&format!("user{place}"), v1::Role::User).await;
        for other in &cluster.servers {
            let who =
                other.client_with(Some(&key)).who_am_i(v1::WhoAmIRequest {}).await.unwrap().into_inner();
            assert_eq!(who.name, format!("user{place}"));
        }
        let put = v1::PutInlineRequest {
            mutation: mutation(),
            path: format!("/photos/{place}"),
            content: "hello".into(),
            ..Default::default()
        };
        server.admin().put_inline(put).await.unwrap();
    }
    let status =
        cluster.servers[0].admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
    assert_eq!((status.members.len(), status.files), (3, 3));
    let leader: usize = status.leader.strip_prefix('m').unwrap().parse::<usize>().unwrap() - 1;
    let gone = cluster.servers.remove(leader);
    gone.stop().await;

    // The call waits for the next leader; a repeated mutation is done once.
    let put = v1::PutInlineRequest {
        mutation: mutation(),
        path: "/photos/after".into(),
        content: "x".into(),
        ..Default::default()
    };
    let first = cluster.servers[0].admin().put_inline(put.clone()).await.unwrap().into_inner();
    let second = cluster.servers[1].admin().put_inline(put).await.unwrap().into_inner();
    assert_eq!(first.version, second.version);
    let list = v1::ListRequest { bucket: "photos".into(), ..Default::default() };
    assert_eq!(cluster.servers[1].admin().list(list).await.unwrap().into_inner().entries.len(), 4);

    // Without a majority nothing is answered, and nothing hangs.
    let last = cluster.servers.pop().unwrap();
    cluster.servers.pop().unwrap().stop().await;
    let mut admin = last.admin();
    let mut request = tonic::Request::new(v1::ListNodesRequest {});
    request.set_timeout(std::time::Duration::from_secs(1));
    let answer = admin.list_nodes(request).await;
    assert!(code(answer).http_status() >= 500);
    eventually("not ready without a leader", || {
        let ready = last.health.is_ready();
        async move { (!ready).then_some(()) }
    })
    .await;
    last.stop().await;
}

/// A metadata server whose disk was lost said "waiting for a cluster" for ever, although it waits for a command, and
/// `dfsctl cluster status` showed it as one that does not answer.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_an_empty_disk_says_what_it_waits_for() {
    let mut cluster = TestCluster::start(3).await;
    let gone = cluster.servers.pop().unwrap();
    let address = gone.address.clone();
    gone.stop().await;
    let blank = cluster.start_again("m3", TestFolder::create()).await;
    let command = format!("`dfsctl cluster members add m3 {address}`");
    eventually("/ready names the command", || async {
        let answer = blank.rest("GET", "/ready", None, "").await;
        answer.text.contains(&command).then_some(())
    })
    .await;
    let mut admin = cluster.servers[0].admin();
    let waiting = |member: &v1::Member| member.waits_to_be_added;
    eventually("the others know that m3 waits", || async {
        let mut admin = cluster.servers[0].admin();
        let status = admin.cluster_status(v1::ClusterStatusRequest {}).await.ok()?.into_inner();
        let said = status.members.iter().map(|member| (member.name.as_str(), waiting(member)));
        said.eq([("m1", false), ("m2", false), ("m3", true)]).then_some(())
    })
    .await;

    // The command it names.
    let add = v1::AddMemberRequest { mutation: mutation(), name: "m3".into(), address };
    let members = admin.add_member(add).await.unwrap().into_inner().members;
    assert!(members.len() == 3 && !members.iter().any(waiting), "{members:?}");
    blank.health.until_ready().await;
    blank.stop().await;
    for server in cluster.servers {
        server.stop().await;
    }
}

/// A member that was taken out while it was down said only "no leader" when it ran again.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_taken_out_says_how_it_comes_back() {
    let mut cluster = TestCluster::start(3).await;
    let disk = cluster.servers.pop().unwrap().stop_for_now().await;
    let remove = v1::RemoveMemberRequest { mutation: mutation(), name: "m3".into(), discard_newer: false };
    cluster.servers[0].admin().remove_member(remove).await.unwrap();
    let back = cluster.start_again("m3", disk).await;
    eventually("/ready names the command", || async {
        let answer = back.rest("GET", "/ready", None, "").await;
        answer.text.contains("taken out of the cluster: `dfsctl cluster members add m3 ").then_some(())
    })
    .await;
    let add = v1::AddMemberRequest { mutation: mutation(), name: "m3".into(), address: back.address.clone() };
    cluster.servers[0].admin().add_member(add).await.unwrap();
    back.health.until_ready().await;
    back.stop().await;
    for server in cluster.servers {
        server.stop().await;
    }
}

/// m4 was started as its own only initial member, so it formed a cluster alone. `members add m4` never ended. The same
/// command in the other direction took m1 into the cluster of m4, and m1 lost all that it had.
///
/// Later, a server without buckets gave up its data when a member of another cluster called it. But users may just have
/// been made there, or a bucket, of which that server did not know yet.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_of_another_cluster_is_not_added() {
    let cluster = TestCluster::start(1).await;
    let m1 = &cluster.servers[0];
    bucket(&mut m1.admin(), "photos").await;
    let m4 = cluster.start_apart("m4").await;
    let add = |name: &str, server: &TestServer| v1::AddMemberRequest {
        mutation: mutation(),
        name: name.into(),
        address: server.address.clone(),
    };
    let user = m4.principal("ann", v1::Role::User).await;
    for (leader, name, other) in [(&m4, "m1", m1), (m1, "m4", &m4)] {
        let refused = leader.admin().add_member(add(name, other)).await;
        assert_eq!(code(refused), ErrorCode::FailedPrecondition);
    }
    // Both go on with what they have.
    bucket(&mut m1.admin(), "still-here").await;
    bucket(&mut m4.admin(), "here-too").await;
    m4.client_with(Some(&user)).who_am_i(v1::WhoAmIRequest {}).await.unwrap();
    m4.stop().await;
    for server in cluster.servers {
        server.stop().await;
    }
}

/// m2 was taken out of the cluster. It lost its disk while m1 was down, and formed a second cluster. Users went on writing into
/// that when m1 was back, and only the log of m1 said so.
#[tokio::test(flavor = "multi_thread")]
async fn a_second_cluster_takes_no_data_when_the_first_one_calls() {
    let mut cluster = TestCluster::start(2).await;
    let m2 = cluster.servers.pop().unwrap();
    let m1 = cluster.servers.pop().unwrap();
    bucket(&mut m1.admin(), "photos").await;
    let remove = v1::RemoveMemberRequest { mutation: mutation(), name: "m2".into(), discard_newer: false };
    m1.admin().remove_member(remove).await.unwrap();
    m2.stop().await;
    let disk = m1.stop_for_now().await;
    let second = cluster.start_alone("m2").await;
    bucket(&mut second.admin(), "apart").await;

    let first = cluster.start_again("m1", disk).await;
    let put = || v1::PutInlineRequest {
        mutation: mutation(),
        path: "/apart/a".into(),
        content: "x".into(),
        ..Default::default()
    };
    let refused = eventually("nothing is stored any more", || async {
        second.admin().put_inline(put()).await.map(drop).err()
    })
    .await;
    assert!(refused.message().contains("which metadata server m1 leads"), "{refused}");
    first.health.until_ready().await;
    bucket(&mut first.admin(), "still-here").await;
    second.stop().await;
    first.stop().await;
}

/// A new leader has heard no chunk server yet; those that are up must be planned with all the same.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_places_on_nodes_it_has_not_heard_yet() {
    place_after_a_change_of_leaders(|_| {}).await;
}

/// Everything was killed several times within seconds. A node that starts registers while it still opens its store, and
/// does not know its size then. That wiped out the size that the state had, so the next leader refused puts: "3 are up,
/// 0 have room".
#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_were_opening_their_stores_when_the_leader_went_have_room() {
    place_after_a_change_of_leaders(|register| (register.capacity, register.used) = (0, 0)).await;
}

/// Three nodes register, then once more as `again` says; the leader goes, and the next one plans a chunk.
async fn place_after_a_change_of_leaders(again: impl Fn(&mut v1::RegisterNodeRequest)) {
    let mut cluster = TestCluster::start(3).await;
    let mut admin = cluster.servers[0].admin();
    crate::support::uploads::bucket(&mut admin, "data").await;
    let begin =
        v1::InitUploadRequest { mutation: mutation(), path: "/data/file".into(), ..Default::default() };
    let upload = admin.init_upload(begin).await.unwrap().into_inner();
    let status = admin.cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
    let leader: usize = status.leader.strip_prefix('m').unwrap().parse::<usize>().unwrap() - 1;
    let mut gone = cluster.servers.remove(leader);
    for name in ["n1", "n2", "n3"] {
        gone.add_node(name, name).await;
        let mut register = registration(name, name);
        again(&mut register);
        gone.as_server(Role::ChunkServer, name).register_node(register).await.unwrap();
    }
    // Their heartbeats end with the leader: the next one never hears them.
    gone.stop().await;
    let sealed = v1::SealedChunk {
        chunk_id: vec![7; 32].into(),
        sealed_length: sealed_length(1000),
        ..Default::default()
    };
    let plan =
        v1::PlanChunksRequest { upload_id: upload.upload_id, sealed: vec![sealed], ..Default::default() };
    let planned = cluster.servers[0].admin().plan_chunks(plan).await.unwrap().into_inner();
    assert_eq!(planned.plans[0].nodes.len(), 3);
    for server in cluster.servers {
        server.stop().await;
    }
}
