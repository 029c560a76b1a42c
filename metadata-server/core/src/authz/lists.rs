//! Access lists, which S3 calls ACLs: what a request asks for with its headers, and what can be in a list.
//!
//! The headers come with the command that writes the file or changes the list. Somebody has signed them, so a gateway cannot
//! make something public by itself.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::{ListedRight, ObjectOwnership};
use dfs_types::ids::from_hex;
use dfs_types::limits::MAX_LISTED_GRANTS;
use dfs_types::{DfsError, ErrorCode, PrincipalId};

use super::policies::FACTS;
use super::{ALL_USERS, EVERYONE, stands_for_many};
use crate::rules::forms::{self, Check, invalid};

const CANNED: &str = "x-amz-acl";
const OWNERSHIP: &str = "x-amz-object-ownership";
/// Headers that give a right to users or groups, in the order in which S3 lists them.
const GRANTS: [(&str, ListedRight); 5] = [
    ("x-amz-grant-read", ListedRight::Read),
    ("x-amz-grant-write", ListedRight::Write),
    ("x-amz-grant-read-acp", ListedRight::ReadList),
    ("x-amz-grant-write-acp", ListedRight::WriteList),
    ("x-amz-grant-full-control", ListedRight::All),
];
/// Whether policies or access lists look at this header of a request.
pub fn is_looked_at(name: &str) -> bool {
    name == OWNERSHIP
        || (name.starts_with("x-amz-") && FACTS.iter().any(|fact| fact.strip_prefix("s3:") == Some(name)))
}

/// The groups of S3, each of which stands for many callers.
const GROUPS: [(&str, PrincipalId); 2] = [
    ("http://acs.amazonaws.com/groups/global/AllUsers", EVERYONE),
    ("http://acs.amazonaws.com/groups/global/AuthenticatedUsers", ALL_USERS),
];

/// Form and bounds of a list.
pub(crate) fn check(list: &v1::AccessList) -> Check {
    if list.grants.len() > MAX_LISTED_GRANTS {
        let message =
            format!("an access list can have {MAX_LISTED_GRANTS} entries, not {}", list.grants.len());
        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
    }
    if !list.owner.is_empty() {
        forms::id(&list.owner, "owner of an access list")?;
    }
    for grant in &list.grants {
        forms::id(&grant.grantee, "grantee")?;
        if grant.right() == ListedRight::Unspecified || !grant.name.is_empty() {
            return Err(invalid("an entry of an access list needs an id and a right"));
        }
    }
    Ok(())
}

/// The bucket or the file that an access list is for, as far as the meaning of the list depends on it.
pub(crate) struct ListTarget<'a> {
    /// The owner of the bucket, or the user who has written the file.
    pub owner: &'a [u8],
    /// The owner of the bucket in which the file is. None: the list is for the bucket itself.
    pub bucket_owner: Option<&'a [u8]>,
    pub ownership: ObjectOwnership,
}

impl ListTarget<'_> {
    /// Whether it belongs to the owner of the bucket.
    fn is_own(&self) -> bool {
        self.bucket_owner.is_none_or(|owner| owner == self.owner)
    }
}

fn header<'f>(facts: &'f v1::RequestFacts, name: &str) -> Option<&'f str> {
    facts.headers.iter().find(|header| header.name == name).map(|header| header.value.as_str())
}

/// Whether the headers ask for an access list or an owner other than the usual ones.
pub fn is_asked_for(facts: &v1::RequestFacts) -> bool {
    let canned =
        header(facts, CANNED).is_some_and(|name| !["private", "bucket-owner-full-control"].contains(&name));
    let has = |name: &str| header(facts, name).is_some();
    canned || has(OWNERSHIP) || GRANTS.iter().any(|(name, _)| has(name))
}

/// What a request for a new bucket says about the files that others will write there.
pub(crate) fn ownership_asked(facts: &v1::RequestFacts) -> Result<ObjectOwnership, DfsError> {
    match header(facts, OWNERSHIP) {
        None => Ok(ObjectOwnership::Unspecified),
        Some("BucketOwnerEnforced") => Ok(ObjectOwnership::BucketOwnerEnforced),
        Some("BucketOwnerPreferred") => Ok(ObjectOwnership::BucketOwnerPreferred),
        Some("ObjectWriter") => Ok(ObjectOwnership::ObjectWriter),
        Some(other) => Err(invalid(format!("{OWNERSHIP} cannot be {other:?}"))),
    }
}

