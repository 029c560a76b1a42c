//! `dfsctl dev console`: a URL that logs a browser in as the administrator. Its code names a file in the gateway's folder
//! (`gateway/src/console/codes.rs`), so the URL is worthless once it was used, and the browser never has the key in admin.key.

use dfs_client::{ApiKeyOptions, Client, Config};
use dfs_types::ids::hex;
use dfs_types::{Entropy as _, OsEntropy};

use super::conflict;
use super::layout::{Layout, write_private};
use super::plan::{Plan, Role};
use super::process::find;
use crate::{CliError, Output};

const LABEL: &str = "dfsctl dev console";
const CONSOLE_KEY_MS: u64 = 7 * 24 * 3600 * 1000;
/// Older ones are revoked, because a user can have only so many keys.
const MAX_CONSOLE_KEYS: usize = 20;

pub(super) async fn run(layout: Layout, output: Output) -> Result<(), CliError> {
    let layout = layout.existing()?;
    let plan = Plan::existing(&layout)?;
    let mut running = plan.of(Role::Gateway).filter(|gateway| find(&layout, gateway).is_some());
    let (gateway, port) =
        running.find_map(|gateway| Some((gateway, gateway.console_port?))).ok_or_else(|| {
            conflict("no gateway with a console runs")
                .with_hint("`dfsctl dev down`, then `dfsctl dev up --gateways 1`")
        })?;

    let client = Client::connect(Config::from_file(layout.config())?).await?;
    let mut keys = client.api_keys("").await?;
    keys.retain(|key| key.label == LABEL);
    keys.sort_by_key(|key| key.created_unix_ms);
    for key in keys.iter().rev().skip(MAX_CONSOLE_KEYS - 1) {
        client.revoke_api_key(&key.credential_id).await?;
    }
    let options =
        ApiKeyOptions { label: LABEL.to_owned(), lifetime_ms: CONSOLE_KEY_MS, ..Default::default() };
    let key = client.create_api_key(&options, "").await?;

    let (code, folder) = (hex(&OsEntropy.array::<16>()), layout.server(&gateway.id).login_codes());
    std::fs::create_dir_all(&folder)
        .map_err(|error| CliError::io(format!("making {}", folder.display()), error))?;
    write_private(&folder.join(blake3::hash(code.as_bytes()).to_hex().as_str()), key.api_key.as_bytes())?;
    let url = format!("http://localhost:{port}/#code={code}");
    output.result(&serde_json::json!({ "url": url }), || url.clone())
}
