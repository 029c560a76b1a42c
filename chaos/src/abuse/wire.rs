//! Bytes that are no good HTTP or TLS. If the head of a request can be read, the audit log has its refusal under its id.
//! Otherwise it counts a refused connection.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dfs_client::DfsError;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use transport::{Expect, Role};

use super::nothing_changes;
use super::world::{Counted, World};
use crate::cluster::Process;

const PATIENCE: Duration = Duration::from_secs(20);
/// The first byte of a record of TLS that says what is wrong.
const ALERT: u8 = 21;

/// Each of these requests gets one refusal, and then its connection ends. Some hide another request, which must not run.
pub async fn framing(world: &World<'_>) -> Result<()> {
    let gate = world.cluster.process(&world.gate)?;
    let fields = format!("host: x\r\nauthorization: Bearer {}\r\n", world.cluster.admin_key()?);
    let head = format!("POST /buckets HTTP/1.1\r\n{fields}");
    let body = world.fill(r#"{"name":"<new>"}"#).await?;
    let (length, chunked) = (format!("content-length: {}", body.len()), "transfer-encoding: chunked");
    let delete = format!("DELETE /buckets/{} HTTP/1.1\r\n{fields}", world.fill("<bucket>").await?);
    // The row, what is wrong, the request, its status, and whether its head can be read.
    let wrong = [
        (10, "two lengths", format!("{head}{length}\r\ncontent-length: 3\r\n\r\n{body}"), 400, false),
        (10, "a chunk of no size", format!("{head}{chunked}\r\n\r\nzz\r\n{body}\r\n0\r\n\r\n"), 400, true),
        (
            10,
            "a length and chunks",
            format!("{head}content-length: 400\r\n{chunked}\r\n\r\n0\r\n\r\n{delete}\r\n"),
            400,
            true,
        ),
        (10, "a bare line feed", format!("{head}x: y\n{length}\r\n\r\n{body}"), 400, false),
        (
            12,
            "a body of 1 GiB",
            format!("{head}connection: close\r\ncontent-length: 1073741824\r\n\r\n"),
            413,
            true,
        ),
    ];
    nothing_changes(world, async {
        for (row, what, request, status, has_head) in &wrong {
            let id = world.request_id();
            let request = request.replacen("\r\n", &format!("\r\nx-request-id: {id}\r\n"), 1);
            let answer = say(world, &gate, &request).await.context(*what)?;
            let is_alone = answer.matches("HTTP/1.1 ").count() == 1;
            ensure!(answer.starts_with(&format!("HTTP/1.1 {status}")) && is_alone, "{what}: {answer}");
            if *has_head {
                world.was_refused_by_id(&id).await.context(*what)?;
            } else {
                world.was_counted(&gate.id, Counted::Connection).await.context(*what)?;
            }
            world.tried(*row);
        }
        anyhow::Ok(())
    })
    .await?;
    for request in [
        format!("{head}connection: close\r\n{length}\r\n\r\n{body}"),
        format!("{delete}connection: close\r\n\r\n"),
    ] {
        let answer = say(world, &gate, &request).await?;
        ensure!(answer.starts_with("HTTP/1.1 20"), "a good request gets: {answer}");
    }
    Ok(())
}

/// No server serves plaintext or TLS 1.2, and each still answers afterwards.
pub async fn handshakes(world: &World<'_>) -> Result<()> {
    let health = "GET /health HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    let hello = old_hello();
    let (start, rest) = hello.split_at(20);
    // What is sent, and whether the server can see that it is a ClientHello of TLS 1.2.
    let wrong = [
        ("plaintext", health.as_bytes().to_vec(), false),
        ("TLS 1.2", record(&hello), true),
        ("TLS 1.2 in two records", [record(start), record(rest)].concat(), true),
        ("half a ClientHello", record(start), false),
    ];
    nothing_changes(world, async {
        for (what, bytes, is_whole) in &wrong {
            for (process, _) in &world.servers {
                let mut stream = TcpStream::connect(process.addresses["api"].as_str()).await?;
                stream.write_all(bytes).await?;
                // The server may have closed the connection already.
                let _ = stream.shutdown().await;
                let answer = until_closed(stream).await.context(*what)?;
                let is_refused = match *what {
                    "plaintext" => answer.starts_with(b"HTTP/1.1 400 "),
                    _ => answer.first().map_or(!*is_whole, |first| *first == ALERT),
                };
                ensure!(is_refused, "{}, {what}: {answer:?}", process.id);
                world.was_counted(&process.id, Counted::Connection).await.context(*what)?;
            }
            world.tried(32);
        }
        anyhow::Ok(())
    })
    .await?;
    for (process, _) in &world.servers {
        let answer = say(world, process, health).await?;
        ensure!(answer.starts_with("HTTP/1.1 200"), "{}: {answer}", process.id);
    }
    Ok(())
}

/// Sends the text over a new connection with good TLS, which names no protocol and so speaks HTTP/1.1.
async fn say(world: &World<'_>, server: &Process, text: &str) -> Result<String> {
    let role = server.role.parse::<Role>().map_err(DfsError::from)?;
    let expect = Expect::any(role);
    let mut stream =
        world.dialer.open(&server.addresses["api"], &expect, &[]).await.map_err(DfsError::from)?;
    stream.write_all(text.as_bytes()).await?;
    stream.flush().await?;
    Ok(String::from_utf8_lossy(&until_closed(stream).await?).into_owned())
}

async fn until_closed(mut stream: impl AsyncRead + Unpin) -> Result<Vec<u8>> {
    let mut answer = Vec::new();
    // A server may break the connection off, which is an error here.
    let _ = timeout(PATIENCE, stream.read_to_end(&mut answer)).await.context("the connection stays open")?;
    Ok(answer)
}

/// A ClientHello that is well formed, and offers only TLS 1.2.
fn old_hello() -> Vec<u8> {
    let mut body = vec![3, 3];
    body.extend([7; 32]);
    // No session, ECDHE_ECDSA_AES128_GCM_SHA256, and no compression.
    body.extend([0, 0, 2, 0xc0, 0x2b, 1, 0]);
    // Two extensions: the group x25519, and signatures with ecdsa_secp256r1_sha256.
    body.extend([0, 16, 0, 10, 0, 4, 0, 2, 0, 29, 0, 13, 0, 4, 0, 2, 4, 3]);
    [vec![1, 0, 0, body.len() as u8], body].concat()
}

/// One record of a handshake, with fewer than 256 bytes.
fn record(part: &[u8]) -> Vec<u8> {
    [&[22, 3, 1, 0, part.len() as u8][..], part].concat()
}
