//! Join tokens, approvals and enrolled keys.

use bytes::Bytes;
use dfs_proto::v1::ServerRole::{Chunk, Gateway, Metadata};
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{self, ServerRole};
use dfs_types::ErrorCode::{
    AlreadyExists, FailedPrecondition, LimitExceeded, NotFound, PermissionDenied, Unauthenticated,
};

use crate::query;
use crate::rules::enrollment::MAX_JOIN_TOKENS;
use crate::testing::{CLUSTER, World};

const HOUR_MS: u64 = 3_600_000;

fn hash(n: u8) -> Bytes {
    vec![n; 32].into()
}

fn certificate(n: u8) -> Option<v1::ServerCertificate> {
    Some(v1::ServerCertificate { fingerprint: hash(n), expires_unix_ms: 5, ..Default::default() })
}

fn issuer(n: u8) -> Kind {
    Kind::PutIssuer(v1::PutIssuer {
        issuer: certificate(n),
        wrapped_key: vec![1; 66].into(),
        ..Default::default()
    })
}

fn revoke(n: u8) -> Kind {
    Kind::RevokeCertificate(v1::RevokeCertificate { certificate: certificate(n) })
}

/// For two disks of the machine `b`, and with `all_roles` for a metadata server and a gateway.
fn token(n: u8, all_roles: bool, lifetime_ms: u64) -> Kind {
    let offer = v1::JoinOffer {
        machine: "b".into(),
        host: "b.example".into(),
        domain: "b".into(),
        disks: 2,
        gateway: all_roles,
        metadata_port: if all_roles { 8080 } else { 0 },
        ..Default::default()
    };
    Kind::PutJoinToken(v1::PutJoinToken { secret_hash: hash(n), offer: Some(offer), lifetime_ms })
}

fn server(role: ServerRole, name: &str, key: u8) -> v1::EnrolledServer {
    let hosts = vec!["s3.example".into()];
    v1::EnrolledServer {
        role: role.into(),
        name: name.into(),
        public_key: hash(key),
        fingerprint: hash(key),
        hosts,
        report: None,
    }
}

fn spend(n: u8, key: u8, roles: &[ServerRole]) -> Kind {
    let servers =
        roles.iter().zip(key..).map(|(role, key)| server(*role, "chosen-by-the-joiner", key)).collect();
    let claim = v1::JoinClaim { servers, envelope_key: hash(key), address: format!("10.0.0.{key}") };
    Kind::SpendJoinToken(v1::SpendJoinToken { secret_hash: hash(n), claim: Some(claim), adopted: Vec::new() })
}

fn approve(world: &World, n: u8) -> Kind {
    let claim = query::join_token(&world.kv, &hash(n)).unwrap().claim;
    Kind::ApproveJoin(v1::ApproveJoin { token_id: hash(n).slice(..8), claim, certificates: Vec::new() })
}

fn enroll(server: v1::EnrolledServer) -> Kind {
    Kind::EnrollServer(v1::EnrollServer { server: Some(server) })
}

fn with_token(all_roles: bool) -> World {
    let mut world = World::at_level(9);
    world.ok(world.admin, issuer(200));
    world.ok(world.admin, token(1, all_roles, HOUR_MS));
    world
}

fn enrolled(world: &World) -> Vec<String> {
    let all = query::enrolled_servers(&world.kv).unwrap();
    all.iter().map(|server| format!("{}={}", server.name, server.hosts.join(","))).collect()
}

#[test]
fn a_token_is_spent_once_and_names_who_spent_it() {
    let mut world = with_token(false);
    world.fails(CLUSTER, spend(2, 10, &[Chunk]), Unauthenticated);
    assert_eq!(world.ok(CLUSTER, spend(1, 10, &[Chunk])).count, 1);
    assert_eq!(world.ok(CLUSTER, spend(1, 10, &[Chunk])).count, 0);
    assert!(world.fails(CLUSTER, spend(1, 20, &[Chunk]), PermissionDenied).message.ends_with("10.0.0.10"));
    world.fails(CLUSTER, spend(1, 10, &[Chunk, Chunk]), PermissionDenied);
    world.fails(world.admin, token(1, false, HOUR_MS), AlreadyExists);
    assert_eq!(enrolled(&world), ["b-disk1="]);
}

#[test]
fn either_clock_ends_a_token_and_a_recovery_ends_all() {
    let mut world = with_token(false);
    let spent_at = |world: &mut World, n, unix_ms| {
        let kind = Some(spend(n, 10, &[Chunk]));
        let command =
            v1::Command { principal_id: CLUSTER.to_vec().into(), unix_ms, kind, ..Default::default() };
        world.command(command).error.unwrap().message
    };
    assert_eq!(spent_at(&mut world, 1, 2 * HOUR_MS), "the join token has expired");
    world.ok(world.admin, token(2, false, 1000));
    world.tick(1000);
    assert_eq!(spent_at(&mut world, 2, 0), "the join token has expired");
    world.ok(CLUSTER, Kind::BeginRecovery(v1::BeginRecovery::default()));
    world.fails(CLUSTER, spend(1, 10, &[Chunk]), Unauthenticated);
}

