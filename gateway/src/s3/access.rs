//! Who else may use a bucket or an object: access lists, bucket policies, and what limits both. The metadata service keeps
//! them, and enforces them for all interfaces. This file only translates from and to the documents of S3.
//!
//! Headers such as `x-amz-acl` do not pass through here. The metadata service reads them from what was signed.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use dfs_client::v1::{
    AccessList, AccessSetting, BucketAccess, ListedGrant, ListedRight, ObjectOwnership, PublicAccessBlock,
    SetBucketAccessRequest,
};
use dfs_client::{DfsError, ErrorCode};
use dfs_types::PrincipalId;
use dfs_types::ids::{from_hex, hex};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use s3_protocol::Target;

use super::error::S3Error;
use super::request::Request;
use super::xml::{Element, Writer};
use super::{refused, versions};

/// The groups of S3, each of which stands for many callers.
const GROUPS: [(&str, PrincipalId); 2] = [
    ("http://acs.amazonaws.com/groups/global/AllUsers", PrincipalId::EVERYONE),
    ("http://acs.amazonaws.com/groups/global/AuthenticatedUsers", PrincipalId::ALL_USERS),
];
const RIGHTS: [(&str, ListedRight); 5] = [
    ("READ", ListedRight::Read),
    ("WRITE", ListedRight::Write),
    ("READ_ACP", ListedRight::ReadList),
    ("WRITE_ACP", ListedRight::WriteList),
    ("FULL_CONTROL", ListedRight::All),
];
const OWNERSHIPS: [(&str, ObjectOwnership); 3] = [
    ("BucketOwnerEnforced", ObjectOwnership::BucketOwnerEnforced),
    ("BucketOwnerPreferred", ObjectOwnership::BucketOwnerPreferred),
    ("ObjectWriter", ObjectOwnership::ObjectWriter),
];

pub async fn get(request: &Request, setting: AccessSetting) -> Result<Response, S3Error> {
    shown(setting, request.client().bucket_access(&request.address.bucket, meant(request, setting)).await?)
}

/// mc takes the policy for all anonymous access. Other clients mean the stored document, as at Amazon.
fn meant(request: &Request, setting: AccessSetting) -> AccessSetting {
    let is_policy_of_mc = setting == AccessSetting::Policy && request.header("user-agent").is_some_and(is_mc);
    if is_policy_of_mc { AccessSetting::AnonymousPolicy } else { setting }
}

/// mc appends the name of its executable, which packages change, and its release to the user agent of minio-go.
fn is_mc(user_agent: &str) -> bool {
    let program = user_agent.split_once(" minio-go/").and_then(|(_, rest)| rest.split_once(' '));
    program.and_then(|(_, program)| program.split_once('/')).is_some_and(|(name, release)| {
        ["mc", "mcli"].contains(&name)
            || release.starts_with("RELEASE.")
            || release.starts_with("DEVELOPMENT.")
    })
}

pub async fn get_of_object(request: &Request) -> Result<Response, S3Error> {
    let found = request.client().file_access(request.file()?).await;
    let found = found.map_err(|error| versions::refusal(request, error))?;
    Ok(list_document(&found.owner, &found.owner_name, found.list.unwrap_or_default()))
}

/// Any setting but an ACL, which [`put_list`] writes.
pub async fn put(request: &Request, setting: AccessSetting, body: Body) -> Result<Response, S3Error> {
    let wanted = wanted(setting, request, body).await?;
    request.client().set_bucket_access(wanted).await.map_err(|error| refusal(setting, error))?;
    let status = if setting == AccessSetting::Policy { StatusCode::NO_CONTENT } else { StatusCode::OK };
    Ok(status.into_response())
}

