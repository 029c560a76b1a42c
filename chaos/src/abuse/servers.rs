//! Calls that need a certificate or a grant, with one that is meant for something else.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use chunk_format::seal::sealed_length;
use dfs_client::v1::file_selector::By;
use dfs_client::v1::metadata_client::MetadataClient;
use dfs_client::v1::put_request::Part;
use dfs_client::{DfsError, v1};
use dfs_types::{NodeId, SystemClock};
use prost::Message as _;
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;
use transport::{Authority, Dialer, Expect, Identity, Role, Tls};

use super::ask::Ask;
use super::expired::GrantKeys;
use super::world::{Counted, Line, World};
use super::{methods, nothing_changes, side_by_side};

// The codes of gRPC.
const DENIED: u16 = 7;
const UNKNOWN: u16 = 16;

/// Servers call with a certificate of another role, another name or another authority. Calls with none are in `methods.rs`.
pub async fn certificates(world: &World<'_>) -> Result<()> {
    let ca = std::fs::read_to_string(world.cluster.ca()?)?;
    let key = std::fs::read_to_string(world.cluster.data_dir().join("ca.key"))?;
    let ours = Authority::load(&ca, &key).map_err(DfsError::from)?;
    // It names the same cluster, and has another key.
    let foreign = Authority::create(ours.cluster(), &SystemClock::new()).map_err(DfsError::from)?;
    let connect = |to: &str, authority: &Authority, role: Role, name: &str| -> Result<Line> {
        let identity = Identity::new(ours.cluster(), role, NodeId::new(name)?);
        let own = authority.issue(&identity, &[], &SystemClock::new()).map_err(DfsError::from)?;
        let trusted = format!("{}{ca}", foreign.cert_pem());
        let tls = Tls::server(trusted.as_bytes(), own.cert_pem.as_bytes(), own.key_pem.as_bytes());
        let server = world.cluster.process(to)?;
        let expect = Expect::any(server.role.parse::<Role>().map_err(DfsError::from)?);
        let dialer = Dialer::new(tls.map_err(DfsError::from)?);
        let channel = dialer.channel(&server.addresses["api"], expect).map_err(DfsError::from)?;
        Ok(Line { server: server.id.clone(), channel })
    };
    let gate = world.gate.as_str();
    let (hello, probe) = (Ask::grpc("Raft/Hello", &[]), Ask::grpc("ChunkControl/Probe", &[]));
    // No node has this incarnation, so the leader takes nothing from the heartbeat.
    let beat =
        v1::HeartbeatRequest { node_id: "n1".into(), incarnation: vec![8; 16].into(), ..Default::default() };
    let beat = Ask::grpc("Cluster/Heartbeat", &beat.encode_to_vec());

    nothing_changes(world, async {
        for (role, name) in [(Role::ChunkServer, "n1"), (Role::Gateway, "g9")] {
            denied(world, 29, &connect(gate, &ours, role, name)?, &hello).await?;
        }
        denied(world, 29, &connect("n1", &ours, Role::ChunkServer, "n2")?, &probe).await?;
        denied(world, 29, &connect(gate, &ours, Role::ChunkServer, "n2")?, &beat).await?;
        for (to, ask) in [(gate, &hello), ("n1", &probe)] {
            let line = connect(to, &foreign, Role::MetadataServer, "m9")?;
            let answer = world.ask_at(&line, None, ask).await;
            ensure!(answer.is_err(), "{to} talks to somebody with a certificate of another authority");
            world.was_counted(to, Counted::Connection).await?;
            world.tried(29);
        }
        anyhow::Ok(())
    })
    .await?;

    // Each method for servers is refused with the certificates of the two other roles, and not with the right one.
    let members = world.cluster.role("metadata-server")?;
    let member = &members.iter().find(|member| member.id != gate).context("a second member")?.id;
    let servers = [(Role::MetadataServer, member.as_str()), (Role::ChunkServer, "n1"), (Role::Gateway, "g9")];
    let (mut refused, mut admitted) = (Vec::new(), Vec::new());
    for (service, method) in methods::all()? {
        let (to, may) = match service.as_str() {
            "Raft" => (gate, Role::MetadataServer),
            "Cluster" => (gate, Role::ChunkServer),
            "Gateway" => (gate, Role::Gateway),
            "ChunkControl" => ("n1", Role::MetadataServer),
            "ChunkPeer" => ("n1", Role::ChunkServer),
            _ => continue,
        };
        let ask = match method.as_str() {
            "Heartbeat" => beat.clone(),
            _ => Ask::grpc(&format!("{service}/{method}"), &message(&method)),
        };
        for (role, name) in servers {
            let calls = if role == may { &mut admitted } else { &mut refused };
            calls.push((connect(to, &ours, role, name)?, ask.clone()));
        }
    }
    let refused = refused.iter().map(|(line, ask)| denied(world, 29, line, ask));
    nothing_changes(world, side_by_side(refused)).await?;
    // The messages ask for nothing that could be done, so it is enough that the caller is let in.
    let admitted = admitted.iter().map(|(line, ask)| async move {
        let answer = world.ask_at(line, None, ask).await?;
        ensure!(![DENIED, UNKNOWN].contains(&answer.code), "this server may do that: {ask}: {}", answer.text);
        Ok(())
    });
    side_by_side(admitted).await?;
    // Strangers are refused this in `doors.rs`.
    let line = connect("n1", &ours, Role::MetadataServer, "m9")?;
    let answer = world.ask_at(&line, None, &Ask::rest("GET /metrics", "")).await?;
    ensure!(answer.code == 200, "a server may read the metrics of a chunk server: {}", answer.text);
    Ok(())
}

