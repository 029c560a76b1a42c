//! Tells somebody outside of the cluster about security events: a POST with JSON to an address that the operator has set.
//!
//! The metadata servers reach much that the outside does not. So nobody may use them, with a name that leads to an internal
//! address, to call something there. The addresses of the name are looked at, and then the connection is made to one of these
//! and not to the name. Redirects are not followed. A host that the operator has named as internal may have any address.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::addresses::is_public_ip;
use dfs_types::{DfsError, ErrorCode};
use http::{Request, Uri};
use http_client::{ClientConfig, TrustRoots, USER_AGENT, send_once, start_tls};
use metrics::counter;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// One try, from the look-up of the name to the answer.
const TRY_LIMIT: Duration = Duration::from_secs(10);
/// The pauses before further tries.
const PAUSES: [Duration; 3] = [Duration::from_secs(2), Duration::from_secs(10), Duration::from_secs(60)];
const USUAL_PORT: u16 = 443;

/// Where to call, and whom to trust.
#[derive(Clone, Debug)]
pub struct Webhook {
    host: String,
    port: u16,
    path: String,
    may_be_internal: bool,
    tls: Arc<ClientConfig>,
}

fn wrong(why: impl Into<String>) -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, why)
}

impl Webhook {
    /// `authorities` is a PEM file with those from which the certificate may come.
    ///
    /// # Errors
    /// `invalid_argument` for another scheme than https, an address that is not public, or a file without certificates.
    pub fn new(url: &str, authorities: &Path, internal_hosts: &[String]) -> Result<Self, DfsError> {
        let uri: Uri = url.parse().map_err(|error| wrong(format!("webhook: {url:?} is no URL: {error}")))?;
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        if uri.scheme_str() != Some("https") || host.is_empty() {
            return Err(wrong("webhook must begin with https:// and name a host"));
        }
        let may_be_internal = internal_hosts
            .iter()
            .any(|named| named.trim().trim_matches(['[', ']']).eq_ignore_ascii_case(&host));
        if !may_be_internal && host.parse::<IpAddr>().is_ok_and(|address| !is_public_ip(address)) {
            return Err(refused(&host));
        }
        let file = |error: String| wrong(format!("webhook_ca: {}: {error}", authorities.display()));
        let pem = std::fs::read(authorities).map_err(|error| file(error.to_string()))?;
        let roots = TrustRoots::from_pem(&pem).map_err(file)?;
        if roots.is_empty() {
            return Err(file("it has no certificate of an authority".to_owned()));
        }
        let path = uri.path_and_query().map_or_else(|| "/".to_owned(), ToString::to_string);
        Ok(Self {
            port: uri.port_u16().unwrap_or(USUAL_PORT),
            host,
            path,
            may_be_internal,
            tls: Arc::new(roots.into_tls13_config()),
        })
    }

    /// Tries a few times.
    async fn tell(&self, body: &Value) {
        for pause in PAUSES.into_iter().map(Some).chain([None]) {
            let failed = match timeout(TRY_LIMIT, self.post(&body.to_string())).await {
                Ok(Ok(())) => return,
                Ok(Err(error)) => error.message,
                Err(_) => "no answer in time".to_owned(),
            };
            tracing::warn!(host = self.host, error = failed, "the webhook did not take a security event");
            match pause {
                Some(pause) => sleep(pause).await,
                None => counter!("fs_webhook_failures_total").increment(1),
            }
        }
    }

    async fn post(&self, body: &str) -> Result<(), DfsError> {
        let failed = |error: std::io::Error| DfsError::new(ErrorCode::Unavailable, error.to_string());
        let found = tokio::net::lookup_host((self.host.as_str(), self.port)).await.map_err(failed)?;
        let address = choose(&self.host, found, self.may_be_internal)?;
        let socket = TcpStream::connect(address).await.map_err(failed)?;
        let stream = start_tls(&self.tls, &self.host, socket).await.map_err(failed)?;
        send(stream, &self.host_header(), &self.path, body).await
    }

    fn host_header(&self) -> String {
        let host = if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() };
        if self.port == USUAL_PORT { host } else { format!("{host}:{}", self.port) }
    }
}

/// The first address, if all of them are public. A name that also leads inside is not to be trusted.
fn choose(
    host: &str,
    found: impl Iterator<Item = SocketAddr>,
    may_be_internal: bool,
) -> Result<SocketAddr, DfsError> {
    let found: Vec<SocketAddr> = found.collect();
    match found.first() {
        Some(first) if may_be_internal || found.iter().all(|address| is_public_ip(address.ip())) => {
            Ok(*first)
        }
        Some(_) => Err(refused(host)),
        None => Err(DfsError::new(ErrorCode::Unavailable, format!("{host} has no address"))),
    }
}

