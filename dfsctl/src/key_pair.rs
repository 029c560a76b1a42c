//! Reads an S3 key pair that another server has issued. It comes from a file, because arguments are visible to other users.

use std::path::Path;

use zeroize::Zeroizing;

use crate::{CliError, text_file};
use dfsctl_kit::s3_environment::{ACCESS_KEY, SECRET_KEY, values};

/// The access key and the secret key.
pub(crate) fn read(file: &Path) -> Result<(String, Zeroizing<String>), CliError> {
    parse(&text_file::read(file)?).ok_or_else(|| {
        CliError::usage(format!("{} does not hold exactly one key pair", file.display())).with_hint(format!(
            "write the lines {ACCESS_KEY}=... and {SECRET_KEY}=..., or JSON with accessKey and secretKey"
        ))
    })
}

fn parse(text: &str) -> Option<(String, Zeroizing<String>)> {
    let json = serde_json::from_str::<serde_json::Value>(text).ok();
    let half = |field: &str, variable| {
        let value = match &json {
            Some(json) => json.get(field)?.as_str()?.to_owned(),
            None => {
                let mut all = values(text, variable);
                all.next().filter(|_| all.next().is_none())?
            }
        };
        Some(value).filter(|value| !value.is_empty())
    };
    Some((half("accessKey", ACCESS_KEY)?, half("secretKey", SECRET_KEY)?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_is_read_as_people_save_it() {
        let profile = "[default]\naws_access_key_id = app\naws_secret_access_key = s/e+c=\n";
        for text in [
            profile,
            "AWS_ACCESS_KEY_ID=app # of the shop\nAWS_SECRET_ACCESS_KEY='s/e+c=' # since May",
            "export AWS_ACCESS_KEY_ID='app' \r\n#AWS_ACCESS_KEY_ID=old\r\n AWS_SECRET_ACCESS_KEY=\"s/e+c=\"\r\n",
            r#"{"accessKey": "app", "secretKey": "s/e+c=", "api": "s3v4"}"#,
        ] {
            assert_eq!(parse(text), Some(("app".to_owned(), "s/e+c=".to_owned().into())), "{text}");
        }
        for text in ["", "[]", "AWS_ACCESS_KEY_ID=app\nAWS_SECRET_ACCESS_KEY=", &profile.repeat(2)] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
