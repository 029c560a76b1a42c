//! After a recovery the cluster removes no node that stores more than is listed, until inventories have shown that no file needs
//! that. This can take much longer than a call is retried, so commands of several steps wait for it.

use dfs_client::v1;

/// What the removal of `nodes` waits for. With unreadable chunks it waits for nothing: the cluster refuses it, and says why.
pub fn awaited(status: &v1::ClusterStatusResponse, nodes: &[String]) -> Option<String> {
    let unsure =
        status.nodes.iter().filter(|node| node.may_have_last_copies && nodes.contains(&node.node_id));
    let names = unsure.map(|node| node.node_id.as_str()).collect::<Vec<_>>().join(", ");
    (!names.is_empty() && status.unreadable_chunks == Some(0))
        .then(|| format!("the inventories to show that no file needs the unlisted copies on {names}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_ends_by_itself_is_awaited() {
        let waits = |leaving: &str, unreadable_chunks| {
            let node = |name: &str| v1::NodeInfo {
                node_id: name.into(),
                may_have_last_copies: name == "n1",
                ..Default::default()
            };
            let status = v1::ClusterStatusResponse {
                nodes: vec![node("n1"), node("n2")],
                unreadable_chunks,
                ..Default::default()
            };
            awaited(&status, &[leaving.to_owned()]).is_some()
        };
        assert!(waits("n1", Some(0)));
        assert!(!waits("n2", Some(0)) && !waits("n1", Some(3)) && !waits("n1", None));
    }
}
