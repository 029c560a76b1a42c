//! The further readings of a Deny. Where its text can mean two things, it denies both: what AWS takes it for, and what MinIO or its
//! author does. An Allow has only the literal reading, so nothing here can open anything.

use core::net::IpAddr;

use dfs_proto::v1;
use dfs_proto::v1::PolicyTest;
use dfs_types::ids::hex;
use dfs_types::percent;

use super::Viewer;
use super::policies::{SECURE_TRANSPORT, VARIABLES, any_resource, fits, is_in, network};

fn has_them(statement: &v1::PolicyStatement, viewer: &Viewer) -> bool {
    statement.denies && viewer.has_strict_denies()
}

/// As at MinIO, the very name `s3:GetObjectVersion` stands for `s3:GetObject` too. A pattern that matches it does not.
pub(super) fn names_action(statement: &v1::PolicyStatement, viewer: &Viewer, action: &str) -> bool {
    has_them(statement, viewer)
        && action.eq_ignore_ascii_case("s3:GetObject")
        && statement.actions.iter().any(|pattern| pattern == "s3:getobjectversion")
}

/// `BUCKET/hr` is also the folder `hr/`. Outside bucket policies MinIO calls a bucket `BUCKET/`, so that `BUCKET/*` matches it.
pub(super) fn names_resource(statement: &v1::PolicyStatement, viewer: &Viewer, resource: &str) -> bool {
    has_them(statement, viewer)
        && any_resource(statement, viewer, |pattern| match resource.contains('/') {
            true => {
                is_folder_of(pattern, resource)
                    || respelled(pattern)
                        .is_some_and(|meant| fits(&meant, resource) || is_folder_of(&meant, resource))
            }
            false => statement.principals.is_empty() && fits(pattern, &format!("{resource}/")),
        })
}

fn is_folder_of(pattern: &str, resource: &str) -> bool {
    pattern.contains('/') && !pattern.ends_with(['/', '*']) && fits(&format!("{pattern}/*"), resource)
}

/// The key of a resource that was copied from a URL, or that a template has joined with a second slash. `*//*` is meant as it is.
fn respelled(pattern: &str) -> Option<String> {
    let (bucket, key) = pattern.split_once('/').filter(|(_, key)| key.contains('%') || key.contains("//"))?;
    let mut key = percent::decode(key).unwrap_or_else(|| key.to_owned());
    if !key.contains("*//") {
        key = key.replace("//", "/");
    }
    Some(format!("{bucket}/{key}"))
}

/// Whether a value is another spelling of the request's own. A negated test denies more as it is written, and has no other reading.
pub(super) fn meets(
    condition: &v1::PolicyCondition,
    statement: &v1::PolicyStatement,
    viewer: &Viewer,
) -> bool {
    let fact = condition.fact.as_str();
    let is_spelling = |value: &String| match condition.test() {
        PolicyTest::InNetwork => unmapped(value).is_some_and(|text| is_in(&text, &viewer.facts().address)),
        PolicyTest::Equals if fact == SECURE_TRANSPORT => {
            value.eq_ignore_ascii_case(if viewer.facts().plain_http { "false" } else { "true" })
        }
        // At MinIO the id of a user is the name. dfsctl shows ids with dashes.
        test @ (PolicyTest::Equals | PolicyTest::Like)
            if VARIABLES.contains(&fact) && !viewer.is_stranger() =>
        {
            let (user, value) = (viewer.row(), value.to_ascii_lowercase());
            let is_meant = |name: &str| value == name || (test == PolicyTest::Like && fits(&value, name));
            let mut names = [&user.name, &user.aws_username].into_iter().filter(|name| !name.is_empty());
            names.any(|name| is_meant(&name.to_ascii_lowercase()))
                || value.replace('-', "") == hex(&user.principal_id)
        }
        _ => false,
    };
    has_them(statement, viewer) && condition.values.iter().any(is_spelling)
}

/// The IPv4 network that is written as one of IPv6. Servers know such callers by their IPv4 address.
fn unmapped(text: &str) -> Option<String> {
    let (IpAddr::V6(address), bits) = network(text)? else { return None };
    Some(format!("{}/{}", address.to_ipv4_mapped()?, bits.checked_sub(96)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_also_the_folder_of_its_name() {
        for (pattern, resource, expected) in [
            ("b/hr", "b/hr/", true),
            ("b/hr", "b/hr/2026/pay", true),
            ("b/*/private", "b/ann/private/a", true),
            ("b/hr", "b/hr-public/a", false),
            ("b/hr", "b/old/hr/a", false),
            ("b/hr/", "b/hr//a", false),
            ("b", "b/a", false),
        ] {
            assert_eq!(is_folder_of(pattern, resource), expected, "{pattern} {resource}");
        }
    }

    #[test]
    fn a_key_is_also_read_decoded_and_with_single_slashes() {
        for (pattern, meant) in [
            ("b/hr//*", Some("b/hr/*")),
            ("b/pay%20slips%2F*", Some("b/pay slips/*")),
            ("b/100%/*", Some("b/100%/*")),
            ("b/*//*", Some("b/*//*")),
            ("b//*", None),
        ] {
            assert_eq!(respelled(pattern).as_deref(), meant, "{pattern}");
        }
    }

    #[test]
    fn a_mapped_network_is_one_of_ipv4() {
        assert_eq!(unmapped("::ffff:127.0.0.1").as_deref(), Some("127.0.0.1/32"));
        assert_eq!(unmapped("::FFFF:a00:0/104").as_deref(), Some("10.0.0.0/8"));
        assert_eq!(["::1", "10.0.0.1", "::ffff:0:0/64"].map(unmapped), [None, None, None]);
    }
}
