//! Settles flags, environment and credentials file into one file, for a run that has none of them, such as a systemd service.

use std::path::{Path, PathBuf};

use tool_kit::{CliError, text_file};
use zeroize::Zeroizing;

use super::S3Options;
use super::variables::{ACCESS_KEY, CA, ENDPOINT, REGION, SECRET_KEY, Variables};

const SESSION_TOKEN: &str = "AWS_SESSION_TOKEN";

pub struct ExportedCredentials {
    /// A file for `--s3-credentials`, with the one server and key that the options name.
    pub text: Zeroizing<String>,
    pub ca: Option<PathBuf>,
    /// The key has a session token, so it will expire.
    pub is_temporary: bool,
}

impl S3Options {
    pub fn export(&self) -> Result<ExportedCredentials, CliError> {
        let profile = Variables::Environment.get("AWS_PROFILE").unwrap_or_else(|| "default".into());
        let variables = match &self.credentials {
            Some(file) => Variables::parse(&text_file::read(file)?, &profile),
            None => Variables::Environment,
        };
        let source = self.credentials.as_deref().unwrap_or(Path::new("the environment")).display();
        let needed = |name: &'static str, value: Option<String>| match value {
            Some(value) => Ok((name, Some(value))),
            None => Err(CliError::usage(format!("{source} has no {name}")).with_hint(format!(
                "name a file that has {ENDPOINT}, {ACCESS_KEY} and {SECRET_KEY} with --s3-credentials"
            ))),
        };
        let region = self.region.clone().or_else(|| variables.get(REGION));
        let values = [
            needed(ENDPOINT, self.endpoint.clone().or_else(|| variables.endpoint()))?,
            needed(ACCESS_KEY, variables.get(ACCESS_KEY))?,
            needed(SECRET_KEY, variables.get(SECRET_KEY))?,
            (REGION, region.or_else(|| variables.get("AWS_DEFAULT_REGION"))),
            (SESSION_TOKEN, variables.get(SESSION_TOKEN)),
        ];
        let mut text = Zeroizing::new(String::new());
        for (name, value) in values {
            if let Some(value) = value.map(Zeroizing::new) {
                text.extend([name, "='", value.trim().replace('\'', "'\\''").as_str(), "'\n"]);
            }
        }
        let ca = self.ca.clone().or_else(|| variables.get(CA).map(PathBuf::from));
        Ok(ExportedCredentials { text, ca, is_temporary: variables.get(SESSION_TOKEN).is_some() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_has_the_flags_and_one_key_of_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("credentials");
        let text = "aws_access_key_id = a\r\naws_secret_access_key = \"it's #1\"\r\n[unrelated]\r\naws_access_key_id = other\r\n";
        std::fs::write(&file, text).unwrap();
        let mut options = S3Options { credentials: Some(file), ..S3Options::default() };
        assert!(options.export().is_err(), "no server is named");
        options.endpoint = Some("http://s3.example".into());
        let exported = Variables::parse(&options.export().unwrap().text, "default");
        let values = [ENDPOINT, ACCESS_KEY, SECRET_KEY].map(|name| exported.get(name).unwrap());
        assert_eq!(values, ["http://s3.example", "a", "it's #1"]);
    }
}
