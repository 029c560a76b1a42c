//! The result of `dfsctl bench cluster`, as Markdown that also reads well on a terminal. It is meant to be posted, so it has
//! no address, host name, path or credential.

use dfs_client::v1;
use serde::Serialize;

use super::pace::Pace;
use super::row::{Operation, Row};
use super::rows::Measured;
use super::turn::Turn;
use crate::format;

/// The products that the header `Server` may name. Any other value could be a host name.
const KNOWN_PRODUCTS: [&str; 6] = ["MinIO", "SeaweedFS", "Garage", "Ceph", "AmazonS3", "RustFS"];

#[derive(Debug, Serialize)]
pub(super) struct Report {
    pub test: &'static str,
    pub version: &'static str,
    pub client: String,
    pub server: String,
    pub tls: bool,
    pub loopback: bool,
    pub seconds_per_row: f64,
    pub space_bytes: u64,
    /// Whether every row was measured.
    pub complete: bool,
    /// The bucket, if it could not be removed.
    pub left_bucket: Option<String>,
    pub results: Vec<RowResult>,
}

#[derive(Debug, Serialize)]
pub(super) struct RowResult {
    row: String,
    workload: String,
    streams: usize,
    requests: usize,
    seconds: f64,
    ops_per_s: f64,
    /// Only of puts and gets.
    mb_per_s: Option<f64>,
    p50_ms: f64,
    p99_ms: f64,
    pub errors: u64,
    slow_downs: u64,
    /// The row ended before its time, because its share of the space was used up.
    cut_short: bool,
}

impl RowResult {
    pub fn of(row: &Row, turn: &Turn, cut_short: bool) -> Self {
        let measured = Measured::of(row, "", std::slice::from_ref(turn));
        let moves_objects = matches!(row.operation, Operation::Put | Operation::Get);
        Self {
            row: measured.row,
            workload: workload(row),
            streams: measured.streams,
            requests: measured.objects,
            seconds: turn.elapsed.as_secs_f64(),
            ops_per_s: measured.ops_per_s,
            mb_per_s: moves_objects.then(|| measured.ops_per_s * row.size as f64 / 1e6),
            p50_ms: measured.p50_ms,
            p99_ms: measured.p99_ms,
            errors: measured.errors,
            slow_downs: measured.slow_downs,
            cut_short,
        }
    }

    fn cells(&self) -> Vec<String> {
        vec![
            format!("{}{}", self.workload, if self.cut_short { " *" } else { "" }),
            self.streams.to_string(),
            number(self.ops_per_s),
            self.mb_per_s.map(number).unwrap_or_default(),
            number(self.p50_ms),
            number(self.p99_ms),
            self.errors.to_string(),
            self.slow_downs.to_string(),
        ]
    }
}

pub(super) fn workload(row: &Row) -> String {
    let size = format::size(row.size).replace(".00", "");
    let request = match row.operation {
        Operation::Head => "head".to_owned(),
        Operation::List { keys } => format!("list of {keys}"),
        operation => format!("{} {size}", operation.name()),
    };
    match row.bystanders {
        None => request,
        Some(beside) if beside.pace == Pace::Paused => format!("{request} beside {} paused", beside.clients),
        Some(beside) => format!("{request} beside {} slow", beside.clients),
    }
}

fn number(value: f64) -> String {
    let decimals = usize::from(value < 100.0) + usize::from(value < 10.0);
    format!("{value:.decimals$}")
}

impl Report {
    pub fn text(&self) -> String {
        let header = ["workload", "streams", "requests/s", "MB/s", "p50 ms", "p99 ms", "errors", "SlowDown"];
        let mut lines = vec![header.map(str::to_owned).to_vec()];
        lines.extend(self.results.iter().map(RowResult::cells));
        let mut text = format!(
            "`dfsctl bench cluster` {}, {} s a row\n\n- Server: {}\n- Client: {}\n- Connection: {}, over {}\n\n{}",
            self.version,
            self.seconds_per_row,
            self.server,
            self.client,
            if self.tls { "TLS" } else { "plain HTTP" },
            if self.loopback { "loopback" } else { "a network address" },
            markdown_table(&lines)
        );
        if self.results.iter().any(|result| result.cut_short) {
            let space = format::size(self.space_bytes);
            text += &format!("\n\nA row with * ended early, at its share of the {space} of `--space`.");
        }
        if !self.complete {
            text += "\n\nThe run ended before all rows were measured.";
        }
        text
    }
}

/// The first line is the header. The first column has names, and the others have numbers.
fn markdown_table(lines: &[Vec<String>]) -> String {
    let width = |column: usize| lines.iter().map(|line| line[column].len()).max().unwrap_or(0);
    let draw = |line: &Vec<String>| {
        let cells = line.iter().enumerate().map(|(column, cell)| match column {
            0 => format!("{cell:<0$}", width(column)),
            _ => format!("{cell:>0$}", width(column)),
        });
        format!("| {} |", cells.collect::<Vec<_>>().join(" | "))
    };
    let rule = |column| "-".repeat(width(column) - 1) + if column == 0 { "-" } else { ":" };
    let mut drawn: Vec<String> = lines.iter().map(draw).collect();
    drawn.insert(1, draw(&(0..lines[0].len()).map(rule).collect()));
    drawn.join("\n")
}

/// The cores and the memory of this machine.
pub(super) fn describe_client() -> String {
    let field = |file: &str, name: &str| {
        let text = std::fs::read_to_string(file).ok()?;
        let (_, value) = text.lines().find(|line| line.starts_with(name))?.split_once(':')?;
        Some(value.trim().to_owned())
    };
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let model = field("/proc/cpuinfo", "model name").unwrap_or_else(|| std::env::consts::ARCH.to_owned());
    let kib = field("/proc/meminfo", "MemTotal").and_then(|text| text.split(' ').next()?.parse::<f64>().ok());
    let memory =
        kib.map(|kib| format!(", {:.0} GiB of memory", kib / f64::from(1 << 20))).unwrap_or_default();
    format!("{cores} cores ({model}){memory}")
}

/// `status` is that of the cluster, if this dfsctl may ask for it. `product` is the header `Server`.
pub(super) fn describe_server(status: Option<&v1::ClusterStatusResponse>, product: Option<&str>) -> String {
    let Some(status) = status else {
        let known = KNOWN_PRODUCTS
            .into_iter()
            .find(|known| product.is_some_and(|product| product.starts_with(known)));
        return known.unwrap_or("an S3 server").to_owned();
    };
    let gateways = || status.gateways.iter().filter(|gateway| gateway.state() == v1::GatewayState::Up);
    let versions: std::collections::BTreeSet<_> =
        gateways().map(|gateway| gateway.version.as_str()).collect();
    let build = if gateways().any(|gateway| gateway.quick_build) { " (quick build)" } else { "" };
    let name: Vec<_> = ["Distribute"].into_iter().chain(versions).collect();
    let nodes = status.nodes.iter().filter(|node| node.is_alive).count();
    format!("{}{build}; metadata servers: {}, chunk servers: {nodes}", name.join(" "), status.members.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_product_is_named() {
        let named = |product| describe_server(None, product);
        assert_eq!(named(Some("SeaweedFS 30GB 4.18")), "SeaweedFS");
        assert_eq!([named(Some("nas.example.org")), named(None)], ["an S3 server"; 2]);
    }
}