/// The list that the headers of a request ask for. None: only the owner of the bucket may do anything.
///
/// # Errors
/// `access_lists_off` if the bucket has none, `invalid_argument` for what S3 does not have.
pub(crate) fn asked(
    facts: &v1::RequestFacts,
    list_target: &ListTarget<'_>,
) -> Result<Option<v1::AccessList>, DfsError> {
    let canned = header(facts, CANNED);
    let named = GRANTS.iter().filter_map(|(name, right)| Some((header(facts, name)?, *right)));
    let named: Vec<_> = named.collect();
    if list_target.ownership == ObjectOwnership::BucketOwnerEnforced {
        let fits = named.is_empty() && canned.is_none_or(|name| name == "bucket-owner-full-control");
        return if fits { Ok(None) } else { Err(lists_are_off()) };
    }
    if !named.is_empty() {
        if canned.is_some() {
            return Err(invalid(
                "a request can have the header x-amz-acl or headers x-amz-grant-..., and not both",
            ));
        }
        let mut grants = Vec::new();
        for (text, right) in named {
            for one in text.split(',') {
                grants.push(grant(grantee(one)?, right));
            }
        }
        return Ok(Some(v1::AccessList { grants, owner: Bytes::new() }));
    }
    let many = |id: PrincipalId, right| grant(id.to_vec().into(), right);
    let mut list = v1::AccessList::default();
    match (canned.unwrap_or("private"), list_target.bucket_owner) {
        ("private", _) => {}
        ("public-read", _) => list.grants.push(many(EVERYONE, ListedRight::Read)),
        ("public-read-write", _) => {
            list.grants.extend([ListedRight::Read, ListedRight::Write].map(|right| many(EVERYONE, right)));
        }
        ("authenticated-read", _) => list.grants.push(many(ALL_USERS, ListedRight::Read)),
        ("bucket-owner-read" | "bucket-owner-full-control", Some(owner)) if owner == list_target.owner => {}
        ("bucket-owner-read", Some(owner)) => {
            list.grants.push(grant(Bytes::copy_from_slice(owner), ListedRight::Read));
        }
        ("bucket-owner-full-control", Some(owner)) => {
            let owner = Bytes::copy_from_slice(owner);
            if list_target.ownership == ObjectOwnership::BucketOwnerPreferred {
                // The writer gives the file to the owner of the bucket.
                return Ok(Some(v1::AccessList {
                    grants: vec![grant(owner.clone(), ListedRight::All)],
                    owner,
                }));
            }
            list.grants.push(grant(owner, ListedRight::All));
        }
        (other, _) => return Err(invalid(format!("{CANNED} cannot be {other:?} here"))),
    }
    if list.grants.is_empty() && list_target.is_own() {
        return Ok(None);
    }
    list.grants.push(grant(Bytes::copy_from_slice(list_target.owner), ListedRight::All));
    Ok(Some(list))
}

/// To whom a file belongs, as access lists see it.
pub fn owner_of_file<'a>(bucket: &'a v1::BucketRow, version: &'a v1::VersionRow) -> &'a Bytes {
    match &version.access_list {
        None => &bucket.owner,
        Some(list) if list.owner.is_empty() => &version.owner,
        Some(list) => &list.owner,
    }
}

/// Whether an entry of a file's ACL is that of its writer. Anonymous writers have none: their id is that of everybody.
pub(crate) fn is_writers(entry: &v1::ListedGrant, bucket: &v1::BucketRow, version: &v1::VersionRow) -> bool {
    entry.grantee == owner_of_file(bucket, version) && !stands_for_many(&entry.grantee)
}

/// The list that somebody has sent as a whole. None if it says what holds without a list too: the owner of the bucket may do
/// everything, and others nothing.
pub(crate) fn written(
    list: &v1::AccessList,
    list_target: &ListTarget<'_>,
) -> Result<Option<v1::AccessList>, DfsError> {
    if list_target.ownership == ObjectOwnership::BucketOwnerEnforced {
        return Err(lists_are_off());
    }
    let usual = [grant(Bytes::copy_from_slice(list_target.owner), ListedRight::All)];
    Ok((!list_target.is_own() || list.grants != usual).then(|| list.clone()))
}

fn lists_are_off() -> DfsError {
    let message = "the owner of the bucket has switched access lists off";
    DfsError::new(ErrorCode::AccessListsOff, message)
}

