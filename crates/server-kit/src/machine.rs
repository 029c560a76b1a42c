//! On which machine a server runs. Servers on one machine fail together.

/// The manifests set it to `spec.nodeName`, because a pod's host name is its own. OpenTelemetry's charts use this name too.
const NODE_VARIABLE: &str = "K8S_NODE_NAME";

/// The Kubernetes node, or else the host name.
pub fn name() -> Option<String> {
    std::env::var(NODE_VARIABLE).ok().and_then(|node| usable(&node)).or_else(host_name)
}

/// None if the machine has no name of its own.
pub fn host_name() -> Option<String> {
    usable(&std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default())
}

/// None for the names of unconfigured machines, which would make one of several machines, and for what is too long for DNS.
fn usable(host: &str) -> Option<String> {
    let host = host.trim().to_ascii_lowercase();
    let is_unset = matches!(host.split('.').next(), None | Some("" | "localhost" | "(none)"));
    (!is_unset && host.len() <= 253).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_names_a_machine_unless_every_machine_may_have_it() {
        assert_eq!(usable("Store-1.example\n").as_deref(), Some("store-1.example"));
        assert_eq!(usable("localhost2").as_deref(), Some("localhost2"));
        for unset in ["", "\n", "localhost\n", "LOCALHOST.localdomain", "(none)\n"] {
            assert_eq!(usable(unset), None, "{unset:?}");
        }
    }
}
