//! Lifecycle and CORS rules in the files of S3 tools: XML as s3cmd and `mc cors` have it, JSON as the AWS CLI and
//! `mc ilm` have it. JSON becomes the tree that the same XML would give, so that one reader decides what a rule means.
//!
//! Whatever that reader would skip is refused here: without a part of its filter, a rule deletes more than it says.

use std::fmt;

use dfs_proto::v1::{CorsRule, LifecycleRule};
use dfs_types::limits::MAX_DOCUMENT_BYTES;
use serde::Deserialize;
use serde::de::{Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::xml::Element;
use crate::{cors_rules, dates, lifecycle_rules};

/// Lists of JSON, and the element that XML repeats instead.
const LISTS: &[(&str, &str)] = &[
    ("Rules", "Rule"),
    ("Tags", "Tag"),
    ("Transitions", "Transition"),
    ("NoncurrentVersionTransitions", "NoncurrentVersionTransition"),
    ("CORSRules", "CORSRule"),
    ("AllowedOrigins", "AllowedOrigin"),
    ("AllowedMethods", "AllowedMethod"),
    ("AllowedHeaders", "AllowedHeader"),
    ("ExposeHeaders", "ExposeHeader"),
];
/// What exports of AWS and MinIO have beside the rules. None of it changes what is deleted.
const BESIDE_RULES: &[&str] = &["TransitionDefaultMinimumObjectSize", "ExpiryUpdatedAt"];
const CORS_PARTS: &[&str] =
    &["ID", "AllowedOrigin", "AllowedMethod", "AllowedHeader", "ExposeHeader", "MaxAgeSeconds"];

/// `whole_bucket`: an empty `Prefix` is meant, and is not what a template leaves of a variable that is not set.
///
/// # Errors
/// A sentence that names what is wrong or not supported, also what the cluster would refuse.
pub fn lifecycle(text: &str, whole_bucket: bool) -> Result<Vec<LifecycleRule>, String> {
    let mut document = tree(text, lifecycle_rules::CONFIGURATION, "Rules")?;
    document.children.retain(|child| !BESIDE_RULES.contains(&child.name.as_str()));
    only(&document, &["Rule"])?;
    for action in document.children.iter_mut().flat_map(|rule| &mut rule.children) {
        // So mc writes that no number of versions is kept.
        action.children.retain(|part| {
            part.name != "NewerNoncurrentVersions" || lifecycle_rules::whole(&part.text) != "0"
        });
        // The AWS CLI takes a date without a time or a zone as UTC.
        for date in action.children.iter_mut().filter(|part| part.name == "Date") {
            let completed = ["Z", "T00:00:00Z"].map(|end| format!("{}{end}", date.text.trim()));
            if let Some(text) = completed.into_iter().find(|text| dates::read_iso(text).is_some()) {
                date.text = text;
            }
        }
    }
    let rules = lifecycle_rules::read(&document).map_err(|error| error.message)?;
    dfs_proto::lifecycle::check(&rules).map_err(|error| error.message)?;
    let is_doubtful = |(rule, element): &(&LifecycleRule, &Element)| {
        !whole_bucket && empties_bucket(rule) && has_prefix(element)
    };
    if let Some((rule, _)) = rules.iter().zip(&document.children).find(is_doubtful) {
        return Err(format!(
            "the rule {:?} has an empty Prefix, so it would delete in the whole bucket. If that is meant, remove the Prefix \
             or give --whole-bucket",
            rule.id
        ));
    }
    Ok(rules)
}

/// Whether the rule deletes files or their versions, whatever key, tags and size they have.
pub fn empties_bucket(rule: &LifecycleRule) -> bool {
    let has_filter = !rule.prefix.is_empty()
        || !rule.tags.is_empty()
        || rule.larger_than.is_some_and(|size| size > 0)
        || rule.smaller_than.is_some();
    !has_filter && !rule.disabled && (rule.expire_days > 0 || rule.expire_unix_ms > 0 || rule.past_days > 0)
}

fn has_prefix(element: &Element) -> bool {
    element.name == "Prefix" || element.children.iter().any(has_prefix)
}

/// # Errors
/// As for [`lifecycle`].
pub fn cors(text: &str) -> Result<Vec<CorsRule>, String> {
    let document = tree(text, cors_rules::CONFIGURATION, "CORSRules")?;
    only(&document, &["CORSRule"])?;
    for rule in &document.children {
        only(rule, CORS_PARTS)?;
        rule.children.iter().try_for_each(|part| only(part, &[]))?;
    }
    cors_rules::read(&document).map_err(|error| error.message)
}

fn only(element: &Element, known: &[&str]) -> Result<(), String> {
    match element.children.iter().find(|child| !known.contains(&child.name.as_str())) {
        Some(other) => Err(format!("{} cannot have {}", element.name, other.name)),
        None => Ok(()),
    }
}

/// `list`: the name of the rules in JSON. AWS's console shows that list alone.
fn tree(text: &str, root: &str, list: &str) -> Result<Element, String> {
    let text = text.trim_start_matches('\u{feff}');
    if text.len() > MAX_DOCUMENT_BYTES {
        return Err(format!("it has {} bytes, and {MAX_DOCUMENT_BYTES} are allowed", text.len()));
    }
    if text.trim_start().starts_with('<') {
        let document = Element::read(text.trim().as_bytes()).map_err(|_| "it is not well-formed XML")?;
        if document.name != root {
            return Err(format!("it is a {}, and must be a {root}", document.name));
        }
        without_attributes(&document)?;
        return Ok(document);
    }
    match serde_json::from_str(text).map_err(|error| format!("it is neither XML nor JSON: {error}"))? {
        rules @ Json::List(_) => element(root, Json::Object(vec![(list.to_owned(), rules)])),
        other => element(root, other),
    }
}

fn without_attributes(element: &Element) -> Result<(), String> {
    if element.has_attributes {
        return Err(format!("{} has an attribute: write the parts of a rule as elements", element.name));
    }
    element.children.iter().try_for_each(without_attributes)
}

fn element(name: &str, value: Json) -> Result<Element, String> {
    let mut made = Element { name: name.to_owned(), ..Element::default() };
    // As an empty element, any of the refused values would stand for all files.
    match value {
        Json::Scalar(text) if !["Filter", "And"].contains(&name) => made.text = text,
        // As a text, `1.10` would become `1.1`.
        Json::Float(number) if !["Filter", "And", "ID", "Prefix", "Key", "Value"].contains(&name) => {
            made.text = number.to_string();
        }
        Json::Float(_) => return Err(format!("{name} cannot be a number with a fraction")),
        Json::Object(fields) if !["Prefix", "Key", "Value"].contains(&name) => {
            for (field, value) in fields {
                match (LISTS.iter().find(|(list, _)| *list == field), value) {
                    (Some((_, each)), Json::List(items)) => {
                        for item in items {
                            made.children.push(element(each, item)?);
                        }
                    }
                    (Some(_), _) => return Err(format!("{field} must be a list")),
                    (None, value) => made.children.push(element(&field, value)?),
                }
            }
        }
        Json::Scalar(_) => return Err(format!("{name} must be an object")),
        Json::Object(_) => return Err(format!("{name} must be a text")),
        Json::List(_) => return Err(format!("{name} cannot be a list")),
        Json::Null => return Err(format!("{name} is null: give it a value, or leave it out")),
    }
    Ok(made)
}

/// Unlike `serde_json::Value`, it keeps both values of a name that an object has twice.
enum Json {
    Null,
    Scalar(String),
    Float(f64),
    List(Vec<Json>),
    Object(Vec<(String, Json)>),
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a text, a number, a list or an object")
    }

    fn visit_unit<E: Error>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Scalar(value.to_string()))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Json, E> {
        Ok(Json::Scalar(value.to_string()))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Json, E> {
        Ok(Json::Scalar(value.to_string()))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Json, E> {
        Ok(Json::Float(value))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Json, E> {
        Ok(Json::Scalar(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Json, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element()? {
            items.push(item);
        }
        Ok(Json::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Json, A::Error> {
        let mut fields = Vec::new();
        while let Some(field) = object.next_entry()? {
            fields.push(field);
        }
        Ok(Json::Object(fields))
    }
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::RuleTag;

    use super::*;

    fn lifecycle(text: &str) -> Result<Vec<LifecycleRule>, String> {
        super::lifecycle(text, false)
    }

    fn with(parts: &str) -> Result<Vec<LifecycleRule>, String> {
        lifecycle(&format!(r#"{{"Rules": [{{"ID": "a", "Status": "Enabled", {parts}}}]}}"#))
    }

    #[test]
    fn the_lifecycle_files_of_all_tools_give_the_same_rule() {
        let rule = r#"{"ID": "a", "Status": "Enabled", "Expiration": {"Days": 30},
            "Filter": {"And": {"Prefix": "tmp/", "Tags": [{"Key": "k", "Value": "v"}], "ObjectSizeGreaterThan": 9}},
            "NoncurrentVersionExpiration": {"NoncurrentDays": 7, "NewerNoncurrentVersions": 0}}"#;
        let xml = r#"<?xml version="1.0" ?>
            <LifecycleConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">
              <Rule><ID>a</ID><Status>Enabled</Status><Expiration><Days>30</Days></Expiration>
                <Filter><And><Prefix>tmp/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag>
                  <ObjectSizeGreaterThan>9</ObjectSizeGreaterThan></And></Filter>
                <NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>
              </Rule>
            </LifecycleConfiguration>"#;
        let wanted = vec![LifecycleRule {
            id: "a".into(),
            prefix: "tmp/".into(),
            tags: vec![RuleTag { name: "k".into(), value: "v".into() }],
            larger_than: Some(9),
            expire_days: 30,
            past_days: 7,
            ..Default::default()
        }];
        let aws = format!(
            r#"{{"TransitionDefaultMinimumObjectSize": "all_storage_classes_128K", "Rules": [{rule}]}}"#
        );
        for text in [aws, format!("[{rule}]"), xml.to_owned()] {
            assert_eq!(lifecycle(&text).as_ref(), Ok(&wanted), "{text}");
            let saved = format!("\u{feff}\n{text}\n").replace('\n', "\r\n");
            assert_eq!(lifecycle(&saved).as_ref(), Ok(&wanted), "{saved}");
        }
        for date in
            ["2030-01-01", "2030-01-01T00:00:00", "2030-01-01T00:00:00+00:00", "2030-01-01T00:00:00.000Z"]
        {
            let rules = with(&format!(r#""Expiration": {{"Date": "{date}"}}"#)).unwrap();
            assert_eq!(rules[0].expire_unix_ms, 1_893_456_000_000, "{date}");
        }
    }

    #[test]
    fn values_are_read_as_other_programs_write_them() {
        for zone in
            ["T00:00:00+0000", "T00:00:00.000+0000", "T02:00:00+0200", " 00:00:00+00", "T00:00:00-0000"]
        {
            let rules = with(&format!(r#""Expiration": {{"Date": "2030-01-01{zone}"}}"#)).unwrap();
            assert_eq!(rules[0].expire_unix_ms, 1_893_456_000_000, "{zone}");
        }
        for size in ["1024.0", "1.024e3", r#""1024.00""#] {
            let parts =
                format!(r#""Filter": {{"ObjectSizeLessThan": {size}}}, "Expiration": {{"Days": 3.0}}"#);
            let rule = with(&parts).unwrap().remove(0);
            assert_eq!((rule.smaller_than, rule.expire_days), (Some(1024), 3), "{size}");
        }
        let markers =
            |value: &str| with(&format!(r#""Expiration": {{"ExpiredObjectDeleteMarker": {value}}}"#));
        for value in ["true", r#""True""#, r#"" TRUE""#, "1"] {
            assert!(markers(value).unwrap()[0].expire_delete_markers, "{value}");
        }
        assert!(markers(r#""yes""#).unwrap_err().contains("true or false"));
        assert!(markers(r#""False""#).unwrap_err().contains("deletes nothing"));
    }

    #[test]
    fn an_empty_prefix_deletes_in_the_whole_bucket_only_if_that_is_meant() {
        let file =
            |parts: &str| format!(r#"[{{"Status": "Enabled", {parts}, "Expiration": {{"Days": 1}}}}]"#);
        for parts in
            [r#""Prefix": """#, r#""Filter": {"Prefix": ""}"#, r#""Filter": {"And": {"Prefix": ""}}"#]
        {
            assert!(lifecycle(&file(parts)).unwrap_err().contains("--whole-bucket"), "{parts}");
            assert!(super::lifecycle(&file(parts), true).is_ok(), "{parts}");
        }
        assert!(lifecycle(&file(r#""Filter": {}"#)).is_ok());
        assert!(
            with(r#""Prefix": "", "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1}"#).is_ok()
        );
    }

    #[test]
    fn a_rule_is_refused_and_never_widened() {
        for (parts, named) in [
            (r#""Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]"#, "Transition are not supported"),
            (r#""DelMarkerExpiration": {"Days": 1}"#, "DelMarkerExpiration are not supported"),
            (r#""filter": {"Prefix": "tmp/"}"#, "filter are not supported"),
            (r#""Filter": {"Suffix": ".log"}"#, "Suffix are not supported"),
            (r#""Filter": {"Prefix": "tmp/"}, "Filter": {}"#, "Filter twice"),
            (r#""Filter": {"Prefix": "tmp/", "Prefix": ""}"#, "Prefix twice"),
            (r#""Filter": {"Prefix": null}"#, "Prefix is null"),
            (r#""Filter": {"Prefix": 1.10}"#, "Prefix cannot be a number"),
            (r#""Filter": {"Prefix": []}"#, "Prefix cannot be a list"),
            (r#""Filter": {"Prefix": {}}"#, "Prefix must be a text"),
            (r#""Filter": {"And": {"Tags": {}}}"#, "Tags must be a list"),
            (r#""Filter": {"Tag": {}}"#, "Key and Value"),
            (r#""Filter": """#, "Filter must be an object"),
        ] {
            let error = with(&format!(r#""Expiration": {{"Days": 1}}, {parts}"#)).unwrap_err();
            assert!(error.contains(named), "{parts}: {error}");
        }
        for (expiration, named) in [
            (r#"{"Days": 1, "ExpiredObjectAllVersions": true}"#, "ExpiredObjectAllVersions"),
            (r#"{"Days": 1.5}"#, "whole number"),
            (r#"{"Date": "01/02/2030"}"#, "such as"),
        ] {
            let error = with(&format!(r#""Expiration": {expiration}"#)).unwrap_err();
            assert!(error.contains(named), "{expiration}: {error}");
        }
        let attribute = r#"<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter Prefix="tmp/"/>
            <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"#;
        assert!(lifecycle(attribute).unwrap_err().contains("Filter has an attribute"));
        for text in
            ["", "{}", "[]", r#"{"Rules": []}"#, r#"{"CORSRules": [{}]}"#, "<CORSConfiguration/>", "<a"]
        {
            assert!(lifecycle(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_cors_files_of_all_tools_give_the_same_rule() {
        let rule = r#"{"AllowedOrigins": ["*"], "AllowedMethods": ["GET", "PUT"], "AllowedHeaders": [],
            "ExposeHeaders": ["ETag"], "MaxAgeSeconds": 5}"#;
        let xml = "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>\
                   <AllowedMethod>PUT</AllowedMethod><ExposeHeader>ETag</ExposeHeader>\
                   <MaxAgeSeconds>5</MaxAgeSeconds></CORSRule></CORSConfiguration>";
        let wanted = vec![CorsRule {
            origins: vec!["*".into()],
            methods: vec!["GET".into(), "PUT".into()],
            exposed: vec!["ETag".into()],
            max_age_s: Some(5),
            ..Default::default()
        }];
        for text in [format!(r#"{{"CORSRules": [{rule}]}}"#), format!("[{rule}]"), xml.to_owned()] {
            assert_eq!(cors(&text).as_ref(), Ok(&wanted), "{text}");
        }
        assert!(cors(&xml.replace("ExposeHeader", "Expose")).unwrap_err().contains("cannot have Expose"));
        assert!(cors(r#"[{"AllowedOrigins": ["*"]}]"#).unwrap_err().contains("AllowedMethod"));
    }
}