/// Empty, except where a server has to name itself.
fn message(method: &str) -> Vec<u8> {
    match method {
        "RegisterNode" => {
            v1::RegisterNodeRequest { node_id: "n1".into(), ..Default::default() }.encode_to_vec()
        }
        _ => Vec::new(),
    }
}

/// Somebody who may read a file goes to a chunk server, and uses the grant for something else.
pub async fn grants(world: &World<'_>) -> Result<()> {
    let keys = GrantKeys::read(world)?;
    let read = open_large(world).await?;
    let chunk = read.chunks.first().context("the file has no chunk")?;
    let [here, elsewhere, ..] = chunk.nodes.as_slice() else { anyhow::bail!("the chunk has only one copy") };
    let name = &here.node.as_ref().context("a node")?.node_id;
    let node = channel(world, name)?;
    let get = |grant: &Bytes, chunk_id: &Bytes| {
        let (grant, realm_id, chunk_id) = (grant.clone(), read.realm_id.clone(), chunk_id.clone());
        let request = v1::GetRequest { grant, realm_id, chunk_id, ..Default::default() };
        Ask::grpc("ChunkData/Get", &request.encode_to_vec())
    };
    let header = v1::PutHeader {
        realm_id: read.realm_id.clone(),
        chunk_id: chunk.chunk_id.clone(),
        sealed_length: sealed_length(chunk.size),
        grant: here.grant.clone(),
        ..Default::default()
    };
    let put = v1::PutRequest { part: Some(Part::Header(header)) };
    let mut changed = here.grant.to_vec();
    *changed.last_mut().context("the grant is empty")? ^= 1;
    let wrong = [
        get(&Bytes::new(), &chunk.chunk_id),
        get(&Bytes::from(changed), &chunk.chunk_id),
        get(&keys.expired(&here.grant, name, &read.realm_id, &chunk.chunk_id)?, &chunk.chunk_id),
        get(&elsewhere.grant, &chunk.chunk_id),
        get(&here.grant, &Bytes::from(vec![1; 32])),
        Ask::grpc("ChunkData/Put", &put.encode_to_vec()),
    ];
    nothing_changes(world, async {
        for ask in &wrong {
            denied(world, 33, node, ask).await?;
        }
        anyhow::Ok(())
    })
    .await?;
    let answer = world.ask_at(node, None, &get(&here.grant, &chunk.chunk_id)).await?;
    ensure!(answer.code == 0, "the good grant gets {}: {}", answer.code, answer.text);
    Ok(())
}

/// Where the chunk of the large file is, with a grant for each node.
async fn open_large(world: &World<'_>) -> Result<v1::OpenReadResponse> {
    let file = Some(v1::FileSelector { by: Some(By::Path("/photos/large".into())), version: None });
    let mut request = Request::new(v1::OpenReadRequest { file, ..Default::default() });
    let authorization: AsciiMetadataValue = format!("Bearer {}", world.cluster.admin_key()?).parse()?;
    request.metadata_mut().insert("authorization", authorization);
    let mut client = MetadataClient::new(channel(world, &world.gate)?.channel.clone());
    Ok(client.open_read(request).await?.into_inner())
}

fn channel<'a>(world: &'a World<'_>, server: &str) -> Result<&'a Line> {
    let found = world.servers.iter().find(|(process, _)| process.id == server);
    found.map(|(_, channel)| channel).with_context(|| format!("no server {server}"))
}

async fn denied(world: &World<'_>, row: u8, channel: &Line, ask: &Ask) -> Result<()> {
    let answer = world.ask_at(channel, None, ask).await?;
    world.was_refused(channel, false, ask, &answer, &[DENIED]).await?;
    world.tried(row);
    Ok(())
}
