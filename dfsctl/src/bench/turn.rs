//! One contender's turn at a row: streams that each send one request after the other, and check every response.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use dfs_types::{Entropy, OsEntropy};
use futures::future::try_join_all;
use tokio::task::JoinSet;

use super::interface::{Interface, Stream};
use super::machine::{CpuMeter, CpuSeconds};
use super::pattern::Pattern;
use super::row::{Operation, Row};
use crate::CliError;

/// What a server does just after its last response, such as writing a third copy, counts as its CPU time.
const SETTLE: Duration = Duration::from_millis(50);

/// An object that was put.
#[derive(Clone)]
pub(super) struct Stored {
    path: String,
    stamp: u64,
}

/// The requests of a turn.
pub(super) struct Load {
    pub interface: Interface,
    pub pattern: Arc<Pattern>,
    pub bucket: String,
    /// Of all keys that the row puts or lists.
    pub prefix: String,
    pub row: Row,
    /// What gets and heads ask for, round and round. It is not empty for these.
    pub working_set: Vec<Stored>,
    /// No request begins after this time, except the first of each stream.
    pub time: Duration,
    pub max_requests: usize,
}

pub(super) struct Turn {
    pub latencies: Vec<Duration>,
    /// Until the last response has ended.
    pub elapsed: Duration,
    pub cpu: CpuSeconds,
    pub stored: Vec<Stored>,
}

impl Load {
    /// `pids` are the server's processes. Connections are made before the clock starts.
    pub async fn run(self, pids: &[u32]) -> Result<Turn, CliError> {
        let streams = self.row.streams.min(self.max_requests);
        let connections = try_join_all((0..streams).map(|_| self.interface.connect(streams))).await?;
        let (load, next) = (Arc::new(self), Arc::new(AtomicUsize::new(streams)));
        let (meter, start) = (CpuMeter::start(pids), Instant::now());
        let mut tasks = JoinSet::new();
        for (mut number, mut connection) in connections.into_iter().enumerate() {
            let (load, next) = (Arc::clone(&load), Arc::clone(&next));
            tasks.spawn(async move {
                let (mut latencies, mut stored) = (Vec::new(), Vec::new());
                while number < load.max_requests && (latencies.is_empty() || start.elapsed() < load.time) {
                    let sent = Instant::now();
                    stored.extend(load.request(&mut connection, number).await?);
                    latencies.push(sent.elapsed());
                    number = next.fetch_add(1, Ordering::Relaxed);
                }
                Ok::<_, CliError>((latencies, stored))
            });
        }
        let (mut latencies, mut stored) = (Vec::new(), Vec::new());
        while let Some(done) = tasks.join_next().await {
            let stream = done.map_err(|error| CliError::failed(format!("a stream ended: {error}")))??;
            latencies.extend(stream.0);
            stored.extend(stream.1);
        }
        let elapsed = start.elapsed();
        tokio::time::sleep(SETTLE).await;
        let cpu = meter.stop();
        Ok(Turn { latencies, elapsed, cpu, stored })
    }

    /// Returns the object, if it put one.
    async fn request(&self, connection: &mut Stream, number: usize) -> Result<Option<Stored>, CliError> {
        let Self { pattern, bucket, prefix, working_set, .. } = self;
        let size = self.row.size;
        let wrong = |what: String| Err(CliError::failed(what));
        match self.row.operation {
            Operation::Put => {
                let path = format!("/{bucket}/{prefix}{:016x}", u64::from_be_bytes(OsEntropy.array()));
                let stamp = pattern.reserve(size);
                connection.put(&path, pattern, stamp, size).await?;
                return Ok(Some(Stored { path, stamp }));
            }
            Operation::Get | Operation::ColdGet => {
                let Stored { path, stamp } = &working_set[number % working_set.len()];
                let (mut offset, mut intact) = (0, true);
                let mut compare = |piece: &[u8]| {
                    intact &= pattern.matches(*stamp, offset, piece);
                    offset += piece.len() as u64;
                };
                if connection.get_into(path, &mut compare).await? != size || !intact {
                    return wrong(format!("{path} has other content than what was put"));
                }
            }
            Operation::Head => {
                let Stored { path, .. } = &working_set[number % working_set.len()];
                if connection.s3()?.head(path).await? != Some(size) {
                    return wrong(format!("{path} has another length than what was put"));
                }
            }
            Operation::List { keys } => {
                let found = connection.s3()?.count_keys(bucket, prefix, keys).await?;
                if found != keys {
                    return wrong(format!("/{bucket}/{prefix} lists {found} keys, but {keys} were put"));
                }
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Mutex;

    use axum::extract::State;
    use axum::routing::put;
    use bytes::Bytes;
    use http::Uri;

    use super::super::s3_client::Server;
    use super::*;

    type Objects = Arc<Mutex<BTreeMap<String, Vec<u8>>>>;

    /// A server that only puts and gets.
    async fn serve(objects: Objects) -> Arc<Server> {
        let store = |State(objects): State<Objects>, uri: Uri, body: Bytes| async move {
            objects.lock().unwrap().insert(uri.path().to_owned(), body.to_vec());
        };
        let read = |State(objects): State<Objects>, uri: Uri| async move {
            objects.lock().unwrap()[uri.path()].clone()
        };
        let router = axum::Router::new().route("/{*path}", put(store).get(read)).with_state(objects);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let lines = format!(
            "export AWS_ENDPOINT_URL=http://{}\nexport AWS_REGION=r\n\
             export AWS_ACCESS_KEY_ID=a\nexport AWS_SECRET_ACCESS_KEY=s\n",
            listener.local_addr().unwrap()
        );
        tokio::spawn(async move { axum::serve(listener, router).await });
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, lines).unwrap();
        Arc::new(Server::load(file.path()).unwrap())
    }

    #[tokio::test]
    async fn a_turn_ends_at_its_bounds_and_notices_a_wrong_byte() {
        let (objects, pattern) = (Objects::default(), Arc::new(Pattern::new()));
        let server = serve(Arc::clone(&objects)).await;
        let load = |row: &str, working_set: &[Stored], time, max_requests| Load {
            interface: Interface::S3(Arc::clone(&server)),
            pattern: Arc::clone(&pattern),
            bucket: "bench".to_owned(),
            prefix: "rows/".to_owned(),
            row: row.parse().unwrap(),
            working_set: working_set.to_vec(),
            time,
            max_requests,
        };
        let stored = load("put-4k-2", &[], Duration::MAX, 5).run(&[]).await.unwrap().stored;
        assert_eq!((stored.len(), objects.lock().unwrap().len()), (5, 5));
        let gets = load("get-4k-3", &stored, Duration::ZERO, usize::MAX).run(&[]).await.unwrap();
        assert_eq!(gets.latencies.len(), 3);

        objects.lock().unwrap().get_mut(&stored[4].path).unwrap()[100] ^= 1;
        let error = load("get-4k-3", &stored, Duration::MAX, 5).run(&[]).await.err().unwrap();
        assert!(error.message.contains("other content"), "{}", error.message);
    }
}
