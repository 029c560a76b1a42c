//! The master key is replaced while the servers run, and then the old one is needed no more.

use chunk_format::keys::Masters;
use chunk_format::seal::open;
use dfs_proto::v1;
use dfs_types::ids::hex;
use dfs_types::{ChunkId, ErrorCode, Secret};

use crate::support::uploads::{bucket, by_path};
use crate::support::{Client, TestCluster, TestServer, code, eventually, master_line, mutation};

async fn info(client: &mut Client) -> v1::MasterKeyInfo {
    client.get_master_key(v1::GetMasterKeyRequest {}).await.unwrap().into_inner()
}

fn rotation(generation: u8) -> v1::RotateMasterKeyRequest {
    let masters = Masters::parse(&master_line(generation)).unwrap();
    let key_id = masters.newest().id().to_vec().into();
    v1::RotateMasterKeyRequest { mutation: mutation(), generation: generation.into(), key_id }
}

async fn put(client: &Client, path: &str) {
    let content = path.as_bytes().to_vec().into();
    let request =
        v1::PutInlineRequest { mutation: mutation(), path: path.into(), content, ..Default::default() };
    // On a busy machine the lead may change meanwhile.
    eventually("the file is put", || {
        let (mut client, request) = (client.clone(), request.clone());
        async move { client.put_inline(request).await.ok() }
    })
    .await;
}

/// A file that [`put`] wrote has its own path as its content.
async fn reads(client: &mut Client, path: &str) -> bool {
    let request = v1::OpenReadRequest { file: by_path(path), ..Default::default() };
    let read = client.open_read(request).await.unwrap().into_inner();
    let id = ChunkId(*blake3::hash(&read.inline_sealed).as_bytes());
    let secret = Secret::from_slice(&read.inline_secret).unwrap();
    open(&secret, path.len() as u64, &id, &read.inline_sealed).unwrap() == path.as_bytes()
}

fn erased(info: &v1::MasterKeyInfo, upto: u64) -> bool {
    let has = |member: &v1::Member| member.keys.as_ref().is_some_and(|keys| keys.erased_position >= upto);
    upto > 0 && info.members.iter().all(has)
}

/// The SDK sends the id of the mutation as the request id too, and the audit log records that.
fn as_the_sdk<T>(message: T, mutation: &Option<v1::Mutation>) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    let id = hex(&mutation.as_ref().unwrap().request_id);
    request.metadata_mut().insert("x-request-id", id.parse().unwrap());
    request
}

/// An API key follows from the master key and the id of the request that made it. That id was in the log and in the
/// state, and so in every backup. Who had one and an old master key could compute the API key.
#[tokio::test(flavor = "multi_thread")]
async fn the_request_that_made_an_api_key_is_on_no_disk() {
    let server = TestServer::start_with(|settings| settings.state_compression = Some("none".into())).await;
    let mut admin = server.admin();
    let [user, key, other] = [mutation(), mutation(), mutation()];
    let role = v1::Role::User.into();
    let request = v1::CreatePrincipalRequest { mutation: user.clone(), name: "ann".into(), role };
    admin.create_principal(as_the_sdk(request, &user)).await.unwrap();
    let request = v1::CreateApiKeyRequest { mutation: key.clone(), ..Default::default() };
    let made = admin.create_api_key(as_the_sdk(request.clone(), &key)).await.unwrap().into_inner();
    assert_eq!(admin.create_api_key(request).await.unwrap().into_inner().api_key, made.api_key);
    // Who knows the id still finds what the request did.
    let request_id = hex(&key.as_ref().unwrap().request_id);
    let filter = Some(v1::AuditFilter { request_id, ..Default::default() });
    let request = v1::ReadAuditRequest { filter, ..Default::default() };
    let found = admin.read_audit(request).await.unwrap().into_inner().entries;
    let asked = found.into_iter().map(|entry| entry.record.unwrap().asked.unwrap().operation);
    assert_eq!(asked.collect::<Vec<_>>(), ["CreateApiKey"]);
    let request =
        v1::CreateBucketRequest { mutation: other.clone(), name: "photos".into(), ..Default::default() };
    admin.create_bucket(request).await.unwrap();
    let disk = server.stop_for_now().await;
    let is_there = |mutation: Option<v1::Mutation>| {
        let id = mutation.unwrap().request_id;
        let text = hex(&id).into_bytes();
        let has_it = |file: &[u8]| {
            file.windows(16).any(|bytes| id == *bytes) || file.windows(32).any(|bytes| text == *bytes)
        };
        let mut folders = vec![disk.path().to_owned()];
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
                if entry.is_dir() {
                    folders.push(entry);
                } else if has_it(&std::fs::read(&entry).unwrap()) {
                    return true;
                }
            }
        }
        false
    };
    assert!(is_there(other), "the control failed, so this search finds nothing");
    assert!(!is_there(user) && !is_there(key));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_master_key_takes_over_and_the_old_one_can_go() {
    let mut cluster = TestCluster::start(3).await;
    let mut admin = cluster.servers[0].admin();
    for name in ["one", "two", "three"] {
        bucket(&mut admin, name).await;
        put(&admin, &format!("/{name}/file")).await;
    }
    assert_eq!((info(&mut admin).await.generation, info(&mut admin).await.done_position), (1, 0));

    // A member without the new key would not be able to read what the others wrap with it.
    for server in &cluster.servers[..2] {
        server.write_master_keys(&[1, 2]);
    }
    assert_eq!(code(admin.rotate_master_key(rotation(2)).await), ErrorCode::FailedPrecondition);
    cluster.servers[2].write_master_keys(&[1, 2]);
    eventually("the servers read their files again", || {
        let mut admin = admin.clone();
        async move { admin.rotate_master_key(rotation(2)).await.ok() }
    })
    .await;
    put(&admin, "/one/meanwhile").await;
    let done = eventually("everything is wrapped again and erased", || {
        let mut admin = admin.clone();
        async move { Some(info(&mut admin).await).filter(|info| erased(info, info.done_position)) }
    })
    .await;
    assert!(!done.rotating && done.rewrapped >= 5, "{done:?}");
    assert_eq!(done.generation, 2);

    // The old key goes, also from the memory of the servers.
    for server in &cluster.servers {
        server.write_master_keys(&[2]);
    }
    eventually("the servers forget the old key", || {
        let mut admin = admin.clone();
        async move {
            let members = info(&mut admin).await.members;
            let keys = |member: &v1::Member| member.keys.clone().unwrap_or_default();
            members.iter().all(|member| keys(member).masters.len() == 1).then_some(())
        }
    })
    .await;
    for path in ["/one/file", "/two/file", "/three/file", "/one/meanwhile"] {
        assert!(reads(&mut admin, path).await, "{path}");
    }

    // A server that starts with the old key alone could read nothing.
    let last = cluster.servers.pop().unwrap();
    last.write_master_keys(&[1]);
    let disk = last.stop_for_now().await;
    let wrong = cluster.start_again("m3", disk).await;
    let error = wrong.ended().await;
    assert_eq!(error.code, ErrorCode::FailedPrecondition);
    assert!(error.message.contains("master key file lacks"), "{error}");
}

