//! s3.env: all that S3 tools and curl need to use the cluster, as lines for a shell. The key is one of the administrator's. It is
//! made once and stays the same; the address follows the first gateway.

use std::time::Duration;

use dfs_client::{ApiKeyOptions, Client, Config, DfsError, ErrorCode};
use zeroize::Zeroizing;

use super::layout::{Layout, write_private};
use super::plan::{Plan, Role};
use crate::Output;
use crate::http_environment::HttpEnvironment;
use dfsctl_kit::s3_environment::{ACCESS_KEY, Environment, SECRET_KEY, value};

/// The label of the key, by which it is found again.
const LABEL: &str = "s3.env of dfsctl dev";
/// The cluster is ready, so this takes a moment, or some seconds on a busy disk. Nobody should wait much longer for a file
/// that he may not want.
const PATIENCE: Duration = Duration::from_secs(30);

/// Writes the file if there is a gateway. The cluster works without it, so an error is only told. The caller holds the lock.
pub(super) async fn write(layout: &Layout, plan: &Plan, output: Output) {
    let Some(gateway) = plan.of(Role::Gateway).next() else { return };
    let timeout = || DfsError::new(ErrorCode::Timeout, "the cluster did not answer in time");
    let key = tokio::time::timeout(PATIENCE, key(layout)).await.unwrap_or_else(|_| Err(timeout()));
    let written = key.map_err(Into::into).and_then(|(access_key, secret_key)| {
        let environment = Environment {
            access_key: &access_key,
            secret_key: &secret_key,
            endpoint: Some(format!("https://{}", gateway.address())),
            ca: Some(layout.ca().display().to_string()),
        };
        let mut lines = environment.lines();
        if let (Some(rest), Some(web)) = (plan.metadata_addresses().first(), gateway.web_address()) {
            let for_curl = HttpEnvironment {
                rest_url: &format!("https://{rest}"),
                files_url: &format!("https://{web}"),
                ca_file: &layout.ca(),
                api_key_file: &layout.admin_key(),
            };
            lines.push_str(&for_curl.lines());
        }
        write_private(&layout.s3_env(), lines.as_bytes())
    });
    if let Err(error) = written {
        output.note(format!("there is no S3 key for {}: {error}", layout.s3_env().display()));
    }
}

/// The key that the file has, if it is still good, or a new one.
async fn key(layout: &Layout) -> Result<(String, Zeroizing<String>), DfsError> {
    let mut config = Config::from_file(layout.config())?;
    config.set_timeout(PATIENCE);
    let client = Client::connect(config).await?;
    let mut known = client.s3_keys("").await?;
    known.retain(|key| key.label == LABEL);
    let text = Zeroizing::new(std::fs::read_to_string(layout.s3_env()).unwrap_or_default());
    if let (Some(access_key), Some(secret_key)) = (value(&text, ACCESS_KEY), value(&text, SECRET_KEY))
        && known.iter().any(|key| key.access_key == access_key)
    {
        return Ok((access_key, Zeroizing::new(secret_key)));
    }
    // Nobody has the secrets of these any more.
    for key in known {
        client.revoke_api_key(&key.credential_id).await?;
    }
    let options = ApiKeyOptions { label: LABEL.to_owned(), ..Default::default() };
    let key = client.create_s3_key(&options, "").await?;
    Ok((key.access_key, Zeroizing::new(key.secret_key)))
}