fn refused(host: &str) -> DfsError {
    wrong(format!(
        "webhook: {host} leads to a private or local address: add it to webhook_internal_hosts if it is yours"
    ))
}

/// Sends one request over a connection of its own. Only the status counts, so the body of the response is not read.
async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    host: &str,
    path: &str,
    body: &str,
) -> Result<(), DfsError> {
    let request = Request::post(path)
        .header("host", host)
        .header("user-agent", USER_AGENT)
        .header("content-type", "application/json");
    let unavailable = |why: String| DfsError::new(ErrorCode::Unavailable, why);
    let response = send_once(stream, request, body.to_owned()).await;
    let status = response.map_err(|error| unavailable(format!("no HTTP response: {error}")))?.status();
    if status.is_success() {
        Ok(())
    } else if status.is_redirection() {
        Err(wrong("it answered with a redirect, which is not followed: set the address to which it leads"))
    } else {
        Err(unavailable(format!("it answered {status}")))
    }
}

/// What is sent. Chat services show `text`, and programs use the other fields.
fn message(member: &str, user: &str, record: &v1::AuditRecord) -> Value {
    let asked = record.asked.clone().unwrap_or_default();
    let (address, details) = (asked.address_text(), asked.details);
    let who = match (user.is_empty(), address.is_empty()) {
        (false, _) => format!(" by {user:?}"),
        (true, false) => format!(" from {address}"),
        (true, true) => String::new(),
    };
    json!({
        "text": format!("Distribute: security event {}{who} ({details})", record.event),
        "event": record.event,
        "member": member,
        "user": user,
        "address": address,
        "details": details,
        "unix_ms": record.unix_ms,
    })
}

