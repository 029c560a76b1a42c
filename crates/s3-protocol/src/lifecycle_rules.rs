//! Reads the lifecycle rules of S3. What the cluster cannot do, such as moving objects to another kind of storage, is refused.

use std::collections::HashSet;

use chrono::DateTime;
use dfs_proto::v1::{LifecycleRule, RuleTag};
use dfs_types::limits::MAX_LIFECYCLE_RULES;

use crate::dates;
use crate::xml::{DocumentError, Element};

/// The outermost element.
pub const CONFIGURATION: &str = "LifecycleConfiguration";
const DAY_MS: u64 = 24 * 3600 * 1000;

fn malformed(why: &str) -> DocumentError {
    DocumentError::new("MalformedXML", why)
}

/// The rules of a document, of which there is at least one.
pub fn read(document: &Element) -> Result<Vec<LifecycleRule>, DocumentError> {
    // The cluster refuses one rule too many.
    let first = document.all("Rule").take(MAX_LIFECYCLE_RULES + 1);
    let named = |(place, element): (usize, &Element)| {
        read_rule(element)
            .map_err(|error| DocumentError::new(error.code, format!("rule {}: {}", place + 1, error.message)))
    };
    let mut rules = first.enumerate().map(named).collect::<Result<Vec<_>, _>>()?;
    if document.name != CONFIGURATION || rules.is_empty() {
        return Err(malformed("the document is not a list of lifecycle rules"));
    }
    // As in S3, rules without a name get one.
    let mut taken: HashSet<String> = rules.iter().map(|rule| rule.id.clone()).collect();
    for (place, rule) in rules.iter_mut().enumerate().filter(|(_, rule)| rule.id.is_empty()) {
        let mut names = (place + 1..).map(|number| format!("rule-{number}"));
        rule.id = names.find(|name| taken.insert(name.clone())).unwrap_or_default();
    }
    Ok(rules)
}

/// Refuses what would be ignored: text between elements, and an element that comes twice. A rule would then delete more than
/// its author means.
fn must_be_clear(element: &Element) -> Result<(), DocumentError> {
    if !element.text.trim().is_empty() {
        return Err(malformed(&format!("{} has elements, and no text", element.name)));
    }
    let mut names = HashSet::new();
    // Transitions are refused later, as not supported.
    let single = element.children.iter().filter(|one| one.name != "Tag" && !one.name.ends_with("Transition"));
    match single.map(|one| &one.name).find(|name| !names.insert(*name)) {
        Some(name) => Err(malformed(&format!("{} has {name} twice", element.name))),
        None => Ok(()),
    }
}

/// The same for an element that can only have these others in it.
fn must_have_only(element: &Element, known: &[&str]) -> Result<(), DocumentError> {
    must_be_clear(element)?;
    match element.children.iter().find(|one| !known.contains(&one.name.as_str())) {
        Some(other) => Err(malformed(&format!("{} cannot have {}", element.name, other.name))),
        None => Ok(()),
    }
}

fn read_rule(element: &Element) -> Result<LifecycleRule, DocumentError> {
    must_be_clear(element)?;
    let mut rule = LifecycleRule {
        id: element.text_of("ID").unwrap_or_default().to_owned(),
        disabled: match element.text_of("Status").map(str::trim) {
            Some("Enabled") => false,
            Some("Disabled") => true,
            _ => return Err(malformed("the Status of a rule must be Enabled or Disabled")),
        },
        ..Default::default()
    };
    match (element.child("Filter"), element.child("Prefix")) {
        (Some(filter), None) => read_filter(filter, &mut rule)?,
        (None, Some(prefix)) if prefix.children.is_empty() => {
            (rule.prefix, rule.old_form) = (prefix.text.clone(), true);
        }
        (None, None) => {}
        _ => return Err(malformed("a rule has a Filter or a Prefix, which is a text, and not both")),
    }
    for action in &element.children {
        match action.name.as_str() {
            "ID" | "Status" | "Filter" | "Prefix" => {}
            "Expiration" => read_expiration(action, &mut rule)?,
            "NoncurrentVersionExpiration" => {
                must_have_only(action, &["NoncurrentDays", "NewerNoncurrentVersions"])?;
                let days = number(action, "NoncurrentDays")?;
                rule.past_days =
                    days.ok_or_else(|| malformed("NoncurrentVersionExpiration needs NoncurrentDays"))?;
                rule.past_kept = number(action, "NewerNoncurrentVersions")?.unwrap_or(0);
            }
            "AbortIncompleteMultipartUpload" => {
                must_have_only(action, &["DaysAfterInitiation"])?;
                let days = number(action, "DaysAfterInitiation")?;
                rule.abort_days = days
                    .ok_or_else(|| malformed("AbortIncompleteMultipartUpload needs DaysAfterInitiation"))?;
            }
            other => {
                return Err(DocumentError::new(
                    "NotImplemented",
                    format!("lifecycle rules with {other} are not supported"),
                ));
            }
        }
    }
    Ok(rule)
}

