//! The conditions and variables of MinIO that can be evaluated here.

// The type alone: `std::net` has sockets too.
use core::net::IpAddr;
use std::collections::BTreeMap;

use serde_json::Value;

use super::Statement;
use super::resources::{matches, split};

pub(super) const USERNAME: &str = "aws:username";
/// At MinIO it is the name too.
const USER_ID: &str = "aws:userid";
const COPY_SOURCE: &str = "s3:x-amz-copy-source";
const STRING_OPERATORS: [&str; 4] = ["StringEquals", "StringLike", "StringNotEquals", "StringNotLike"];
const OF_ALL_REQUESTS: [&str; 4] = [
    "s3:prefix",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-server-side-encryption-aws-kms-key-id",
    "s3:x-amz-server-side-encryption-customer-algorithm",
];
/// Other interfaces have no such values, so the cluster refuses a Deny that needs one.
const ONLY_OF_S3: [&str; 3] = ["s3:delimiter", COPY_SOURCE, "s3:x-amz-metadata-directive"];

type Renamed<'r> = &'r dyn Fn(&str) -> Option<String>;

/// The values by operator and key.
#[derive(Default)]
pub(super) struct Conditions(pub BTreeMap<(String, String), Vec<String>>);

impl Conditions {
    /// Those that can be evaluated. None: an Allow has others too. `of_user` is None in a bucket policy.
    pub fn read(
        statement: &Statement,
        of_user: Option<Renamed<'_>>,
        notes: &mut Vec<String>,
    ) -> Option<Self> {
        let (mut conditions, mut is_exact) = (Self::default(), true);
        for (operator, keys) in statement.condition.iter().flat_map(|operators| &operators.0) {
            for (key, values) in &keys.0 {
                let name = (operator.clone(), if key == USER_ID { USERNAME.to_owned() } else { key.clone() });
                match exact(statement.denies(), operator, &name.1, values, of_user) {
                    Some(values) if !conditions.0.contains_key(&name) => {
                        conditions.0.insert(name, values);
                    }
                    _ => {
                        notes.push(statement.inexact(&format!("the condition {operator} on {key}")));
                        is_exact = false;
                    }
                }
            }
        }
        (is_exact || statement.denies()).then_some(conditions)
    }

    /// Then only listings can meet them.
    pub fn need_prefix(&self) -> bool {
        self.0.iter().any(|((operator, key), values)| key == "s3:prefix" && needs_value(operator, values))
    }
}

fn needs_value(operator: &str, values: &[String]) -> bool {
    matches!(operator, "StringEquals" | "StringLike")
        || (operator == "Null" && values.iter().any(|value| value == "false"))
}

/// The values with which a condition means here what it means at MinIO.
fn exact(
    denies: bool,
    operator: &str,
    key: &str,
    values: &Value,
    of_user: Option<Renamed<'_>>,
) -> Option<Vec<String>> {
    let text = |value: &Value| match value {
        Value::String(text) => Some(resolve(text, of_user.is_some())).filter(|one| one.1).map(|one| one.0),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        _ => None,
    };
    let values = values.as_array().map_or(std::slice::from_ref(values), Vec::as_slice);
    let mut values: Vec<String> = values.iter().map(text).collect::<Option<_>>()?;
    if matches!(operator, "Bool" | "Null") {
        values.iter_mut().for_each(|value| value.make_ascii_lowercase());
    }
    let all = |test: &dyn Fn(&str) -> bool| values.iter().all(|value| test(value));
    let are_flags = all(&|value| value == "true" || value == "false");
    let plain = operator.strip_suffix("IfExists").unwrap_or(operator);
    let takes_star_literally = denies && plain == "StringEquals" && !all(&|value| !value.contains('*'));
    let compares = STRING_OPERATORS.contains(&plain)
        && !takes_star_literally
        && (!plain.ends_with("Like") || all(&|value| !value.contains('?')));
    let tests_value = compares || (operator == "Null" && are_flags);
    let keeps_bucket =
        |value: &str| of_user.is_none_or(|renamed| renamed(split(value.trim_start_matches('/')).0).is_none());
    let is_exact = match key {
        "aws:SourceIp" => matches!(operator, "IpAddress" | "NotIpAddress") && all(&is_network),
        "aws:SecureTransport" => operator == "Bool" && are_flags,
        // A request without the header has an empty value at MinIO, and none here.
        "aws:Referer" => compares && plain == operator && all(&|value| !matches(value, "")),
        USERNAME => tests_value && of_user.is_some(),
        key if ONLY_OF_S3.contains(&key) => {
            tests_value
                && !(denies && needs_value(plain, &values))
                && (key != COPY_SOURCE || all(&keeps_bucket))
        }
        key => tests_value && OF_ALL_REQUESTS.contains(&key),
    };
    (is_exact && !values.is_empty()).then_some(values)
}

fn is_network(text: &str) -> bool {
    let (address, bits) = text.split_once('/').unwrap_or((text, "0"));
    let most = address.parse::<IpAddr>().map(|address| if address.is_ipv4() { 32 } else { 128 });
    most.is_ok_and(|most| bits.parse::<u8>().is_ok_and(|bits| bits <= most))
}

/// The text with a star for each variable that has no value here, and whether it had none of those.
pub(super) fn resolve(text: &str, has_user: bool) -> (String, bool) {
    let mut pieces = text.split("${");
    let (mut resolved, mut is_exact) = (pieces.next().unwrap_or_default().to_owned(), true);
    for piece in pieces {
        let (variable, rest) = piece.split_once('}').unwrap_or_default();
        let is_name = has_user && [USERNAME, USER_ID].contains(&variable);
        resolved += if is_name { "${aws:username}" } else { "*" };
        resolved += rest;
        is_exact &= is_name;
    }
    (resolved, is_exact)
}
