//! The last day of the cluster. Only administrators may ask for it.

use std::time::Duration;

use dfs_proto::v1;

use crate::{Client, Result};

impl Client {
    /// Traffic, latency, errors and capacity of the last `span`, which is at most a day, with one sample for each `step` of
    /// whole minutes. A step in which nothing was reported has no sample.
    pub async fn history(&self, span: Duration, step: Duration) -> Result<v1::GetHistoryResponse> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.ask(v1::GetHistoryRequest { span_ms: millis(span), step_ms: millis(step) }).await
    }
}
