//! Tags: short names with values that users give to their files and buckets. The rules are those of S3.

use std::collections::BTreeMap;

use crate::error::{DfsError, ErrorCode};
use crate::limits::{MAX_TAG_NAME_CHARS, MAX_TAG_VALUE_CHARS};

/// Values by name.
pub type Tags = BTreeMap<String, String>;

/// Names that begin like this are reserved, as in S3.
const RESERVED: &str = "aws:";

/// Checks the names and values, and that there are at most `most` tags.
///
/// # Errors
/// `invalid_argument` with a sentence for people.
pub fn check(tags: &Tags, most: usize) -> Result<(), DfsError> {
    let wrong = |message: String| Err(DfsError::new(ErrorCode::InvalidArgument, message));
    if tags.len() > most {
        return wrong(format!("there are {} tags, at most {most} are allowed", tags.len()));
    }
    for (name, value) in tags {
        if !(1..=MAX_TAG_NAME_CHARS).contains(&name.chars().count()) {
            return wrong(format!("the name of a tag has 1 to {MAX_TAG_NAME_CHARS} characters"));
        }
        if value.chars().count() > MAX_TAG_VALUE_CHARS {
            return wrong(format!("the value of a tag has at most {MAX_TAG_VALUE_CHARS} characters"));
        }
        if !name.chars().chain(value.chars()).all(is_allowed) {
            return wrong("tags can only have letters, digits, spaces and _.:/=+-@".to_owned());
        }
        if name.starts_with(RESERVED) {
            return wrong(format!("the name of a tag cannot begin with {RESERVED}"));
        }
    }
    Ok(())
}

fn is_allowed(c: char) -> bool {
    c.is_alphanumeric() || "_.:/=+-@".contains(c) || (c.is_whitespace() && !c.is_control())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_those_that_s3_allows() {
        let one = |name: &str, value: &str| check(&Tags::from([(name.to_owned(), value.to_owned())]), 1);
        let (name, value) = ("n".repeat(MAX_TAG_NAME_CHARS), "ä".repeat(MAX_TAG_VALUE_CHARS));
        for (name, value) in [(name.as_str(), value.as_str()), ("a b", ""), ("Größe/x", "1+1=2")] {
            assert!(one(name, value).is_ok(), "{name}={value}");
        }
        let (long_name, long_value) = (format!("{name}n"), format!("{value}ä"));
        for (name, value) in [
            ("", "a"),
            (long_name.as_str(), ""),
            ("a", long_value.as_str()),
            ("a\n", ""),
            ("a", "<b>"),
            ("aws:a", ""),
        ] {
            assert!(one(name, value).is_err(), "{name}={value}");
        }
        assert!(check(&Tags::from([("a".to_owned(), String::new())]), 0).is_err());
    }
}