pub async fn delete(request: &Request, setting: AccessSetting) -> Result<Response, S3Error> {
    request.client().set_bucket_access(change(request, setting)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// A request that deletes the setting. To set it, the caller adds the new value.
fn change(request: &Request, setting: AccessSetting) -> SetBucketAccessRequest {
    let name = request.address.bucket.clone();
    SetBucketAccessRequest { name, setting: meant(request, setting).into(), ..Default::default() }
}

fn refusal(setting: AccessSetting, error: DfsError) -> S3Error {
    match (setting, error.code) {
        (AccessSetting::Policy, ErrorCode::InvalidArgument) => S3Error::new("MalformedPolicy", error.message),
        (AccessSetting::ObjectOwnership, ErrorCode::FailedPrecondition) => {
            S3Error::new("InvalidBucketAclWithObjectOwnership", error.message)
        }
        _ => error.into(),
    }
}

fn shown(setting: AccessSetting, found: BucketAccess) -> Result<Response, S3Error> {
    let mut document = Writer::new();
    match setting {
        AccessSetting::List => {
            return Ok(list_document(&found.owner, &found.owner_name, found.list.unwrap_or_default()));
        }
        AccessSetting::Policy | AccessSetting::AnonymousPolicy if found.policy.is_empty() => {
            return Err(S3Error::new("NoSuchBucketPolicy", "the bucket has no policy"));
        }
        AccessSetting::Policy | AccessSetting::AnonymousPolicy => {
            return Ok(([(CONTENT_TYPE, "application/json")], found.policy).into_response());
        }
        AccessSetting::PublicAccessBlock => {
            let missing = || {
                S3Error::new("NoSuchPublicAccessBlockConfiguration", "the bucket has no public access block")
            };
            let block = found.block.ok_or_else(missing)?;
            document.open_answer("PublicAccessBlockConfiguration");
            for (name, value) in [
                ("BlockPublicAcls", block.refuse_lists),
                ("IgnorePublicAcls", block.ignore_lists),
                ("BlockPublicPolicy", block.refuse_policy),
                ("RestrictPublicBuckets", block.restrict_bucket),
            ] {
                document.text(name, &value.to_string());
            }
            document.close("PublicAccessBlockConfiguration");
        }
        AccessSetting::ObjectOwnership => {
            let name = OWNERSHIPS.iter().find(|(_, known)| *known == found.ownership()).map(|(name, _)| name);
            let missing =
                || S3Error::new("OwnershipControlsNotFoundError", "the bucket has no ownership controls");
            document.open_answer("OwnershipControls");
            document.open("Rule");
            document.text("ObjectOwnership", name.ok_or_else(missing)?);
            document.close("Rule");
            document.close("OwnershipControls");
        }
        AccessSetting::PolicyStatus | AccessSetting::Unspecified => {
            document.open_answer("PolicyStatus");
            document.text("IsPublic", &found.public.to_string());
            document.close("PolicyStatus");
        }
    }
    Ok(document.into_response())
}

/// Reads the new value of a setting from the body.
async fn wanted(
    setting: AccessSetting,
    request: &Request,
    body: Body,
) -> Result<SetBucketAccessRequest, S3Error> {
    let mut change = change(request, setting);
    if setting == AccessSetting::Policy {
        change.policy = request.json(body).await?;
        if change.policy.is_empty() {
            return Err(S3Error::new("MalformedPolicy", "the policy is missing"));
        }
        return Ok(change);
    }
    let document = request.document(body).await?;
    let malformed =
        || S3Error::new("MalformedXML", "the body is not the document that S3 has for this setting");
    if setting == AccessSetting::ObjectOwnership {
        refused::check_elements(&document, &["Rule", "ObjectOwnership"])?;
        let name = document.child("Rule").and_then(|rule| rule.text_of("ObjectOwnership"));
        let known = OWNERSHIPS.iter().find(|(known, _)| name == Some(*known));
        change.ownership = known.ok_or_else(malformed)?.1.into();
        return Ok(change);
    }
    let known = ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];
    refused::check_elements(&document, &known)?;
    let flag = |name: &str| match document.text_of(name) {
        None => Ok(false),
        Some(text) => text.trim().to_ascii_lowercase().parse::<bool>().map_err(|_| malformed()),
    };
    change.block = Some(PublicAccessBlock {
        refuse_lists: flag("BlockPublicAcls")?,
        ignore_lists: flag("IgnorePublicAcls")?,
        refuse_policy: flag("BlockPublicPolicy")?,
        restrict_bucket: flag("RestrictPublicBuckets")?,
    });
    Ok(change)
}

fn list_document(owner: &Bytes, name: &str, list: AccessList) -> Response {
    const KIND: &str = "<Grantee xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xsi:type=";
    let mut document = Writer::new();
    document.open_answer("AccessControlPolicy");
    document.person("Owner", &hex(owner), name);
    document.open("AccessControlList");
    for grant in &list.grants {
        document.open("Grant");
        document.fixed(KIND);
        match GROUPS.iter().find(|(_, id)| id.as_bytes() == grant.grantee.as_ref()) {
            Some((uri, _)) => {
                document.fixed("\"Group\">");
                document.text("URI", uri);
            }
            None => {
                document.fixed("\"CanonicalUser\">");
                document.text("ID", &hex(&grant.grantee));
                document.text("DisplayName", &grant.name);
            }
        }
        document.close("Grantee");
        let right = RIGHTS.iter().find(|(_, right)| *right == grant.right());
        document.text("Permission", right.map_or("", |(name, _)| name));
        document.close("Grant");
    }
    document.close("AccessControlList");
    document.close("AccessControlPolicy");
    document.into_response()
}

/// PUT ?acl. The access list is either in the body or in headers.
pub async fn put_list(request: &Request, body: Body) -> Result<Response, S3Error> {
    let names_list = |name: &str| name == "x-amz-acl" || name.starts_with("x-amz-grant-");
    let in_headers = request.headers().keys().any(|name| names_list(name.as_str()));
    let list = match (request.optional_document(body).await?, in_headers) {
        (Some(document), false) => Some(read_list(&document)?),
        (None, true) => None,
        (Some(_), true) => {
            let message = "give the ACL either in the body or in headers, not in both";
            return Err(S3Error::new("InvalidRequest", message));
        }
        (None, false) => {
            return Err(S3Error::new("InvalidRequest", "the request has no ACL in its body or its headers"));
        }
    };
    if request.address.target() == Target::Object {
        let set = request.client().set_file_access(request.file()?, list).await;
        set.map_err(|error| versions::refusal(request, error))?;
    } else {
        // This request cannot give the bucket to another owner.
        let list = list.map(|list| AccessList { owner: Bytes::new(), ..list });
        let wanted = SetBucketAccessRequest { list, ..change(request, AccessSetting::List) };
        request.client().set_bucket_access(wanted).await?;
    }
    Ok(StatusCode::OK.into_response())
}

fn read_list(document: &Element) -> Result<AccessList, S3Error> {
    let malformed = || S3Error::new("MalformedACLError", "the body is not a valid AccessControlPolicy");
    let grants = document.child("AccessControlList").ok_or_else(malformed)?;
    let owner = match document.child("Owner").and_then(|owner| owner.text_of("ID")) {
        Some(text) => user(text)?,
        None => return Err(malformed()),
    };
    let mut list = AccessList { grants: Vec::new(), owner };
    for grant in grants.all("Grant") {
        let grantee = grant.child("Grantee").ok_or_else(malformed)?;
        let right = grant.text_of("Permission").map(str::trim);
        let right = RIGHTS.iter().find(|(name, _)| right == Some(*name)).ok_or_else(malformed)?.1;
        let id = match (grantee.text_of("ID"), grantee.text_of("URI"), grantee.text_of("EmailAddress")) {
            (Some(text), None, None) => user(text)?,
            (None, Some(uri), None) => {
                let group = GROUPS.iter().find(|(known, _)| uri.trim() == *known);
                let missing = || {
                    S3Error::new(
                        "InvalidArgument",
                        format!("there is no group {uri:?}: use AllUsers or AuthenticatedUsers"),
                    )
                };
                group.ok_or_else(missing)?.1.to_vec().into()
            }
            (None, None, Some(_)) => return Err(no_addresses()),
            _ => return Err(malformed()),
        };
        list.grants.push(ListedGrant { grantee: id, right: right.into(), name: String::new() });
    }
    Ok(list)
}

/// An id as S3 shows it, or with the dashes that `dfsctl user show` prints.
fn user(text: &str) -> Result<Bytes, S3Error> {
    let id = from_hex::<16>(&text.trim().replace('-', "")).map(|id| Bytes::copy_from_slice(&id));
    id.ok_or_else(|| S3Error::new("InvalidArgument", format!("{text:?} is not the id of a user")))
}

/// Users of a cluster have no mail addresses.
pub fn no_addresses() -> S3Error {
    let message =
        "an ACL must name users by their ids, which GetBucketAcl shows, and not by e-mail addresses";
    S3Error::new("UnresolvableGrantByEmailAddress", message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(grantee: &str, right: &str) -> Result<AccessList, &'static str> {
        let text = format!(
            "<AccessControlPolicy><Owner><ID>{}</ID></Owner><AccessControlList><Grant>\
             <Grantee xmlns:xsi=\"x\" xsi:type=\"CanonicalUser\">{grantee}</Grantee>\
             <Permission>{right}</Permission></Grant></AccessControlList></AccessControlPolicy>",
            "a1".repeat(16)
        );
        read_list(&Element::read(text.as_bytes()).unwrap()).map_err(|error| error.code())
    }

    #[test]
    fn mc_is_told_from_other_programs_with_its_library() {
        let agent = |program: &str| is_mc(&format!("MinIO (linux; amd64) minio-go/v7.0.90{program}"));
        assert!(
            [" mc/2025", " mc.exe/RELEASE.2025-08-13T08-35-41Z", " minio-client/DEVELOPMENT.GOGET"]
                .into_iter()
                .all(agent)
        );
        assert!(!["", " restic/0.17"].into_iter().any(agent) && !is_mc("aws-cli/2.15 mc/1"));
    }

    #[test]
    fn an_access_list_is_read_as_it_is_written() {
        let (bob, everybody) = ("b2".repeat(16), format!("<URI>{}</URI>", GROUPS[0].0));
        let one = read(&format!("<ID>{bob}</ID><DisplayName>bob</DisplayName>"), "READ_ACP").unwrap();
        assert_eq!((&one.owner[..], one.grants[0].grantee.as_ref()), (&[0xa1; 16][..], &[0xb2; 16][..]));
        assert_eq!(one.grants[0].right(), ListedRight::ReadList);
        // The id that dfsctl shows was once refused.
        let copied = read("<ID>b2b2b2b2-b2b2-b2b2-b2b2-b2b2b2b2b2b2</ID>", "READ_ACP").unwrap();
        assert_eq!(copied, one);
        let many = read(&everybody, "READ").unwrap();
        assert_eq!(many.grants[0].grantee.as_ref(), PrincipalId::EVERYONE.as_bytes());
        for (grantee, right, code) in [
            ("<ID>_foo</ID>", "READ", "InvalidArgument"),
            ("<URI>http://acs.amazonaws.com/groups/s3/LogDelivery</URI>", "READ", "InvalidArgument"),
            ("<EmailAddress>a@b.c</EmailAddress>", "READ", "UnresolvableGrantByEmailAddress"),
            ("", "READ", "MalformedACLError"),
            (everybody.as_str(), "LOOK", "MalformedACLError"),
        ] {
            assert_eq!(read(grantee, right), Err(code), "{grantee} {right}");
        }
        let empty = Element::read(b"<AccessControlPolicy/>").unwrap();
        assert!(read_list(&empty).is_err());
    }
}
