//! Every method of every gRPC service with every kind of caller. The methods come from the compiled .proto files. So a service
//! without a line here fails the suite.
//!
//! The messages are empty, because a caller without the right must be refused whatever the message says. What is refused
//! because of the message, such as a bucket of somebody else, is in `tenants.rs`. Servers that may call a method do that in
//! `servers.rs`.

use anyhow::{Context as _, Result, bail};
use chunk_format::seal::sealed_length;
use dfs_client::v1;
use dfs_client::v1::put_request::Part;
use metadata_core::rights::Right;
use metadata_server_service::pipeline::Method;
use prost::Message as _;
use prost_types::FileDescriptorSet;

use super::Case;
use super::ask::Ask;
use super::world::{OK, PASSWORD, Who, World, text};

// The codes of gRPC.
const DENIED: &[u16] = &[7];
const UNKNOWN: &[u16] = &[16];
/// The caller may do it, but an empty message asks for nothing, or for something that does not exist or cannot be done now.
const ADMITTED: &[u16] = &[0, 3, 5, 9];

pub async fn cases(world: &World<'_>) -> Result<Vec<Case>> {
    let mut cases = Vec::new();
    for (service, method) in all()? {
        cases.push(case(world, &service, &method).await?);
    }
    Ok(cases)
}

/// Each method with its service.
pub fn all() -> Result<Vec<(String, String)>> {
    let descriptors = FileDescriptorSet::decode(dfs_proto::DESCRIPTORS)?;
    let services = descriptors.file.iter().flat_map(|file| &file.service);
    // The bridge to IPFS does not run here. The scenario `ipfs-peers` calls it.
    let services = services.filter(|service| service.name() != "Bridge");
    let methods =
        services.flat_map(|service| service.method.iter().map(move |method| (service.name(), method.name())));
    Ok(methods.map(|(service, method)| (service.to_owned(), method.to_owned())).collect())
}

async fn case(world: &World<'_>, service: &str, method: &str) -> Result<Case> {
    let mut ask = Ask::grpc(&format!("{service}/{method}"), &message(service, method));
    let mut done = Vec::new();
    let refused: Vec<(Who, &'static [u16])> = match service {
        "Metadata" => {
            let right = Method::from_name(method).and_then(Method::right);
            let may: &[Who] = match right.with_context(|| format!("{method} needs no right"))? {
                Right::Administer | Right::Internal => &[Who::Admin],
                Right::Write => &[Who::Eve, Who::Ann, Who::Admin],
                Right::Read | Right::Observe | Right::Account => {
                    &[Who::Eve, Who::Reader, Who::Ann, Who::Admin]
                }
            };
            done.push((Who::Admin, ask.clone(), ADMITTED));
            // What else a restricted key may do depends on the message.
            all_but(may).filter(|(who, _)| *who != Who::Restricted || may == [Who::Admin]).collect()
        }
        // Which feeds a caller hears of depends on the message.
        "Watch" => {
            done.push((Who::Reader, ask.clone(), ADMITTED));
            all_but(&[Who::Eve, Who::Reader, Who::Restricted, Who::Ann, Who::Admin]).collect()
        }
        "Recovery" => {
            done.push((Who::Admin, ask.clone(), ADMITTED));
            all_but(&[Who::Admin]).collect()
        }
        // This cluster has no provider. The scenario `sso-checks` has some.
        "Login" if method == "BeginOidc" => {
            done.push((Who::Nobody, ask.clone(), &[9]));
            Vec::new()
        }
        "Login" if method == "FinishOidc" => vec![(Who::Nobody, UNKNOWN), (Who::Admin, UNKNOWN)],
        // These show a password or a token in the message.
        "Login" => {
            done.push((Who::Nobody, good_login(world, method).await?, OK));
            vec![(Who::Nobody, UNKNOWN)]
        }
        // Only a join token or the key of a server counts, in the message. The scenario `join` has those.
        "Enrollment" => vec![(Who::Nobody, UNKNOWN), (Who::Admin, UNKNOWN)],
        // For servers, by their certificates.
        "Cluster" | "Gateway" | "Raft" | "Restarts" => Who::ALL.map(|who| (who, UNKNOWN)).into(),
        "ChunkControl" | "ChunkPeer" => {
            ask.for_node = true;
            Who::ALL.map(|who| (who, UNKNOWN)).into()
        }
        // These need a grant, and nothing else counts. `servers.rs` gets a chunk with one, which was put with one.
        "ChunkData" => {
            ask.for_node = true;
            Who::ALL.map(|who| (who, DENIED)).into()
        }
        _ => bail!("say in abuse/methods.rs who may call {service}"),
    };
    Ok(Case { row: 7, ask, refused, done })
}

async fn good_login(world: &World<'_>, method: &str) -> Result<Ask> {
    let user = world.user_with_password().await?;
    let message = match method {
        "Login" => v1::LoginRequest { user, password: PASSWORD.into(), ..Default::default() }.encode_to_vec(),
        "Refresh" => {
            let session = world.done(Who::Nobody, &Ask::login(&user, PASSWORD)).await?;
            v1::RefreshRequest { refresh_token: text(&session, "refresh_token")? }.encode_to_vec()
        }
        _ => bail!("say in abuse/methods.rs who may call Login/{method}"),
    };
    Ok(Ask::grpc(&format!("Login/{method}"), &message))
}

fn all_but(may: &[Who]) -> impl Iterator<Item = (Who, &'static [u16])> {
    let others = Who::ALL.into_iter().filter(move |who| !may.contains(who));
    others.map(|who| (who, if who.is_known() { DENIED } else { UNKNOWN }))
}

/// Empty, except where a grant is looked at only if the rest of the message is good.
fn message(service: &str, method: &str) -> Vec<u8> {
    let (realm_id, chunk_id) = (vec![1; 16].into(), vec![1; 32].into());
    match (service, method) {
        ("ChunkData", "Get") => v1::GetRequest { realm_id, chunk_id, ..Default::default() }.encode_to_vec(),
        ("ChunkData", "Put") => {
            let sealed_length = sealed_length(100);
            let header = v1::PutHeader { realm_id, chunk_id, sealed_length, ..Default::default() };
            v1::PutRequest { part: Some(Part::Header(header)) }.encode_to_vec()
        }
        _ => Vec::new(),
    }
}
