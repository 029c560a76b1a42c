//! The value of `--erasure`. MinIO's `EC:M` names only the parity shards, and leaves the data shards to the number of drives.
//! Here they follow from the chunk servers that are up, and dfsctl says which code it took.

use std::collections::BTreeMap;

use dfs_client::{Client, ErasureCode, ErrorCode, v1};

use crate::{CliError, Context};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErasureChoice {
    Exactly(ErasureCode),
    /// `EC:M`. The code is the widest that it can become, with 2M data shards: 1.5 times the size.
    UpTo(ErasureCode),
}

impl ErasureChoice {
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim().to_ascii_uppercase();
        let code = text.strip_prefix("EC:").unwrap_or(&text);
        let parsed = match code.trim().parse::<u32>() {
            Ok(parity) if code != text => {
                let widest = ErasureCode::new(parity.saturating_mul(2), parity);
                return widest
                    .map(Self::UpTo)
                    .map_err(|_| "write EC:1 to EC:4; for no parity use --copies".to_owned());
            }
            _ => code.parse::<ErasureCode>(),
        };
        parsed.map(Self::Exactly).map_err(|error| error.to_string())
    }

    /// `current`: the bucket's code. It stays if it has this parity, so that the same command converts nothing a second time.
    pub async fn resolve(
        self,
        current: Option<ErasureCode>,
        client: &Client,
        context: &Context,
    ) -> Result<ErasureCode, CliError> {
        let widest = match self {
            Self::Exactly(code) => return Ok(code),
            Self::UpTo(widest) => widest,
        };
        let parity = widest.parity_shards();
        let (code, why) = match current.filter(|code| code.parity_shards() == parity) {
            Some(code) => (code, "which the bucket has"),
            None => {
                let list = client.nodes().await.map_err(|error| {
                    CliError::hinted(error, ErrorCode::PermissionDenied, || {
                        format!("EC:{parity} depends on the list of chunk servers: name the whole code, such as {widest}")
                    })
                })?;
                let up = list
                    .nodes
                    .iter()
                    .filter(|node| matches!(node.state(), v1::NodeState::Up | v1::NodeState::Suspect));
                let domains: Vec<&str> = up.map(|node| node.domain.as_str()).collect();
                (
                    fitting(widest, &domains).map_err(CliError::usage)?,
                    "which fits the chunk servers that are up",
                )
            }
        };
        context.output.warning(format!(
            "EC:{parity} names only the parity shards, and is taken as {code}, {why}. Write K+{parity} for another number of data shards"
        ));
        Ok(code)
    }
}

/// `domains`: the failure domain of each chunk server. As in MinIO, there are at least as many data shards as parity shards.
fn fitting(widest: ErasureCode, domains: &[&str]) -> Result<ErasureCode, String> {
    let (most_data, parity) = widest.numbers();
    let mut servers = BTreeMap::<&str, u32>::new();
    for &domain in domains {
        *servers.entry(domain).or_default() += 1;
    }
    let most_in_one = if servers.len() > 1 { parity } else { u32::MAX };
    let shards: u32 = servers.values().map(|count| most_in_one.min(*count)).sum();
    let least = parity.max(2) + parity;
    if shards < least {
        return Err(format!(
            "EC:{parity} needs {least} chunk servers, at most {parity} of them in each of several failure domains, and {shards} such are up: add servers, or use --copies"
        ));
    }
    ErasureCode::new(most_data.min(shards - parity), parity).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter of `servers` is a chunk server in the domain of that name.
    fn chosen(text: &str, servers: &str) -> Result<String, String> {
        let domains: Vec<&str> = servers.matches(char::is_alphabetic).collect();
        match ErasureChoice::parse(text)? {
            ErasureChoice::Exactly(code) => Ok(code.to_string()),
            ErasureChoice::UpTo(widest) => fitting(widest, &domains).map(|code| code.to_string()),
        }
    }

    #[test]
    fn parity_alone_gets_a_code_that_the_cluster_can_place() {
        for (text, servers, code) in [
            ("4+2", "", "4+2"),
            ("EC:8+3", "", "8+3"),
            ("EC:1", "abc", "2+1"),
            ("EC:2", "aaaa", "2+2"),
            ("ec:2", "abcde", "3+2"),
            ("EC:2", "aaaabbbb", "2+2"),
            ("EC:2", "aaaabbbbcccc", "4+2"),
            ("EC:4", "aaaabbbbccccdddd", "8+4"),
        ] {
            assert_eq!(chosen(text, servers).as_deref(), Ok(code), "{text} on {servers}");
        }
        assert!(chosen("EC:2", "abc").unwrap_err().contains("needs 4 chunk servers"));
        assert!(chosen("5+1", "").unwrap_err().contains("use 5+2"));
        for text in ["2", "EC:0", "EC:5", "EC:", "4:2"] {
            assert!(ErasureChoice::parse(text).is_err(), "{text}");
        }
    }
}
