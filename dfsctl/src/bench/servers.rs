//! Reads from the metrics of the metadata servers what they did during a benchmark.

use dfs_client::Client;
use futures::future::try_join_all;

use crate::CliError;
use crate::rest_connection::RestConnection;

/// The metadata servers that the client knows.
pub(super) struct Servers<'a> {
    client: &'a Client,
}

/// The counters of one server, since it started.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Counters {
    pub name: String,
    pub leads: bool,
    pub resident_bytes: f64,
    pub cpu_s: f64,
    pub block_hits: f64,
    pub block_misses: f64,
    pub rows_written: f64,
    pub bytes_written: f64,
    pub file_bytes_written: f64,
}

impl<'a> Servers<'a> {
    pub fn of(client: &'a Client) -> Self {
        Self { client }
    }

    /// Always in the same order.
    pub async fn counters(&self) -> Result<Vec<Counters>, CliError> {
        let servers = self.client.config().metadata.iter().map(|address| async move {
            let mut connection = RestConnection::open(self.client, address).await?;
            let text = connection.get("/metrics").await?;
            Ok(Counters::parse(&String::from_utf8_lossy(&text)))
        });
        try_join_all(servers).await
    }
}

impl Counters {
    /// Reads the text format of Prometheus. A missing metric counts as 0.
    fn parse(text: &str) -> Self {
        let mut found = Self::default();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let Some((series, value)) = line.rsplit_once(' ') else { continue };
            let Ok(value) = value.parse::<f64>() else { continue };
            let (metric, labels) = series.split_once('{').unwrap_or((series, ""));
            match metric {
                "fs_raft_is_leader" => found.leads = value == 1.0,
                "process_resident_memory_bytes" => {
                    found.resident_bytes = value;
                    found.name = labels.split('"').nth(1).unwrap_or_default().to_owned();
                }
                "process_cpu_seconds_total" => found.cpu_s = value,
                "fs_cache_hits_total" if labels.contains("blocks") => found.block_hits = value,
                "fs_cache_misses_total" if labels.contains("blocks") => found.block_misses = value,
                "fs_state_rows_written_total" => found.rows_written = value,
                "fs_state_bytes_written_total" => found.bytes_written = value,
                "fs_storage_written_bytes_total" => found.file_bytes_written += value,
                _ => {}
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_come_from_the_text_of_metrics() {
        let text = "# TYPE fs_cache_hits_total counter\n\
                    fs_cache_hits_total{node=\"m2\",cache=\"blocks\"} 10\n\
                    fs_cache_hits_total{node=\"m2\",cache=\"node_keys\"} 99\n\
                    fs_cache_misses_total{node=\"m2\",cache=\"blocks\"} 3\n\
                    fs_raft_is_leader{node=\"m2\"} 1\n\
                    fs_state_rows_written_total{node=\"m2\"} 70\n\
                    fs_state_bytes_written_total{node=\"m2\"} 7000\n\
                    fs_storage_written_bytes_total{node=\"m2\",work=\"flush\"} 500\n\
                    fs_storage_written_bytes_total{node=\"m2\",work=\"compaction\"} 800\n\
                    process_cpu_seconds_total{node=\"m2\"} 1.5\n\
                    process_resident_memory_bytes{node=\"m2\"} 1000000\n";
        let expected = Counters {
            name: "m2".to_owned(),
            leads: true,
            resident_bytes: 1e6,
            cpu_s: 1.5,
            block_hits: 10.0,
            block_misses: 3.0,
            rows_written: 70.0,
            bytes_written: 7000.0,
            file_bytes_written: 1300.0,
        };
        assert_eq!(Counters::parse(text), expected);
    }
}
