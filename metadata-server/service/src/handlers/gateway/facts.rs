//! What a ticket carries of a signed request beside its scope, for the conditions of policies and for ACLs.

use std::borrow::Cow;

use dfs_proto::v1;
use dfs_types::limits::MAX_FACTS_BYTES;
use metadata_core::authz::is_looked_at;
use metadata_core::authz::policies::{DELIMITER, REFERER};
use s3_protocol::S3Request;
use s3_protocol::operation::{ABSENT_IF_EMPTY, COPY_SOURCE};

const DIRECTIVE: &str = "x-amz-metadata-directive";
/// Policies see so much of the address of a web page. Tickets and commands carry it.
const MAX_REFERER_BYTES: usize = 256;
const MAX_USER_AGENT_BYTES: usize = 128;
const MAX_SOURCE_ID_BYTES: usize = 64;

/// What a gateway says about a request for its events, cut to size. Nobody has signed it, and it decides nothing.
pub fn source(told: &v1::RequestSource) -> v1::RequestSource {
    let cut = |text: &str, bytes: usize| text[..text.floor_char_boundary(bytes)].to_owned();
    v1::RequestSource {
        form: told.form,
        copy: told.copy,
        user_agent: cut(&told.user_agent, MAX_USER_AGENT_BYTES),
        request_id: cut(&told.request_id, MAX_SOURCE_ID_BYTES),
        ..Default::default()
    }
}

/// What policies and access lists look at in the request. None: it is more than a ticket can take.
pub fn facts(request: &S3Request, referer: &str) -> Option<v1::RequestFacts> {
    let source = request.copy_source();
    // A URL can have its headers in the query.
    let all = request.headers.iter().chain(&request.query);
    let mut headers: Vec<_> = all
        .filter_map(|(name, value)| {
            let name = match name.bytes().any(|byte| byte.is_ascii_uppercase()) {
                true => Cow::Owned(name.to_ascii_lowercase()),
                false => Cow::Borrowed(&name[..]),
            };
            // Otherwise any write could pass for a copy from a source that a policy allows.
            let value = match &*name {
                COPY_SOURCE => source?,
                DIRECTIVE => source.and(Some(value))?,
                name if value.is_empty() && ABSENT_IF_EMPTY.contains(&name) => return None,
                _ => value,
            };
            is_looked_at(&name)
                .then(|| v1::RequestHeader { name: name.into_owned(), value: value.to_owned() })
        })
        .collect();
    let referer =
        Some(&referer[..referer.floor_char_boundary(MAX_REFERER_BYTES)]).filter(|text| !text.is_empty());
    for (name, value) in [(REFERER, referer), (DELIMITER, request.parameter("delimiter"))] {
        headers
            .extend(value.map(|value| v1::RequestHeader { name: name.to_owned(), value: value.to_owned() }));
    }
    let bytes: usize = headers.iter().map(|header| header.name.len() + header.value.len()).sum();
    // The caller's address stands in the ticket.
    let facts = v1::RequestFacts { by_s3: true, headers, ..Default::default() };
    (bytes <= MAX_FACTS_BYTES).then_some(facts)
}

#[cfg(test)]
mod tests {
    use dfs_types::percent;
    use metadata_core::authz::{LISTED_METADATA, S3Action};
    use s3_protocol::{Operation, scope};

    use super::*;

    /// `PUT /photos/a?tagging`, and perhaps a signed header.
    fn request(line: &str, header: Option<(&str, &str)>) -> S3Request {
        S3Request {
            method: line.split_once(' ').unwrap().0.to_owned(),
            bucket: "photos".to_owned(),
            key: "a".to_owned(),
            query: percent::query(line.split_once('?').unwrap_or_default().1).unwrap(),
            headers: header.map(|(name, value)| (name.to_owned(), value.to_owned())).into_iter().collect(),
        }
    }

    #[test]
    fn what_policies_look_at_is_kept() {
        let shown = |line: &str, header| {
            let facts = facts(&request(line, header), "")?;
            Some(facts.headers.iter().map(|one| format!("{}={}", one.name, one.value)).collect::<Vec<_>>())
        };
        assert_eq!(shown("PUT /photos/a", Some(("x-amz-acl", "private"))).unwrap(), ["x-amz-acl=private"]);
        assert_eq!(shown("PUT /photos/a?x-amz-acl=private", None).unwrap(), ["x-amz-acl=private"]);
        assert!(shown("PUT /photos/a?X-Amz-Date=7", Some(("x-amz-meta-a", "b"))).unwrap().is_empty());
        assert!(shown("PUT /photos/a?x-amz-storage-class=", Some(("x-amz-acl", ""))).unwrap().is_empty());
        let source = Some((COPY_SOURCE, "open/b?x=.jpg"));
        assert_eq!(shown("PUT /photos/a", source).unwrap(), ["x-amz-copy-source=open/b"]);
        assert!(shown("POST /photos/a?uploads", source).unwrap().is_empty());
        assert!(shown("PUT /photos/a", Some((DIRECTIVE, "COPY"))).unwrap().is_empty());
        let long = "id=7,".repeat(MAX_FACTS_BYTES / 5);
        assert_eq!(shown("PUT /photos/a", Some(("x-amz-grant-read", &long))), None);
    }

    /// A ticket names its setting as a text, which one crate writes and another reads.
    #[test]
    fn the_settings_in_tickets_are_actions_of_policies() {
        for setting in Operation::all().map(Operation::setting).filter(|name| name.starts_with("s3:")) {
            assert!(S3Action::ALL.iter().any(|action| action.as_str() == setting), "{setting}");
        }
        assert_eq!(scope::LISTED_METADATA, LISTED_METADATA);
    }
}
