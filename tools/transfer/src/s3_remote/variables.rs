//! The `AWS_*` variables, from the environment or from a file.

use std::collections::BTreeMap;

use tool_kit::env_file;
use zeroize::Zeroizing;

pub(super) const ACCESS_KEY: &str = "AWS_ACCESS_KEY_ID";
pub(super) const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
pub(super) const ENDPOINT: &str = "AWS_ENDPOINT_URL";
pub(super) const CA: &str = "AWS_CA_BUNDLE";
pub(super) const REGION: &str = "AWS_REGION";

/// A file replaces the environment as a whole, so that one server's key is never sent to another one's endpoint.
pub(super) enum Variables {
    Environment,
    File(BTreeMap<String, Zeroizing<String>>),
}

impl Variables {
    /// Reads `NAME=VALUE` lines, with or without `export`, quotes and comments. In a file with sections, such as
    /// `~/.aws/credentials`, only those of `profile` count.
    pub fn parse(text: &str, profile: &str) -> Self {
        let (mut values, mut selected) = (BTreeMap::new(), true);
        for line in text.lines() {
            if let Some(section) = env_file::section(line) {
                selected = section.trim_start_matches("profile ").trim() == profile;
            } else if selected && let Some((name, value)) = env_file::assignment(line) {
                let name = name.to_ascii_uppercase();
                let name = format!("AWS_{}", name.trim_start_matches("AWS_"));
                values.insert(name, Zeroizing::new(value));
            }
        }
        Self::File(values)
    }

    pub fn endpoint(&self) -> Option<String> {
        self.get("AWS_ENDPOINT_URL_S3").or_else(|| self.get(ENDPOINT))
    }

    /// An empty value counts as none.
    pub fn get(&self, name: &str) -> Option<String> {
        let value = match self {
            Self::Environment => Zeroizing::new(std::env::var(name).ok()?),
            Self::File(values) => values.get(name)?.clone(),
        };
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    }
}