/// Reads the conditions of a filter. `And` has several of them.
fn read_filter(filter: &Element, rule: &mut LifecycleRule) -> Result<(), DocumentError> {
    must_be_clear(filter)?;
    for part in &filter.children {
        match part.name.as_str() {
            "And" => read_filter(part, rule)?,
            // Some programs write one in `And` and another beside it. A key must begin with both.
            "Prefix" if part.children.is_empty() && rule.prefix.starts_with(&part.text) => {}
            "Prefix" if part.children.is_empty() && part.text.starts_with(&rule.prefix) => {
                rule.prefix.clone_from(&part.text);
            }
            "Prefix" => return Err(malformed("a Filter has one Prefix, which is a text")),
            "ObjectSizeGreaterThan" => read_bytes(part, &mut rule.larger_than)?,
            "ObjectSizeLessThan" => read_bytes(part, &mut rule.smaller_than)?,
            "Tag" => rule.tags.push(tag(part)?),
            other => {
                return Err(DocumentError::new(
                    "NotImplemented",
                    format!("lifecycle rules with {other} are not supported"),
                ));
            }
        }
    }
    Ok(())
}

fn tag(element: &Element) -> Result<RuleTag, DocumentError> {
    must_have_only(element, &["Key", "Value"])?;
    let (name, value) = (element.text_of("Key"), element.text_of("Value"));
    let (Some(name), Some(value)) = (name, value) else { return Err(malformed("a Tag needs Key and Value")) };
    Ok(RuleTag { name: name.to_owned(), value: value.to_owned() })
}

fn read_expiration(element: &Element, rule: &mut LifecycleRule) -> Result<(), DocumentError> {
    must_have_only(element, &["Days", "Date", "ExpiredObjectDeleteMarker"])?;
    rule.expire_days = number(element, "Days")?.unwrap_or(0);
    rule.expire_delete_markers = match element
        .text_of("ExpiredObjectDeleteMarker")
        .unwrap_or("false")
        .trim()
        .to_ascii_lowercase()
        .as_str()
    {
        "true" | "1" => true,
        "false" | "0" => false,
        _ => return Err(malformed("ExpiredObjectDeleteMarker must be true or false")),
    };
    if let Some(date) = element.text_of("Date") {
        let date = read_date(date)
            .ok_or_else(|| malformed("the Date must be a time such as 2026-01-02T00:00:00Z"))?;
        if date == 0 || date % DAY_MS != 0 {
            return Err(DocumentError::new(
                "InvalidArgument",
                "the Date must be at midnight UTC, such as 2026-01-02T00:00:00Z",
            ));
        }
        rule.expire_unix_ms = date;
    }
    Ok(())
}

/// RFC 3339, or with a zone such as `+0000` or `+00`, as Java and `date` write it.
fn read_date(text: &str) -> Option<u64> {
    dates::read_iso(text).or_else(|| {
        let time = DateTime::parse_from_str(&text.trim().replacen(' ', "T", 1), "%Y-%m-%dT%H:%M:%S%.f%#z");
        u64::try_from(time.ok()?.timestamp_millis()).ok()
    })
}

/// Without a fraction of zeros: programs that have only floating-point numbers write `1024.0`.
pub(crate) fn whole(text: &str) -> &str {
    match text.trim().split_once('.') {
        Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole,
        _ => text.trim(),
    }
}

/// A number from 1 on.
fn number(element: &Element, name: &str) -> Result<Option<u32>, DocumentError> {
    let Some(text) = element.text_of(name) else { return Ok(None) };
    match whole(text).parse::<i64>().map(u32::try_from) {
        Ok(Ok(number @ 1..)) => Ok(Some(number)),
        Ok(_) => Err(DocumentError::new("InvalidArgument", format!("{name} must be 1 or more"))),
        Err(_) => Err(malformed(&format!("{name} must be a whole number"))),
    }
}

