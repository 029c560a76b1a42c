//! Trace spans for applying commands, on every member. The leader writes the place of a request in its trace into the
//! command, and the state machine ignores it.

use dfs_proto::v1;
use tracing::Span;

/// One span for each traced command of the entry. A span ends when it is dropped. Empty if this process sends no
/// traces.
pub fn of_entry(index: u64, entry: &v1::Entry) -> Vec<Span> {
    if !traces::on() {
        return Vec::new();
    }
    let parents = entry.commands.iter().filter_map(|c| traces::Parent::from_bytes(&c.trace_parent));
    parents
        .map(|parent| {
            let span = tracing::info_span!(parent: None, "apply", index);
            traces::set_parent(&span, &parent);
            span
        })
        .collect()
}