#[test]
fn a_token_admits_only_its_roles_and_gives_only_free_names() {
    let mut world = with_token(false);
    for roles in [&[Metadata][..], &[Chunk, Gateway], &[Chunk; 3]] {
        world.fails(CLUSTER, spend(1, 10, roles), PermissionDenied);
    }
    world.node("b-disk2", "b");
    world.ok(CLUSTER, spend(1, 10, &[Chunk; 2]));
    assert_eq!(enrolled(&world), ["b-disk1=", "b-disk3="]);
}

#[test]
fn metadata_servers_and_gateways_wait_for_approval() {
    for (role, name) in [(Metadata, "b-meta=b.example"), (Gateway, "b-gateway=b.example")] {
        let mut world = with_token(true);
        world.ok(world.admin, token(2, true, HOUR_MS));
        world.ok(CLUSTER, spend(1, 10, &[role, Chunk]));
        world.ok(CLUSTER, spend(2, 20, &[role]));
        assert!(enrolled(&world).is_empty());
        let user = world.user("ann");
        world.fails(user, approve(&world, 1), PermissionDenied);
        world.ok(world.admin, approve(&world, 1));
        assert_eq!(enrolled(&world), ["b-disk1=", name]);
        let second = approve(&world, 2);
        world.fails(world.admin, second.clone(), AlreadyExists);
        world.fails(world.admin, token(3, true, HOUR_MS), AlreadyExists);
        world.ok(world.admin, Kind::DropJoinToken(v1::DropJoinToken { token_id: hash(2).slice(..8) }));
        world.fails(world.admin, second, NotFound);
    }
}

#[test]
fn no_join_is_approved_during_a_rotation_of_the_master_key() {
    let mut world = with_token(true);
    world.ok(CLUSTER, spend(1, 10, &[Metadata]));
    world.ok(
        world.admin,
        Kind::RotateMasterKey(v1::RotateMasterKey { generation: u32::MAX, key_id: vec![2; 16].into() }),
    );
    assert!(world.fails(world.admin, approve(&world, 1), FailedPrecondition).message.contains("rotated"));
}

#[test]
fn without_an_issuing_ca_every_join_waits_for_the_root() {
    let mut world = World::at_level(9);
    world.ok(world.admin, token(1, false, HOUR_MS));
    world.ok(CLUSTER, spend(1, 10, &[Chunk]));
    world.fails(world.admin, approve(&world, 1), FailedPrecondition);
    let Kind::ApproveJoin(approval) = approve(&world, 1) else { unreachable!() };
    world
        .ok(world.admin, Kind::ApproveJoin(v1::ApproveJoin { certificates: vec!["PEM".into()], ..approval }));
    assert_eq!(enrolled(&world), ["b-disk1="]);
}

#[test]
fn renewal_escapes_neither_revocation_nor_removal() {
    let mut world = with_token(false);
    world.ok(CLUSTER, spend(1, 10, &[Chunk; 2]));
    world.ok(CLUSTER, enroll(server(Gateway, "b-disk1", 10)));
    let kept = query::enrolled_server(&world.kv, "b-disk1").unwrap().unwrap();
    assert_eq!((kept.role(), kept.hosts.len()), (Chunk, 0));
    world.fails(CLUSTER, enroll(server(Chunk, "b-disk1", 30)), AlreadyExists);

    world.ok(world.admin, revoke(10));
    let revoked = query::revoked_certificates(&world.kv).unwrap().certificates.remove(0);
    assert_eq!(revoked.certificate.unwrap().expires_unix_ms, 0, "it is never evicted");
    world.fails(CLUSTER, enroll(server(Chunk, "b-disk1", 10)), PermissionDenied);
    world.ok(CLUSTER, enroll(server(Chunk, "b-disk1", 30)));

    world.node("b-disk2", "b");
    world.set_state("b-disk2", v1::NodeState::Down);
    world.ok(world.admin, Kind::DropNode(v1::DropNode { node_id: "b-disk2".into() }));
    world.fails(CLUSTER, enroll(server(Chunk, "b-disk2", 11)), PermissionDenied);
}

#[test]
fn only_a_former_issuing_ca_can_be_revoked() {
    let mut world = with_token(false);
    world.fails(world.admin, revoke(200), FailedPrecondition);
    world.ok(world.admin, issuer(201));
    world.ok(world.admin, revoke(200));
    world.ok(world.admin, issuer(202));
    assert_eq!(query::issuer(&world.kv).unwrap().unwrap().former, [certificate(201).unwrap()]);
}

