//! The folder `client` of a recovery kit, with which dfsctl works after the first machine is lost.

use std::path::Path;

use dfs_client::{ApiKeyOptions, Client, v1};
use dfs_types::ids::hex;
use transport::Authority;
use zeroize::Zeroizing;

use crate::machine::member_list;
use crate::serve::make_folder;
use crate::{CliError, Context, Exit, private_file, text_file};

pub(crate) const CONFIG: &str = "client/dfsctl.toml";
const API_KEY: &str = "client/admin.key";
/// With the name of the machine, for the key that `dfsctl serve` makes.
pub(crate) const LABEL_OF_SERVE: &str = "recovery kit of ";

pub(crate) fn api_key(kit: &Path) -> Option<Zeroizing<String>> {
    text_file::read(&kit.join(API_KEY)).ok().map(|key| Zeroizing::new(key.trim().to_owned()))
}

/// An API key begins with its id.
pub(crate) fn is_listed(api_key: &str, listed: &[v1::ApiKeyInfo]) -> bool {
    listed.iter().any(|key| api_key.starts_with(&format!("dfs_{}_", hex(&key.credential_id))))
}

pub(crate) async fn has_valid_key(kit: &Path, context: &Context) -> Result<bool, CliError> {
    if !kit.join(CONFIG).exists() || !kit.join(API_KEY).exists() {
        return Ok(false);
    }
    match context.client_with_key(&kit.join(API_KEY)).await?.who_am_i().await {
        Err(error) if Exit::from(error.code) == Exit::Denied => Ok(false),
        outcome => Ok(outcome.map(|_| true)?),
    }
}

/// For the caller's user.
pub(crate) async fn create_api_key(client: &Client, label: String) -> Result<Zeroizing<String>, CliError> {
    let options = ApiKeyOptions { label, ..Default::default() };
    Ok(Zeroizing::new(client.create_api_key(&options, "").await?.api_key))
}

/// Of a dfsctl.toml that is there, only the addresses change.
pub(crate) fn write(
    kit: &Path,
    root: &Authority,
    api_key: &str,
    members: &[String],
    web_url: &str,
) -> Result<(), CliError> {
    make_folder(&kit.join("client"), 0o700)?;
    let put = |name: &str, text: &str| match text_file::read(&kit.join(name)) {
        Ok(old) if old.trim() == text.trim() => Ok(()),
        _ => private_file::replace(&kit.join(name), text.as_bytes(), private_file::OWNER),
    };
    put("client/ca.pem", root.cert_pem())?;
    put(API_KEY, &Zeroizing::new(format!("{api_key}\n")))?;
    let cluster = root.cluster().to_string();
    if text_file::read(&kit.join(CONFIG)).is_ok_and(|old| old.contains(&cluster)) {
        return member_list::follow(&kit.join(CONFIG), members);
    }
    let members = member_list::managed_line(members);
    let web_url = toml::Value::from(web_url);
    put(
        CONFIG,
        &format!(
            "cluster_id = \"{cluster}\"\n{members}ca = \"ca.pem\"\napi_key_file = \"admin.key\"\nweb_url = {web_url}\n"
        ),
    )
}
