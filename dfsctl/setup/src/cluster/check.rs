//! `dfsctl cluster check`: the findings, and an exit code for cron.

use admin_json::Finding;
use dfs_client::Client;
use serde_json::json;

use super::{health, status};
use crate::{CliError, Context};

pub(super) async fn run(client: &Client, context: &Context) -> Result<(), CliError> {
    // First, so that the status has the workers that have failed just now. Only administrators get this list.
    let workers = client.workers(None, None).await.map_err(status::explained)?;
    let status = status::ask(client).await?;
    crate::quick_builds::warn_of_servers(context, &workers, &status.gateways);
    let findings = health::report(client, &status).await.findings;
    let of_kind = |warning: bool| -> Vec<Finding> {
        findings.iter().filter(|finding| finding.warning == warning).map(Finding::from).collect()
    };
    let (problems, warnings) = (of_kind(false), of_kind(true));
    let value = json!({ "ok": problems.is_empty(), "problems": problems, "warnings": warnings });
    context.output.result(&value, || match findings.is_empty() {
        true => health::summary(&findings),
        false => health::text(&findings),
    })?;
    match problems.len() {
        0 => Ok(()),
        1 => Err(CliError::failed("1 problem needs an operator")),
        count => Err(CliError::failed(format!("{count} problems need an operator"))),
    }
}