fn grant(grantee: Bytes, right: ListedRight) -> v1::ListedGrant {
    v1::ListedGrant { grantee, right: right.into(), name: String::new() }
}

/// Reads `id="..."` or `uri="..."`.
fn grantee(text: &str) -> Result<Bytes, DfsError> {
    let (kind, value) = text.trim().split_once('=').unwrap_or_default();
    let value = value.trim_matches('"');
    let id = match kind {
        "id" => from_hex::<16>(value),
        "uri" => GROUPS.iter().find(|(name, _)| *name == value).map(|(_, id)| id.0),
        _ => None,
    };
    let unknown = || invalid(format!("{text:?} is neither the id of a user nor a group that S3 has"));
    id.map(|id| Bytes::copy_from_slice(&id)).ok_or_else(unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: [u8; 16] = [0xa1; 16];
    const BOB: [u8; 16] = [0xb1; 16];

    /// A list as text: `*` everybody, `+` all users, `a`, `b`, each with the first letter of the right.
    fn shown(facts: &[(&str, &str)], writer: &[u8], ownership: ObjectOwnership) -> Result<String, ErrorCode> {
        let header = |(name, value): &(&str, &str)| v1::RequestHeader {
            name: (*name).to_owned(),
            value: (*value).to_owned(),
        };
        let facts = v1::RequestFacts { headers: facts.iter().map(header).collect(), ..Default::default() };
        let list_target = ListTarget { owner: writer, bucket_owner: Some(&ANN), ownership };
        let Some(list) = asked(&facts, &list_target).map_err(|error| error.code)? else {
            return Ok("none".into());
        };
        check(&list).unwrap();
        let one = |grant: &v1::ListedGrant| {
            let who = match grant.grantee.as_ref() {
                id if id == EVERYONE.as_bytes() => "*",
                id if id == ALL_USERS.as_bytes() => "+",
                id if id == ANN => "a",
                _ => "b",
            };
            format!("{who}{:?}", grant.right())
        };
        Ok(list.grants.iter().map(one).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn canned_lists_mean_what_they_mean_in_s3() {
        let by = |writer: &[u8], name: &str| shown(&[(CANNED, name)], writer, ObjectOwnership::Unspecified);
        for (name, by_ann, by_bob) in [
            ("private", "none", "bAll"),
            ("public-read", "*Read aAll", "*Read bAll"),
            ("public-read-write", "*Read *Write aAll", "*Read *Write bAll"),
            ("authenticated-read", "+Read aAll", "+Read bAll"),
            ("bucket-owner-read", "none", "aRead bAll"),
            ("bucket-owner-full-control", "none", "aAll bAll"),
        ] {
            assert_eq!((by(&ANN, name), by(&BOB, name)), (Ok(by_ann.into()), Ok(by_bob.into())), "{name}");
        }
        assert_eq!(by(&ANN, "public"), Err(ErrorCode::InvalidArgument));
        let preferred = |name| shown(&[(CANNED, name)], &BOB, ObjectOwnership::BucketOwnerPreferred);
        assert_eq!(preferred("bucket-owner-full-control"), Ok("aAll".into()));
        let enforced = |name| shown(&[(CANNED, name)], &BOB, ObjectOwnership::BucketOwnerEnforced);
        assert_eq!(enforced("bucket-owner-full-control"), Ok("none".into()));
        assert_eq!(enforced("private"), Err(ErrorCode::AccessListsOff));
    }

    #[test]
    fn headers_can_name_users_and_groups() {
        let (bob, all) = (format!("id={}", "b1".repeat(16)), GROUPS[0].0);
        let read = format!("{bob}, uri=\"{all}\"");
        let facts = [("x-amz-grant-full-control", bob.as_str()), ("x-amz-grant-read", read.as_str())];
        assert_eq!(shown(&facts, &ANN, ObjectOwnership::ObjectWriter), Ok("bRead *Read bAll".into()));
        for bad in ["", "id=_foo", "emailAddress=\"a@b.c\"", "uri=\"AllUsers\"", "id"] {
            let facts = [("x-amz-grant-read", bad)];
            let refused = shown(&facts, &ANN, ObjectOwnership::Unspecified);
            assert_eq!(refused, Err(ErrorCode::InvalidArgument), "{bad}");
        }
        let both = [(CANNED, "private"), facts[0]];
        assert!(shown(&both, &ANN, ObjectOwnership::Unspecified).is_err());
    }
}
