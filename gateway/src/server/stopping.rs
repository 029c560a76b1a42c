//! Lets clients leave a gateway that stops.
//!
//! HTTP/1 cannot announce the end of an idle connection. If the port just closes it, a request that is on its way fails. So the
//! ports serve a little longer, and each response tells its client to close the connection.

use std::time::Duration;

use axum::response::Response;
use http::header::CONNECTION;
use http::{HeaderValue, StatusCode};
use server_kit::{Health, Shutdown};

const NOTICE: Duration = Duration::from_secs(1);

/// Is ready when the ports are to close. `drain` is how long open requests may go on after that.
pub(super) async fn after_notice(shutdown: Shutdown, health: Health, drain: Duration) {
    shutdown.wait().await;
    health.draining();
    tokio::time::sleep(NOTICE.min(drain)).await;
}

/// Tells the client to leave, if the gateway stops.
pub(super) fn close_connection(shutdown: &Shutdown, response: &mut Response) {
    if shutdown.is_triggered() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
}
