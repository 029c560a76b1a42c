//! The access log: one JSON object a line for each request, written when its response is sent or given up.
//!
//! Queries are left out and the secrets of share links are masked, because whoever reads them could repeat the request.

mod writer;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use axum::response::Response;
use chrono::{DateTime, SecondsFormat};
use dfs_types::{Clock as _, DfsError, ErrorCode, SystemClock};
use futures::FutureExt as _;
use http::header::{CONTENT_LENGTH, HOST, USER_AGENT};
use serde::Serialize;
use server_kit::{LogFile, Shutdown, request_id};
use tokio::time::Instant;
use transport::RequestUser;
use transport::body::{NextFrame, Observed};

use self::writer::LogWriter;
use crate::telemetry::Operation;

/// The client went away before there was a response. nginx has this number for it too.
const CLIENT_CLOSED: u16 = 499;
/// Longer paths and headers are cut, so that anonymous callers cannot fill the disk faster. A key of 1,024 bytes fits.
const MAX_FIELD_BYTES: usize = 3200;
/// The path that stands for standard output.
const STDOUT: &str = "-";

pub struct AccessLog {
    writer: LogWriter,
}

fn unusable(path: &Path, error: &io::Error) -> DfsError {
    DfsError::new(ErrorCode::Io, format!("access_log: {}: {error}", path.display()))
}

impl AccessLog {
    /// Opens the file, and again at each SIGHUP.
    pub fn open(path: &Path, shutdown: &Shutdown) -> Result<Arc<Self>, DfsError> {
        let file = (path != Path::new(STDOUT)).then(|| LogFile::open(path)).transpose();
        let writer = file.and_then(LogWriter::start).map_err(|error| unusable(path, &error))?;
        let log = Arc::new(Self { writer });
        let reopened = Arc::clone(&log);
        server_kit::shutdown::on_hangup(shutdown, move || reopened.writer.reopen())
            .map_err(|error| unusable(path, &error))?;
        Ok(log)
    }

    pub fn check(path: &Path) -> Result<(), DfsError> {
        if path == Path::new(STDOUT) {
            Ok(())
        } else {
            LogFile::check(path).map_err(|error| unusable(path, &error))
        }
    }

    /// Waits until all records so far are written.
    pub async fn flush(&self) {
        self.writer.flush().await;
    }

    fn write(&self, record: &AccessRecord) {
        let mut line = serde_json::to_vec(record).expect("invariant: strings and numbers always encode");
        line.push(b'\n');
        self.writer.append(line);
    }
}

#[derive(Serialize)]
struct AccessRecord {
    time: String,
    request_id: Option<String>,
    client: Option<IpAddr>,
    user_id: Option<String>,
    method: String,
    host: Option<String>,
    path: String,
    operation: Option<&'static str>,
    status: u16,
    request_bytes: Option<u64>,
    response_bytes: u64,
    duration_ms: f64,
    user_agent: Option<String>,
}

/// The record of a request under way. It is written when this is dropped.
pub struct AccessEntry {
    log: Arc<AccessLog>,
    user: RequestUser,
    begun: Instant,
    record: AccessRecord,
}

impl AccessEntry {
    pub fn begin(log: &Arc<AccessLog>, request: &Request, user: &RequestUser) -> Self {
        let header = |name| request.headers().get(name).map(|value| cut(value.as_bytes()));
        let time =
            DateTime::from_timestamp_millis(SystemClock::new().unix_millis() as i64).unwrap_or_default();
        let record = AccessRecord {
            time: time.to_rfc3339_opts(SecondsFormat::Millis, true),
            request_id: request_id::current().map(|id| id.to_string()),
            client: request.extensions().get::<ConnectInfo<SocketAddr>>().map(|info| info.0.ip()),
            user_id: None,
            method: cut(request.method().as_str().as_bytes()),
            host: header(HOST),
            path: cut(masked(request.uri().path()).as_bytes()),
            operation: None,
            status: CLIENT_CLOSED,
            request_bytes: header(CONTENT_LENGTH).and_then(|length| length.parse().ok()),
            response_bytes: 0,
            duration_ms: 0.0,
            user_agent: header(USER_AGENT),
        };
        Self { log: Arc::clone(log), user: user.clone(), begun: Instant::now(), record }
    }

    /// Stays with the body, and counts its bytes.
    pub fn follow(mut self, response: Response) -> Response {
        self.record.status = response.status().as_u16();
        self.record.operation = response.extensions().get::<Operation>().map(|operation| operation.0);
        let count = move |frame: NextFrame<axum::Error>, _: &mut Context<'_>| {
            if let Poll::Ready(Some(Ok(frame))) = &frame {
                self.sent(frame.data_ref().map_or(0, |data| data.len()));
            }
            frame
        };
        response.map(|body| Body::new(Observed::new(body, count)))
    }

    fn sent(&mut self, bytes: usize) {
        self.record.response_bytes += bytes as u64;
    }
}

impl Drop for AccessEntry {
    fn drop(&mut self) {
        self.record.user_id = self.user.known().now_or_never().map(|user| user.to_string());
        self.record.duration_ms = self.begun.elapsed().as_micros() as f64 / 1000.0;
        self.log.write(&self.record);
    }
}

fn cut(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_FIELD_BYTES)]).into_owned()
}

/// On both ports, because people also send links to the wrong one.
fn masked(path: &str) -> String {
    match path.trim_start_matches('/').strip_prefix("s/") {
        Some(rest) => format!("/s/-{}", rest.find('/').map_or("", |slash| &rest[slash..])),
        None => path.to_owned(),
    }
}