/// Tells about one event after the other. `user_of` finds the name of a principal. Ends when the audit log does.
pub async fn run(
    webhook: Option<Webhook>,
    mut events: mpsc::Receiver<v1::AuditRecord>,
    member: String,
    user_of: impl Fn(&v1::AuditRecord) -> String + Send + Sync,
) {
    counter!("fs_webhook_failures_total").increment(0);
    while let Some(record) = events.recv().await {
        if let Some(webhook) = &webhook {
            webhook.tell(&message(&member, &user_of(&record), &record)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[test]
    fn only_public_addresses_are_called() {
        for (address, expected) in [
            ("1.1.1.1", true),
            ("9.255.255.255", true),
            ("100.63.255.255", true),
            ("172.32.0.1", true),
            ("192.0.1.1", true),
            ("223.255.255.255", true),
            ("2606:4700::1111", true),
            ("2a01:4f8::1", true),
            ("::ffff:1.1.1.1", true),
            ("0.0.0.0", false),
            ("10.1.2.3", false),
            ("100.64.0.1", false),
            ("127.0.0.1", false),
            ("127.255.0.9", false),
            ("169.254.169.254", false),
            ("172.16.0.1", false),
            ("172.31.255.255", false),
            ("192.0.0.192", false),
            ("192.168.1.1", false),
            ("198.18.0.1", false),
            ("203.0.113.5", false),
            ("224.0.0.1", false),
            ("255.255.255.255", false),
            ("::", false),
            ("::1", false),
            ("::127.0.0.1", false),
            ("::ffff:127.0.0.1", false),
            ("::ffff:169.254.169.254", false),
            // Translated, tunnelled, local, link-local, multicast, documentation.
            ("64:ff9b::7f00:1", false),
            ("2002:7f00:1::", false),
            ("2001::1", false),
            ("fd00:ec2::254", false),
            ("fe80::1", false),
            ("ff02::1", false),
            ("2001:db8::1", false),
        ] {
            assert_eq!(is_public_ip(address.parse().unwrap()), expected, "{address}");
        }
    }

    #[test]
    fn a_name_that_also_leads_inside_is_refused() {
        let at = |addresses: &[&str]| {
            let addresses: Vec<_> = addresses.iter().map(|address| address.parse().unwrap()).collect();
            choose("hooks.example", addresses.into_iter(), false).map_err(|error| error.code)
        };
        assert_eq!(at(&["1.1.1.1:443", "8.8.8.8:443"]), Ok("1.1.1.1:443".parse().unwrap()));
        assert_eq!(at(&["1.1.1.1:443", "127.0.0.1:443"]), Err(ErrorCode::InvalidArgument));
        assert_eq!(at(&["[::1]:443"]), Err(ErrorCode::InvalidArgument));
        assert_eq!(at(&[]), Err(ErrorCode::Unavailable));
    }

    #[test]
    fn addresses_that_will_not_do_are_refused_at_the_start() {
        let none = Path::new("/no/such/file");
        for (url, why) in [
            ("http://hooks.example/", "https://"),
            ("https://", "https://"),
            ("hooks.example", "https://"),
            ("https://127.0.0.1/x", "private"),
            ("https://[::ffff:10.0.0.1]:8443/", "private"),
            ("https://169.254.169.254/latest", "private"),
            ("https://hooks.example/x", "webhook_ca"),
        ] {
            let error = Webhook::new(url, none, &["other.example".to_owned()]).unwrap_err();
            assert!(error.message.contains(why), "{url}: {error}");
        }
    }

    fn ca_file() -> tempfile::NamedTempFile {
        let ca = tempfile::NamedTempFile::new().unwrap();
        let authority =
            transport::Authority::create(dfs_types::ClusterId([1; 16]), &dfs_types::SystemClock::new())
                .unwrap();
        std::fs::write(ca.path(), authority.cert_pem()).unwrap();
        ca
    }

    #[test]
    fn the_request_names_the_host_port_and_path_of_the_url() {
        let ca = ca_file();
        for (url, host, path) in [
            ("https://hooks.example", "hooks.example", "/"),
            ("https://hooks.example:443?y=1", "hooks.example", "/?y=1"),
            ("https://user:secret@hooks.example:8443/x?y=1", "hooks.example:8443", "/x?y=1"),
            ("https://[::1]/x", "[::1]", "/x"),
            ("https://[::1]:8443/x", "[::1]:8443", "/x"),
        ] {
            let webhook = Webhook::new(url, ca.path(), &["::1".to_owned()]).unwrap();
            assert_eq!((webhook.host_header().as_str(), webhook.path.as_str()), (host, path), "{url}");
        }
    }

    #[tokio::test]
    async fn a_host_that_the_operator_has_named_is_called_at_a_local_address() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}/hook", listener.local_addr().unwrap());
        let ca = ca_file();
        assert!(Webhook::new(&url, ca.path(), &[]).unwrap_err().message.contains("webhook_internal_hosts"));
        let webhook = Webhook::new(&url, ca.path(), &["127.0.0.1".to_owned()]).unwrap();
        tokio::select! {
            accepted = listener.accept() => drop(accepted.unwrap()),
            ended = webhook.post("{}") => panic!("it has not called: {ended:?}"),
        }
    }

    /// Plays a server that gives this answer, and returns the request.
    async fn exchange(answer: &'static str) -> (Result<(), DfsError>, String) {
        let (client, mut server) = tokio::io::duplex(4096);
        let serve = async move {
            let mut request = Vec::new();
            while !request.ends_with(b"}") {
                server.read_buf(&mut request).await.unwrap();
            }
            server.write_all(answer.as_bytes()).await.unwrap();
            String::from_utf8(request).unwrap()
        };
        tokio::join!(send(client, "hooks.example", "/x?y=1", "{\"a\":1}"), serve)
    }

    #[tokio::test]
    async fn one_request_and_the_status_of_its_answer() {
        let (answer, request) = exchange("HTTP/1.1 204 No Content\r\n\r\n").await;
        answer.unwrap();
        assert!(request.starts_with("POST /x?y=1 HTTP/1.1\r\nhost: hooks.example\r\n"), "{request}");
        assert!(
            request.contains("content-length: 7\r\n") && request.ends_with("\r\n\r\n{\"a\":1}"),
            "{request}"
        );
        for (answer, why) in [
            ("HTTP/1.1 302 Found\r\nlocation: http://127.0.0.1/\r\n\r\n", "redirect"),
            ("HTTP/1.1 500 Oops\r\n\r\n", "500"),
            ("SSH-2.0 200\r\n", "no HTTP response"),
            ("", "no HTTP response"),
        ] {
            let (failed, _) = exchange(answer).await;
            assert!(failed.unwrap_err().message.contains(why), "{answer}");
        }
    }

    #[test]
    fn texts_of_strangers_cannot_change_the_message() {
        let mut record = super::super::event("refused_logins", "count=30 name=\"x\\\"\"".into(), 5);
        record.asked.as_mut().unwrap().address = vec![10, 0, 0, 1].into();
        let message = message("m1", "", &record);
        assert_eq!(message["address"], "10.0.0.1");
        assert_eq!(serde_json::from_str::<Value>(&message.to_string()).unwrap(), message);
    }
}
