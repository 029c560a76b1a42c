//! Every operation with every kind of caller. Each refusal stands beside the same request from somebody who may. After all
//! refusals nothing has changed, and the audit log has them. The requests are in the crate `test-requests`.
//! `chaos/src/abuse/tenants.rs` sends them to a cluster of real processes, and `chaos/src/abuse/routes.rs` those of REST.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::ErrorCode;
use test_requests::{Need, Things, is_refusal, requests};

use crate::support::{Client, TestServer, code, mutation};

/// With whom ann shares her bucket, and the bits of their rights.
const SHARES: &[(&str, u32)] = &[("reader", 3), ("writer", 15), ("manager", 63), ("readonly", 63)];

/// A caller, and what it may do with the things of ann.
struct Caller {
    name: &'static str,
    client: Client,
    may: &'static [Need],
}

const READER: &[Need] =
    &[Need::Anything, Need::Whole, Need::User, Need::See, Need::Read, Need::List, Need::Share];

fn callers(server: &TestServer, keys: &[(&'static str, String)]) -> Vec<Caller> {
    let client = |name: &str| {
        let key = keys.iter().find(|(known, _)| *known == name).map(|(_, key)| key.as_str());
        server.client_with(key)
    };
    let caller = |name, may| Caller { name, client: client(name), may };
    vec![
        caller("nobody", &[]),
        caller("revoked", &[]),
        caller("bob", &[Need::Anything, Need::Whole, Need::User]),
        caller("reader", READER),
        caller(
            "writer",
            &[
                Need::Anything,
                Need::Whole,
                Need::User,
                Need::See,
                Need::Read,
                Need::List,
                Need::Write,
                Need::Delete,
                Need::Share,
            ],
        ),
        caller(
            "manager",
            &[
                Need::Anything,
                Need::Whole,
                Need::User,
                Need::See,
                Need::Read,
                Need::List,
                Need::Write,
                Need::Delete,
                Need::History,
                Need::Manage,
                Need::Share,
            ],
        ),
        // Everything was shared with this user, but the role allows only to read.
        caller(
            "readonly",
            &[Need::Anything, Need::Whole, Need::See, Need::Read, Need::List, Need::History, Need::Share],
        ),
        // A key of ann for reading alone.
        caller("restricted", &[Need::Anything, Need::See, Need::Read, Need::List]),
    ]
}

macro_rules! tried {
    ($($name:ident, $function:ident, $request:ident, $response:ident;)*) => {
        /// Tries every operation, one after another. Returns operation, need, and the error if there was
        /// one.
        async fn try_all(client: &mut Client, things: &Things) -> Vec<(&'static str, Need, Option<ErrorCode>)> {
            let mut answers = Vec::new();
            $({
                let (need, request) = requests::$function(things);
                let answer = client.$function(request).await;
                let failed = answer.is_err().then(|| code(answer.map(drop)));
                answers.push((stringify!($name), need, failed));
            })*
            answers
        }

        /// Tries one operation.
        pub(crate) async fn try_one(client: &mut Client, things: &Things, name: &str) -> Option<ErrorCode> {
            $(if name == stringify!($name) {
                let answer = client.$function(requests::$function(things).1).await;
                return answer.is_err().then(|| code(answer.map(drop)));
            })*
            panic!("there is no operation {name}")
        }

        pub(crate) const OPERATIONS: &[(&str, fn(&Things) -> Need)] =
            &[$((stringify!($name), |things| requests::$function(things).0),)*];
    };
}
dfs_proto::metadata_methods!(tried);

/// All that users can see of the cluster.
async fn everything(admin: &mut Client, bucket: &str) -> String {
    let buckets = admin.list_buckets(v1::ListBucketsRequest::default()).await.unwrap().into_inner().buckets;
    let mut seen: Vec<String> =
        buckets.into_iter().map(|bucket| format!("{:?}", v1::Bucket { position: 0, ..bucket })).collect();
    let one = admin.get_bucket(v1::GetBucketRequest { name: bucket.into() }).await.unwrap().into_inner();
    seen.push(format!("{:?}", one.permissions));
    let list = v1::ListRequest { bucket: bucket.into(), include_deleted: true, ..Default::default() };
    let list = admin.list(list).await.unwrap().into_inner();
    seen.extend(list.entries.into_iter().map(|entry| match entry.kind {
        Some(v1::list_entry::Kind::File(file)) => {
            // `Debug` leaves these out.
            let hidden = (
                file.content_hash.clone(),
                std::collections::BTreeMap::from_iter(file.user_metadata.clone()),
            );
            format!("{:?} {hidden:?}", v1::FileInfo { position: 0, ..file })
        }
        other => format!("{other:?}"),
    }));
    let users = admin.list_principals(v1::ListPrincipalsRequest::default()).await.unwrap().into_inner();
    seen.extend(
        users
            .principals
            .iter()
            .map(|one| format!("{} {} {} {:?}", one.name, one.role, one.disabled, one.groups)),
    );
    for user in ["ann", "bob"] {
        let keys = admin.list_api_keys(v1::ListApiKeysRequest { user: user.into() }).await.unwrap();
        seen.extend(keys.into_inner().keys.into_iter().map(|key| format!("{user} {}", key.label)));
    }
    seen.join("\n")
}

/// User and operation of every refusal in the audit log.
async fn recorded_refusals(admin: &mut Client) -> BTreeSet<(String, String)> {
    let filter = v1::AuditFilter { refused: true, ..Default::default() };
    let mut request =
        v1::ReadAuditRequest { member: "m1".into(), filter: Some(filter), ..Default::default() };
    let mut found = BTreeSet::new();
    loop {
        let page = admin.read_audit(request.clone()).await.unwrap().into_inner();
        for entry in page.entries {
            let asked = entry.record.unwrap_or_default().asked.unwrap_or_default();
            found.insert((entry.user, asked.operation));
        }
        if page.next >= page.end {
            return found;
        }
        (request.next, request.place) = (page.next, page.place);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_with_every_caller() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let mut keys = Vec::new();
    for name in ["ann", "bob", "reader", "writer", "manager"] {
        keys.push((name, server.principal(name, v1::Role::User).await));
    }
    keys.push(("readonly", server.principal("readonly", v1::Role::Readonly).await));
    let mut ann = server.client_with(Some(&keys[0].1));
    let key = v1::CreateApiKeyRequest { mutation: mutation(), actions: 3, ..Default::default() };
    keys.push(("restricted", ann.create_api_key(key).await.unwrap().into_inner().api_key));
    let key = v1::CreateApiKeyRequest { mutation: mutation(), ..Default::default() };
    let revoked = ann.create_api_key(key).await.unwrap().into_inner();
    keys.push(("revoked", revoked.api_key));
    let revoke =
        v1::RevokeApiKeyRequest { mutation: mutation(), credential_id: revoked.credential_id.clone() };
    ann.revoke_api_key(revoke).await.unwrap();

    // First all refusals, on the same things: nothing may change.
    let things = Things::make(&mut admin, &mut ann, "photos", SHARES).await.unwrap();
    let before = everything(&mut admin, "photos").await;
    let (mut allowed, mut refused) = (Vec::new(), BTreeSet::new());
    for Caller { name, mut client, may } in callers(&server, &keys) {
        for (operation, need) in OPERATIONS {
            let need = need(&things);
            if may.contains(&need) {
                allowed.push((name, *operation));
                continue;
            }
            let answer = try_one(&mut client, &things, operation).await;
            assert!(answer.is_some_and(is_refusal), "{operation} ({need:?}) by {name}: {answer:?}");
            // Without a good key nobody has a name.
            if answer != Some(ErrorCode::Unauthenticated) {
                let user = if name == "restricted" { "ann" } else { name };
                refused.insert((user.to_owned(), (*operation).to_owned()));
            }
        }
    }
    assert_eq!(everything(&mut admin, "photos").await, before, "a refused request had an effect");
    let recorded = recorded_refusals(&mut admin).await;
    let missing: Vec<_> = refused.difference(&recorded).collect();
    assert!(refused.len() > 100 && missing.is_empty(), "not in the audit log: {missing:?}");

    // Then those who may, each on things of their own.
    for (round, Caller { name, mut client, .. }) in callers(&server, &keys).into_iter().enumerate() {
        for (place, (_, operation)) in allowed.iter().enumerate().filter(|(_, (who, _))| *who == name) {
            let things =
                Things::make(&mut admin, &mut ann, &format!("t{round}-{place}"), SHARES).await.unwrap();
            let answer = try_one(&mut client, &things, operation).await;
            assert!(!answer.is_some_and(is_refusal), "{operation} by {name}: {answer:?}");
            // The number of ann's keys has a bound.
            let key = v1::RevokeApiKeyRequest { mutation: mutation(), credential_id: things.key_id };
            ann.revoke_api_key(key).await.unwrap();
        }
    }
    for (number, mut client) in [ann.clone(), admin.clone()].into_iter().enumerate() {
        let things = Things::make(&mut admin, &mut ann, &format!("own{number}"), SHARES).await.unwrap();
        for (operation, need, answer) in try_all(&mut client, &things).await {
            // What one operation took away, the next ones do not find.
            let gone = matches!(answer, Some(ErrorCode::UploadNotFound | ErrorCode::NotFound));
            if need != Need::Admin || number == 1 {
                assert!(gone || !answer.is_some_and(is_refusal), "{operation} of one's own: {answer:?}");
            } else {
                assert!(answer.is_some_and(is_refusal), "{operation} by ann: {answer:?}");
            }
        }
    }
    server.stop().await;
}
