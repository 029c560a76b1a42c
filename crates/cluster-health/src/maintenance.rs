//! Machines in maintenance are shown, because their chunks have fewer copies for as long as it lasts.

use dfs_proto::v1;

use crate::machines::machines;
use crate::{Finding, text};

pub fn findings(status: &v1::ClusterStatusResponse, now_ms: u64) -> Vec<Finding> {
    let mut found = Vec::new();
    // Every status comes here, and grouping thousands of nodes takes long.
    if status.nodes.iter().all(|node| node.maintenance_until_unix_ms <= now_ms) {
        return found;
    }
    for machine in machines(status) {
        let ends = machine.nodes(status).into_iter().map(|node| node.maintenance_until_unix_ms);
        if let Some(end) = ends.max().filter(|end| *end > now_ms) {
            let name = &machine.name;
            found.push(Finding::warning(
                "maintenance",
                format!("{name} is in maintenance until {}, so repair waits for it", text::time(end)),
                format!(
                    "when it is back, or if it will not come back: `dfsctl machine maintenance {name} --end`"
                ),
            ));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machines::tests::joined;

    #[test]
    fn a_maintenance_is_shown_until_it_ends() {
        let mut status = joined(&["a", "b"]);
        status.nodes[1].maintenance_until_unix_ms = 5000;
        let found = findings(&status, 4999);
        assert!(found.len() == 1 && found[0].remedy.contains("maintenance b --end"), "{found:?}");
        assert!(findings(&status, 5000).is_empty());
    }
}
