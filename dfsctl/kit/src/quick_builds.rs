//! Warnings of quick builds, which are several times slower than release builds.

use std::collections::BTreeSet;

use dfs_client::v1;

use crate::Context;

const REMEDY: &str = "`make build` and the packages have release builds";
/// A large cluster gets a count instead of the other names.
const MAX_NAMES: usize = 8;

/// Warns of the servers that say that they are quick builds.
pub fn warn_of_servers(context: &Context, workers: &v1::ListWorkersResponse, gateways: &[v1::GatewayInfo]) {
    if let Some(warning) = servers_warning(workers, gateways) {
        context.output.warning(warning);
    }
}

/// Warns before a measurement. Only operators can ask the servers, and others measure without that warning.
pub async fn warn_before_benchmark(context: &Context, uses_cluster: bool) {
    if dfs_types::build::IS_QUICK {
        context
            .output
            .warning(format!("this dfsctl is a quick build, so the figures will be too low: {REMEDY}"));
    }
    if uses_cluster
        && let Ok(client) = context.client().await
        && let Ok((workers, status)) = tokio::try_join!(client.workers(None, None), client.status())
    {
        warn_of_servers(context, &workers, &status.gateways);
    }
}

fn servers_warning(workers: &v1::ListWorkersResponse, gateways: &[v1::GatewayInfo]) -> Option<String> {
    let servers = workers.servers.iter().filter(|server| server.quick_build).map(|server| &server.server);
    let running = gateways.iter().filter(|gateway| gateway.state() == v1::GatewayState::Up);
    let gateways = running.filter(|gateway| gateway.quick_build).map(|gateway| &gateway.name);
    let all: BTreeSet<&str> = servers.chain(gateways).map(String::as_str).collect();
    let names = all.iter().take(MAX_NAMES).copied().collect::<Vec<_>>().join(", ");
    let more = match all.len().saturating_sub(MAX_NAMES) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    (!all.is_empty()).then(|| {
        format!("a quick build, which is slow and meant for trying things, runs on {names}{more}: {REMEDY}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_running_quick_builds_are_named() {
        let server = |name: &str, quick_build| v1::ServerWorkers {
            server: name.into(),
            quick_build,
            ..Default::default()
        };
        let gateway = |name: &str, state: v1::GatewayState| v1::GatewayInfo {
            name: name.into(),
            state: state.into(),
            quick_build: true,
            ..Default::default()
        };
        let list = |servers| v1::ListWorkersResponse { servers, ..Default::default() };
        let stopped = gateway("g2", v1::GatewayState::Stopped);
        assert_eq!(servers_warning(&list(vec![server("m1", false)]), std::slice::from_ref(&stopped)), None);

        let servers = list(vec![server("m1", false), server("n1", true)]);
        let warning = servers_warning(&servers, &[gateway("g1", v1::GatewayState::Up), stopped]).unwrap();
        assert!(warning.contains("runs on g1, n1: "), "{warning}");

        let many = list((10..30).map(|number| server(&format!("n{number}"), true)).collect());
        assert!(servers_warning(&many, &[]).unwrap().contains("n17 and 12 more: "));
    }
}