fn read_bytes(element: &Element, bytes: &mut Option<u64>) -> Result<(), DocumentError> {
    let wrong = |_| malformed(&format!("{} must be a whole number of bytes", element.name));
    match bytes.replace(whole(&element.text).parse().map_err(wrong)?) {
        Some(_) => Err(malformed(&format!("a Filter has {} twice", element.name))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(rules: &str) -> Result<Vec<LifecycleRule>, &'static str> {
        let text = format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>");
        read(&Element::read(text.as_bytes()).unwrap()).map_err(|error| error.code)
    }

    /// Each of these was taken, and deleted more than it says.
    #[test]
    fn no_part_of_a_rule_is_ignored() {
        let rule = |parts: &str| check(&format!("<Rule><Status>Enabled</Status>{parts}</Rule>"));
        let expiring = |filter: &str| rule(&format!("{filter}<Expiration><Days>1</Days></Expiration>"));
        let beside = expiring("<Filter><And><Prefix>logs/</Prefix></And><Prefix/></Filter>");
        assert_eq!(beside.unwrap()[0].prefix, "logs/");
        let both = expiring("<Filter><Prefix>logs/a</Prefix><And><Prefix>l</Prefix></And></Filter>");
        assert_eq!(both.unwrap()[0].prefix, "logs/a");
        for filter in [
            "<Filter>logs/</Filter>",
            "<Filter/><Filter><Prefix>logs/</Prefix></Filter>",
            "<Prefix/><Prefix>logs/</Prefix>",
            "<Prefix><Value>logs/</Value></Prefix>",
            "<Filter><Tag><Key>a</Key><Value>1</Value><Key>b</Key><Value>2</Value></Tag></Filter>",
            "<Filter><And><Prefix>logs/a</Prefix></And><Prefix>tmp/</Prefix></Filter>",
        ] {
            assert_eq!(expiring(filter), Err("MalformedXML"), "{filter}");
        }
        let misspelt = "<Filter/><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>\
                        <NewerVersions>5</NewerVersions></NoncurrentVersionExpiration>";
        assert_eq!(rule(misspelt), Err("MalformedXML"));
        let misplaced = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation>\
                         <Prefix>tmp/</Prefix></AbortIncompleteMultipartUpload>";
        assert_eq!(rule(misplaced), Err("MalformedXML"));
    }

    #[test]
    fn rules_without_a_name_get_one() {
        let rule = |id: &str| {
            format!(
                "<Rule>{id}<Prefix/><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>"
            )
        };
        let rules = check(&[rule(""), rule("<ID>rule-1</ID>"), rule("")].concat()).unwrap();
        let ids: Vec<&str> = rules.iter().map(|rule| rule.id.as_str()).collect();
        assert_eq!(ids, ["rule-2", "rule-1", "rule-3"]);
        let many = check(&rule("").repeat(2 * MAX_LIFECYCLE_RULES)).unwrap();
        assert_eq!(many.len(), MAX_LIFECYCLE_RULES + 1, "the cluster refuses these");
    }

    #[test]
    fn what_cannot_be_done_is_refused() {
        for (inside, code) in [
            ("<Prefix/><Status>enabled</Status>", "MalformedXML"),
            ("<Status>Enabled</Status><Prefix/><Filter/>", "MalformedXML"),
            ("<Status>Enabled</Status><Fliter><Prefix>tmp/</Prefix></Fliter>", "NotImplemented"),
            ("<Prefix/><Status>Enabled</Status><Expiration><Days>0</Days></Expiration>", "InvalidArgument"),
            (
                "<Prefix/><Status>Enabled</Status><Expiration><Date>2030-01-01T01:00:00Z</Date></Expiration>",
                "InvalidArgument",
            ),
            ("<Prefix/><Status>Enabled</Status><Transition><Days>1</Days></Transition>", "NotImplemented"),
            ("<Filter><Tag><Key>a</Key></Tag></Filter><Status>Enabled</Status>", "MalformedXML"),
            ("<Filter><Age>1</Age></Filter><Status>Enabled</Status>", "NotImplemented"),
        ] {
            assert_eq!(check(&format!("<Rule>{inside}</Rule>")), Err(code), "{inside}");
        }
        assert_eq!(check(""), Err("MalformedXML"));
    }
}