#[test]
fn only_finished_tokens_are_evicted() {
    let mut world = with_token(false);
    for n in 2..=MAX_JOIN_TOKENS as u8 {
        world.ok(world.admin, token(n, false, HOUR_MS));
    }
    world.fails(world.admin, token(250, false, HOUR_MS), LimitExceeded);
    world.ok(CLUSTER, spend(7, 10, &[Chunk]));
    world.ok(world.admin, token(250, false, HOUR_MS));
    assert!(
        query::join_token(&world.kv, &hash(7)).is_err() && query::join_token(&world.kv, &hash(1)).is_ok()
    );
}

fn adopting(n: u8, key: u8, roles: &[ServerRole], names: &[&str]) -> Kind {
    let Kind::SpendJoinToken(spend) = spend(n, key, roles) else { unreachable!() };
    let adopted = names.iter().map(|name| (*name).to_owned()).collect();
    Kind::SpendJoinToken(v1::SpendJoinToken { adopted, ..spend })
}

/// The machine `b` has joined with the keys 10 to 12.
fn joined_at_level(level: u32) -> World {
    let mut world = World::at_level(level);
    world.ok(world.admin, issuer(200));
    world.ok(world.admin, token(1, true, HOUR_MS));
    world.ok(CLUSTER, spend(1, 10, &[Metadata, Gateway, Chunk]));
    world.ok(world.admin, approve(&world, 1));
    world.node("b-disk1", "b");
    world
}

fn revoked_keys(world: &World) -> Vec<u8> {
    let revoked = query::revoked_certificates(&world.kv).unwrap().certificates;
    revoked.into_iter().map(|one| one.certificate.unwrap().fingerprint[0]).collect()
}

#[test]
fn in_a_recovery_a_machine_gets_its_names_again_and_the_old_keys_are_revoked() {
    let mut world = joined_at_level(10);
    world.fails(world.admin, token(2, true, HOUR_MS), AlreadyExists);
    world.ok(CLUSTER, Kind::BeginRecovery(v1::BeginRecovery::default()));
    world.ok(world.admin, token(2, true, HOUR_MS));
    world.ok(CLUSTER, spend(2, 20, &[Metadata, Gateway, Chunk]));
    assert!(revoked_keys(&world).is_empty());
    world.ok(world.admin, approve(&world, 2));
    assert_eq!(enrolled(&world), ["b-disk1=", "b-disk2=", "b-gateway=b.example", "b-meta=b.example"]);
    assert_eq!(revoked_keys(&world), [10, 11]);
    let is_new = |name: &str| query::has_joined_anew(&world.kv, name).unwrap();
    assert!(is_new("b-disk2") && !is_new("b-disk1"));
}

#[test]
fn a_disk_is_adopted_only_with_approval() {
    let mut world = joined_at_level(10);
    world.ok(world.admin, token(2, false, HOUR_MS));
    world.fails(
        CLUSTER,
        adopting(2, 20, &[Chunk; 2], &["b-disk1"; 2]),
        dfs_types::ErrorCode::InvalidArgument,
    );
    world.ok(CLUSTER, enroll(server(Gateway, "g1", 40)));
    world.fails(CLUSTER, adopting(2, 20, &[Chunk], &["g1"]), FailedPrecondition);
    world.ok(CLUSTER, adopting(2, 20, &[Chunk; 2], &["", "b-disk1"]));
    let key = |world: &World| query::enrolled_server(&world.kv, "b-disk1").unwrap().unwrap().fingerprint[0];
    assert_eq!((key(&world), revoked_keys(&world)), (12, Vec::new()));
    world.ok(world.admin, approve(&world, 2));
    assert_eq!((key(&world), revoked_keys(&world)), (21, vec![12]));

    world.set_state("b-disk1", v1::NodeState::Down);
    world.ok(world.admin, Kind::DropNode(v1::DropNode { node_id: "b-disk1".into() }));
    world.ok(world.admin, token(3, false, HOUR_MS));
    world.fails(CLUSTER, adopting(3, 30, &[Chunk], &["b-disk1"]), FailedPrecondition);
}

#[test]
fn at_level_9_no_name_is_given_twice() {
    let mut world = joined_at_level(9);
    world.ok(CLUSTER, Kind::BeginRecovery(v1::BeginRecovery::default()));
    world.fails(world.admin, token(2, true, HOUR_MS), AlreadyExists);
    world.ok(world.admin, token(2, false, HOUR_MS));
    world.ok(CLUSTER, adopting(2, 20, &[Chunk], &["b-disk1"]));
    assert!(enrolled(&world).contains(&"b-disk2=".to_owned()) && revoked_keys(&world).is_empty());
}
