//! The lines of `s3.env` that are for curl. Set-ups differ in their ports, so the manual's examples use these variables.
//!
//! Servers read `DFS_*` variables as settings, and may be started from a shell that has sourced the file. So no name here is
//! that of a setting, as `DFS_WEB_URL` and `DFS_CA` are.

use std::path::Path;

use crate::interrupted::quoted;

const LINE_START: &str = "export DFS_";

pub(crate) struct HttpEnvironment<'a> {
    pub rest_url: &'a str,
    /// Of files over HTTP.
    pub files_url: &'a str,
    /// The cluster's CA. REST needs it even if the gateway has another certificate, or none.
    pub ca_file: &'a Path,
    /// Only the path, because `s3.env` gets copied to other machines.
    pub api_key_file: &'a Path,
}

impl HttpEnvironment<'_> {
    pub fn lines(&self) -> String {
        let all = [
            ("REST_URL", self.rest_url),
            ("FILES_URL", self.files_url),
            ("CA_FILE", &self.ca_file.to_string_lossy()),
            ("API_KEY_FILE", &self.api_key_file.to_string_lossy()),
        ];
        all.map(|(name, value)| format!("{LINE_START}{name}={}\n", quoted(value))).concat()
    }
}

/// The text of an `s3.env` without these lines, which come last.
pub(crate) fn without_http_lines(text: &str) -> &str {
    let first = text.find(&format!("\n{LINE_START}REST_URL="));
    first.map_or(text, |newline| &text[..=newline])
}
