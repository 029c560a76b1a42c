//! The variables of S3 tools, as lines that a shell reads.

use zeroize::Zeroizing;

/// Variables that S3 tools know.
pub const ACCESS_KEY: &str = "AWS_ACCESS_KEY_ID";
pub const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
pub const ENDPOINT: &str = "AWS_ENDPOINT_URL";
pub const CA: &str = "AWS_CA_BUNDLE";
pub const REGION: &str = "AWS_REGION";
/// That of gateways, unless their settings say otherwise.
const USUAL_REGION: &str = "us-east-1";

/// What S3 tools need to use a gateway.
pub struct Environment<'k> {
    pub access_key: &'k str,
    pub secret_key: &'k str,
    pub endpoint: Option<String>,
    /// The file with the cluster's authority.
    pub ca: Option<String>,
}

impl Environment<'_> {
    /// Lines for a shell, or for a file that a shell reads.
    pub fn lines(&self) -> Zeroizing<String> {
        let all = [
            (ACCESS_KEY, Some(self.access_key)),
            (SECRET_KEY, Some(self.secret_key)),
            (ENDPOINT, self.endpoint.as_deref()),
            (REGION, Some(USUAL_REGION)),
            (CA, self.ca.as_deref()),
        ];
        let mut lines = Zeroizing::new(String::new());
        for (name, value) in all {
            if let Some(value) = value {
                lines.push_str(&Zeroizing::new(format!("export {name}={}\n", quoted(value))));
            }
        }
        lines
    }
}

/// As a shell wants it. Most values need no quotes, and other programs read them more easily without.
fn quoted(value: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "/:._-+=@%,".contains(c);
    match value.chars().all(plain) {
        true => value.to_owned(),
        false => format!("'{}'", value.replace('\'', "'\\''")),
    }
}

/// The value of a variable in such lines.
pub fn value(lines: &str, name: &str) -> Option<String> {
    values(lines, name).next()
}

/// All its values, also in lines that people have written: without `export`, in lower case, with spaces, quotes or a comment.
pub fn values(lines: &str, name: &str) -> impl Iterator<Item = String> {
    lines.split(['\n', '\r']).filter_map(move |line| {
        let (found, value) = tool_kit::env_file::assignment(line)?;
        found.eq_ignore_ascii_case(name).then_some(value)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_what_is_written() {
        let environment = Environment {
            access_key: "DFS00",
            secret_key: "ab",
            endpoint: Some("https://127.0.0.1:7407".into()),
            ca: Some("/home/ann's files/$a/ca.pem".into()),
        };
        let lines = environment.lines();
        assert!(lines.starts_with("export AWS_ACCESS_KEY_ID=DFS00\nexport AWS_SECRET_ACCESS_KEY=ab\n"));
        let script = format!("{}printf %s \"$AWS_CA_BUNDLE $AWS_ENDPOINT_URL\"", *lines);
        let read = std::process::Command::new("sh").args(["-c", &script]).output().unwrap().stdout;
        let ca = environment.ca.clone().unwrap();
        assert_eq!(String::from_utf8(read).unwrap(), format!("{ca} https://127.0.0.1:7407"));
        assert_eq!(value(&lines, CA), Some(ca));
        assert_eq!(value(&lines, SECRET_KEY).as_deref(), Some("ab"));
        assert_eq!((value(&lines, "AWS"), value("", CA)), (None, None));
    }
}
