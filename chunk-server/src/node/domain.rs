//! The default failure domain: the machine, so that its disks do not get all replicas of a chunk.

use dfs_types::NodeId;

/// This machine's host name, or the node's name if the machine has no name of its own.
pub fn default_domain(node: &NodeId) -> String {
    host_name().unwrap_or_else(|| node.to_string())
}

/// None if the machine has no name of its own.
pub fn host_name() -> Option<String> {
    domain_of_host(&std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default())
}

/// None for the names of unconfigured machines, which would make one domain of several machines.
fn domain_of_host(host: &str) -> Option<String> {
    let host = host.trim().to_ascii_lowercase();
    let is_unset = matches!(host.split('.').next(), None | Some("" | "localhost" | "(none)"));
    (!is_unset).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_is_a_domain_unless_every_machine_may_have_it() {
        assert_eq!(domain_of_host("Store-1.example\n").as_deref(), Some("store-1.example"));
        assert_eq!(domain_of_host("localhost2").as_deref(), Some("localhost2"));
        for unset in ["", "\n", "localhost\n", "LOCALHOST.localdomain", "(none)\n"] {
            assert_eq!(domain_of_host(unset), None, "{unset:?}");
        }
    }
}
