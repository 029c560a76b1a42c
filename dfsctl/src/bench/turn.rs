//! One contender's turn at a row: streams that each send one request after the other, and check every response.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use dfs_types::{Entropy, OsEntropy};
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};

use super::interface::{Interface, Stream};
use super::machine::{CpuMeter, CpuSeconds};
use super::mix::MixFolder;
use super::pattern::Pattern;
use super::row::{Operation, Row};
use super::tally::{Attempts, Failures, Tally, Verdict, wrong_response};
use crate::CliError;

/// What a server does just after its last response, such as writing a third copy, counts as its CPU time.
const SETTLE: Duration = Duration::from_millis(50);
/// Bystanders begin so long before the clock, so that they hold their buffers in the server by then.
const BYSTANDER_LEAD: Duration = Duration::from_secs(1);
/// Servers limit the connections that have not shown credentials yet. More than so many show theirs as they are made.
const CONCURRENT_CONNECTS: usize = 32;

/// An object that was put.
#[derive(Clone)]
pub(super) struct Stored {
    pub path: String,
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
    /// Of streams and bystanders together. A cycle of a mix counts as one.
    pub max_requests: usize,
}

pub(super) struct Turn {
    /// Of the requests that succeeded. There is at least one.
    pub latencies: Vec<Duration>,
    /// Until the last response has ended.
    pub elapsed: Duration,
    pub cpu: CpuSeconds,
    pub stored: Vec<Stored>,
    pub failures: Failures,
    /// How many of `max_requests` were used.
    pub begun: usize,
}

#[derive(Default)]
struct ClientResult {
    tally: Tally,
    stored: Vec<Stored>,
}

type ClientTasks = JoinSet<Result<ClientResult, CliError>>;

pub(super) fn random_name() -> String {
    format!("{:016x}", u64::from_be_bytes(OsEntropy.array()))
}

impl Load {
    /// `pids` are the server's processes. Connections are made before the clock starts.
    pub async fn run(self, pids: &[u32]) -> Result<Turn, CliError> {
        let streams = self.row.streams.min(self.max_requests);
        let mut connections = self.connect(streams + self.row.clients() - self.row.streams).await?;
        let (load, next) = (Arc::new(self), Arc::new(AtomicUsize::new(connections.len())));
        let (end, ended) = watch::channel(());
        let (mut tasks, mut bystanders) = (ClientTasks::new(), ClientTasks::new());
        if let Some(beside) = load.row.bystanders {
            for (mut connection, number) in connections.split_off(streams).into_iter().zip(streams..) {
                connection.s3()?.pace = beside.pace;
                let (load, next, mut ended) = (Arc::clone(&load), Arc::clone(&next), ended.clone());
                bystanders.spawn(async move {
                    let mut result = ClientResult::default();
                    tokio::select! {
                        done = load.send_all(connection, number, &next, None, &mut result) => done?,
                        _ = ended.changed() => {}
                    }
                    Ok(result)
                });
            }
            tokio::time::sleep(BYSTANDER_LEAD).await;
        }
        let (meter, start) = (CpuMeter::start(pids), Instant::now());
        for (number, connection) in connections.into_iter().enumerate() {
            let (load, next) = (Arc::clone(&load), Arc::clone(&next));
            tasks.spawn(async move {
                let mut result = ClientResult::default();
                load.send_all(connection, number, &next, start.checked_add(load.time), &mut result).await?;
                Ok(result)
            });
        }
        let ClientResult { tally: Tally { latencies, mut failures, .. }, stored } = sum(tasks).await?;
        let elapsed = start.elapsed();
        tokio::time::sleep(SETTLE).await;
        let cpu = meter.stop();
        drop(end);
        failures.add(sum(bystanders).await?.tally.failures);
        if let Some(error) = failures.first_error.take_if(|_| latencies.is_empty()) {
            return Err(error);
        }
        let begun = next.load(Ordering::Relaxed).min(load.max_requests);
        Ok(Turn { latencies, elapsed, cpu, stored, failures, begun })
    }

