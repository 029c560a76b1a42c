//! Values that the console's own methods write as the relayed ones do.

use dfs_client::DfsError;
use serde::{Deserialize, Serialize};

/// A version or a position. It is a string, because JavaScript's numbers have 53 bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Version(pub u64);

impl TryFrom<String> for Version {
    type Error = std::num::ParseIntError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse().map(Self)
    }
}

impl From<Version> for String {
    fn from(version: Version) -> Self {
        version.0.to_string()
    }
}

/// A file that a method on many files has left alone.
#[derive(Serialize)]
pub struct FileFailure {
    pub path: String,
    pub code: &'static str,
    pub message: String,
    /// These three are as in a problem document.
    pub reason: String,
    pub summary: String,
    pub steps: serde_json::Value,
}

impl FileFailure {
    pub fn new(path: String, error: DfsError) -> Self {
        let advice = error.advice();
        let steps = server_kit::problem::steps_json(&advice.steps);
        Self {
            path,
            code: error.code.as_str(),
            reason: error.reason(),
            message: error.message,
            summary: advice.summary,
            steps,
        }
    }
}
