//! What a further machine means for erasure codes. With several failure domains a stripe must survive one of them, so a code that
//! one machine could place may not fit two.

use std::collections::BTreeMap;

use cluster_health::text;
use dfs_client::{ErasureCode, v1};

use crate::format;

/// A warning for each code, of the default or of a bucket, that the cluster cannot place once this machine has joined.
pub(super) fn warnings(
    offer: &v1::JoinOffer,
    status: &v1::ClusterStatusResponse,
    buckets: &[v1::Bucket],
) -> Vec<String> {
    let mut domains = BTreeMap::from([(offer.domain.as_str(), offer.disks as usize)]);
    for node in status.nodes.iter().filter(|node| node.state() != v1::NodeState::Draining) {
        *domains.entry(node.domain.as_str()).or_default() += 1;
    }
    let disks: Vec<usize> = domains.into_values().collect();
    if offer.disks == 0 || disks.len() < 2 {
        return Vec::new();
    }
    let default = status.default_redundancy.and_then(|policy| policy.erasure());
    let code_of = |bucket: &v1::Bucket| bucket.policy.and_then(|policy| policy.erasure());
    let warning = |code: ErasureCode| {
        let coded = buckets.iter().filter(|bucket| code_of(bucket) == Some(code));
        let names: Vec<&str> = coded.map(|bucket| bucket.name.as_str()).collect();
        let is_default = default == Some(code);
        (is_default || !names.is_empty()).then(|| warning_text(code, is_default, &names, &disks))
    };
    ErasureCode::all().filter(|code| !code.fits(&disks)).filter_map(warning).collect()
}

fn warning_text(code: ErasureCode, is_default: bool, buckets: &[&str], disks: &[usize]) -> String {
    let (shards, parity) = (code.shards(), code.parity_shards());
    let (instead, default_flag, bucket_flag) = match ErasureCode::suggested(disks) {
        Some(other) => (format!("{other} fits"), format!("--erasure {other}"), format!("--erasure {other}")),
        None => ("use copies".to_owned(), "--auto".to_owned(), "--copies 3".to_owned()),
    };
    let mut steps = Vec::new();
    if is_default {
        steps.push(format!("`dfsctl cluster default-redundancy {default_flag}` for new buckets"));
    }
    if !buckets.is_empty() {
        steps.push(format!("`dfsctl bucket set BUCKET {bucket_flag}` for {}", text::names(buckets)));
    }
    format::printable(&format!(
        "after this join the cluster cannot place the erasure code {code}. Its {shards} shards then need {} machines (failure \
         domains), with at most {parity} on each. Until there are enough, puts store {} copies, which are coded later. If no \
         more machines follow, {instead}: run {} after the join",
        shards.div_ceil(parity),
        parity + 1,
        steps.join(" and ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter of `nodes` is a disk in the domain of that name. The default and the bucket "photos" have the code.
    fn warned(code: &str, nodes: &str, domain: &str, disks: u32) -> String {
        let node = |name: char| v1::NodeInfo { domain: name.into(), ..Default::default() };
        let policy = code.parse().ok().map(v1::Policy::coded);
        let status = v1::ClusterStatusResponse {
            nodes: nodes.chars().map(node).collect(),
            default_redundancy: policy,
            ..Default::default()
        };
        let offer = v1::JoinOffer { domain: domain.into(), disks, ..Default::default() };
        warnings(&offer, &status, &[v1::Bucket { name: "photos".into(), policy, ..Default::default() }])
            .concat()
    }

    #[test]
    fn a_machine_that_stops_coding_is_announced_with_a_code_that_fits() {
        let text = warned("8+3", "aaaaaaaaaaaa", "b", 4);
        for words in [
            "need 4 machines",
            "store 4 copies",
            "default-redundancy --erasure 2+2` for new buckets",
            "bucket set BUCKET --erasure 2+2` for photos",
        ] {
            assert!(text.contains(words), "{text}");
        }
        assert!(warned("8+3", "aaaaaaaaaaaabbb", "c", 3).contains("4+2 fits"));
        let text = warned("4+2", "aaaaaaa", "b", 1);
        assert!(text.contains("need 3 machines") && text.contains("BUCKET --copies 3"), "{text}");
    }

    #[test]
    fn a_join_that_stops_no_code_gets_no_warning() {
        for (code, nodes, domain, disks) in [
            ("4+2", "aaaaaaa", "a", 1),
            ("4+2", "aaaaaaa", "b", 0),
            ("4+2", "aaaaaaabb", "c", 2),
            ("copies", "aaaaaaa", "b", 1),
        ] {
            assert_eq!(warned(code, nodes, domain, disks), "", "{code} on {nodes}, {disks} in {domain}");
        }
    }
}