/// A server whose file had the right key under another generation ran, and took all keys for damaged ones. When it led a
/// rotation, the secret of the shared realm was lost with the old key.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_with_the_right_key_under_another_generation_does_not_start() {
    let mut cluster = TestCluster::start(1).await;
    let disk = cluster.servers.pop().unwrap().stop_for_now().await;
    let [old, new, other] = [1, 2, 4].map(master_line);
    let lines = [other.replace("4:", "1:"), new, old.replace("1:", "3:")].concat();
    std::fs::write(disk.path().join("master.key"), lines).unwrap();
    let server = cluster.start_again("m1", disk).await;
    let error = server.ended().await;
    assert_eq!(error.code, ErrorCode::FailedPrecondition);
    assert!(error.message.contains("as generation 3, and it was generation 1"), "{error}");
}

/// Its state still named the old key, which nobody has any more. So it ended at every start, and could not get the newer
/// state either. Later it waited for that, but ended if no other member answered at once.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_away_during_a_rotation_returns_without_the_old_key() {
    // The leader looks for work rarely, so the member is gone before the keys are wrapped again.
    let mut cluster = TestCluster::start_with(3, |settings| settings.background_ms = Some(3_000)).await;
    for server in &cluster.servers {
        server.write_master_keys(&[1, 2]);
    }
    let away = cluster.servers.pop().unwrap();
    let admin = cluster.servers[0].admin();
    eventually("the servers read their files again", || {
        let mut admin = admin.clone();
        async move { admin.rotate_master_key(rotation(2)).await.ok() }
    })
    .await;
    away.write_master_keys(&[2]);
    let disk = away.stop_for_now().await;

    eventually("everything is wrapped again", || {
        let mut admin = admin.clone();
        async move { Some(info(&mut admin).await).filter(|info| info.done_position > 0) }
    })
    .await;
    for server in &cluster.servers {
        server.write_master_keys(&[2]);
    }
    eventually("the others forget the old key", || {
        let mut admin = admin.clone();
        async move {
            let members = info(&mut admin).await.members;
            let one_key =
                |member: &v1::Member| member.keys.as_ref().is_some_and(|keys| keys.masters.len() == 1);
            members.iter().filter(|member| member.name != "m3").all(one_key).then_some(())
        }
    })
    .await;

    // It is the first one that is back after a power cut, so nobody can tell it that the old key is needed no more.
    let mut others = Vec::new();
    for server in cluster.servers.drain(..) {
        others.push(server.stop_for_now().await);
    }
    let back = cluster.start_again("m3", disk).await;
    eventually("it has looked for its keys", || async {
        let answer = back.rest("GET", "/ready", None, "").await;
        (!answer.json["reasons"].to_string().contains("starting")).then_some(())
    })
    .await;
    for (name, disk) in ["m1", "m2"].into_iter().zip(others) {
        let server = cluster.start_again(name, disk).await;
        cluster.servers.push(server);
    }
    eventually("it is ready again", || {
        let ready = back.health.is_ready();
        async move { ready.then_some(()) }
    })
    .await;
    back.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_of_a_deleted_bucket_leaves_the_servers_files() {
    let server = TestServer::start_with(|settings| settings.erase_delay_ms = Some(10)).await;
    let mut admin = server.admin();
    bucket(&mut admin, "short").await;
    let request =
        v1::DeleteBucketRequest { mutation: mutation(), name: "short".into(), ..Default::default() };
    let deleted = admin.delete_bucket(request).await.unwrap().into_inner();
    assert!(deleted.erased_unix_ms > 0);
    let done = eventually("the key is erased", || {
        let mut admin = admin.clone();
        async move { Some(info(&mut admin).await).filter(|info| erased(info, info.deleted_keys_position)) }
    })
    .await;
    assert_eq!(done.deleted_keys_position, deleted.position);
}