    async fn connect(&self, clients: usize) -> Result<Vec<Stream>, CliError> {
        let connect = |_| async move {
            let mut stream = self.interface.connect(clients).await?;
            if let (Stream::S3(connection), true) = (&mut stream, clients > CONCURRENT_CONNECTS) {
                connection.show_credentials(&self.bucket).await?;
            }
            Ok(stream)
        };
        futures::stream::iter(0..clients)
            .map(connect)
            .buffer_unordered(CONCURRENT_CONNECTS)
            .try_collect()
            .await
    }

    /// One client's requests. It begins with `number`, and draws further ones from `next`.
    async fn send_all(
        &self,
        mut stream: Stream,
        mut number: usize,
        next: &AtomicUsize,
        deadline: Option<Instant>,
        result: &mut ClientResult,
    ) -> Result<(), CliError> {
        let mut folder = MixFolder::new(self);
        while number < self.max_requests {
            match self.row.operation {
                Operation::Mix => folder.cycle(self, &mut stream, &mut result.tally).await?,
                _ => self.request(&mut stream, number, result).await?,
            }
            if result.tally.has_given_up() || deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                break;
            }
            number = next.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn request(
        &self,
        stream: &mut Stream,
        number: usize,
        result: &mut ClientResult,
    ) -> Result<(), CliError> {
        let mut attempts = Attempts::begin();
        let new = (self.row.operation == Operation::Put).then(|| self.new_object(&self.prefix));
        let old = || &self.working_set[number % self.working_set.len()];
        loop {
            let attempt = match (&new, self.row.operation) {
                (Some(new), _) => self.put(stream, new).await,
                (None, Operation::Head) => self.head(stream, old()).await,
                (None, Operation::List { keys }) => self.list(stream, &self.prefix, keys).await,
                (None, _) => self.get(stream, old()).await,
            };
            match result.tally.count(&mut attempts, attempt).await? {
                Verdict::Done => break,
                Verdict::Retry => {}
                Verdict::Failed => return Ok(()),
            }
        }
        result.stored.extend(new);
        Ok(())
    }

    pub fn new_object(&self, prefix: &str) -> Stored {
        let path = format!("/{}/{prefix}{}", self.bucket, random_name());
        Stored { path, stamp: self.pattern.reserve(self.row.size) }
    }

    pub async fn put(&self, stream: &mut Stream, object: &Stored) -> Result<(), CliError> {
        stream.put(&object.path, &self.pattern, object.stamp, self.row.size).await
    }

    pub async fn get(&self, stream: &mut Stream, Stored { path, stamp }: &Stored) -> Result<(), CliError> {
        let (mut offset, mut intact) = (0, true);
        let mut compare = |piece: &[u8]| {
            intact &= self.pattern.matches(*stamp, offset, piece);
            offset += piece.len() as u64;
        };
        if stream.get_into(path, &mut compare).await? != self.row.size || !intact {
            return Err(wrong_response(format!("{path} has other content than what was put")));
        }
        Ok(())
    }

    pub async fn head(&self, stream: &mut Stream, Stored { path, .. }: &Stored) -> Result<(), CliError> {
        if stream.s3()?.head(path).await? != Some(self.row.size) {
            return Err(wrong_response(format!("{path} has another length than what was put")));
        }
        Ok(())
    }

    pub async fn list(&self, stream: &mut Stream, prefix: &str, keys: usize) -> Result<(), CliError> {
        match stream.s3()?.count_keys(&self.bucket, prefix, keys).await? {
            found if found == keys => Ok(()),
            found => {
                Err(wrong_response(format!("/{}/{prefix} lists {found} keys instead of {keys}", self.bucket)))
            }
        }
    }
}

async fn sum(mut tasks: ClientTasks) -> Result<ClientResult, CliError> {
    let mut all = ClientResult::default();
    while let Some(done) = tasks.join_next().await {
        let one = done.map_err(|error: JoinError| CliError::failed(format!("a stream ended: {error}")))??;
        all.tally.latencies.extend(one.tally.latencies);
        all.tally.failures.add(one.tally.failures);
        all.stored.extend(one.stored);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Mutex;

    use axum::extract::State;
    use axum::routing::put;
    use bytes::Bytes;
    use http::Uri;

    use super::super::s3_server::Server;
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
