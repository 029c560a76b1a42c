//! The findings in the status, over gRPC and REST.

use dfs_proto::v1;
use dfs_types::NodeId;

use crate::support::uploads::data_on;
use crate::support::{TestCluster, TestServer, eventually, mutation};

async fn health(server: &TestServer, key: &str) -> Option<v1::HealthReport> {
    server.client_with(Some(key)).cluster_status(v1::ClusterStatusRequest {}).await.ok()?.into_inner().health
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_and_rest_have_the_same_findings_with_problems_first() {
    let server = TestServer::start().await;
    let pause = v1::SetWorkerRequest {
        mutation: mutation(),
        name: "repair".into(),
        node_id: String::new(),
        paused: true,
    };
    server.admin().set_worker(pause).await.unwrap();
    let user = server.principal("ann", v1::Role::Readonly).await;
    for key in [server.admin_key.as_str(), user.as_str()] {
        let findings = health(&server, key).await.unwrap().findings;
        let paused = findings.iter().position(|finding| finding.code == "worker_paused").unwrap();
        let no_nodes = findings.iter().position(|finding| finding.code == "no_nodes").unwrap();
        assert!(paused < no_nodes && !findings[paused].warning && findings[no_nodes].warning, "{findings:?}");
        assert_eq!(findings[paused].remedy, "`dfsctl cluster workers resume repair`");

        let rest = server.rest("GET", "/cluster", Some(key), "").await.json;
        let expected: Vec<_> = findings.iter().map(admin_json::Finding::from).collect();
        assert_eq!(rest["findings"], serde_json::json!(expected));
        assert_eq!(rest["findings"][paused]["steps"][0]["action"], "resume_worker");
    }

    let refused = server.rest("GET", "/users/admin", Some(user.as_str()), "").await.json;
    assert_eq!(refused["reason"], "admins_only", "{refused}");
    assert_eq!(refused["summary"], "only administrators may look at other users");

    let key = server.admin_key.as_str();
    let paused =
        |report: v1::HealthReport| report.findings.into_iter().find(|one| one.code == "worker_paused");
    let finding = admin_json::Finding::from(&paused(health(&server, key).await.unwrap()).unwrap());
    let request: Vec<_> = finding.steps[0].request.as_ref().unwrap().split(' ').collect();
    server.rest(request[0], request[1], Some(key), request[2]).await;
    assert_eq!(paused(health(&server, key).await.unwrap()), None);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_administrators_read_why_a_worker_has_failed() {
    let mut server = TestServer::start().await;
    data_on(&mut server, &["n1", "n2", "n3"]).await;
    let failed =
        v1::WorkerInfo { state: "failed".into(), last_error: "/vault/file".into(), ..Default::default() };
    let report = v1::WorkerReport { workers: vec![failed], ..Default::default() };
    server.fleet.workers.lock().unwrap().insert(NodeId::new("n1").unwrap(), report);
    let user = server.principal("ann", v1::Role::Readonly).await;
    for (key, is_admin) in [(server.admin_key.as_str(), true), (user.as_str(), false)] {
        let finding = eventually("the failed worker", || async {
            server.admin().list_workers(v1::ListWorkersRequest::default()).await.ok()?;
            health(&server, key).await?.findings.into_iter().find(|finding| finding.code == "worker_failed")
        })
        .await;
        assert_eq!(finding.message.contains("/vault/file"), is_admin, "{finding:?}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_down_uses_up_what_the_cluster_survives() {
    let mut cluster = TestCluster::start(3).await;
    let key = cluster.servers[0].admin_key.clone();
    let survived = eventually("all members to answer", || async {
        health(&cluster.servers[0], &key).await?.failures_survived.filter(|may| may.metadata_servers == 1)
    })
    .await;
    assert_eq!(survived.machines, 0, "they run on one machine");

    cluster.servers.pop().unwrap().stop().await;
    let report = eventually("the member to be missed", || async {
        let report = health(&cluster.servers[0], &key).await?;
        report.findings.iter().any(|finding| finding.code == "member_down").then_some(report)
    })
    .await;
    assert_eq!(report.failures_survived.unwrap().metadata_servers, 0);
    for server in cluster.servers {
        server.stop().await;
    }
}
