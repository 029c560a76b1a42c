//! A proxy in front of one server. It accepts connections, finds out who calls, and passes the bytes on as the rules say. It
//! sees only encrypted bytes.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::rules::{LinkName, OUTSIDE, Rules};
use super::who;

const READ_BYTES: usize = 64 * 1024;
/// How many reads may be under way on a slow link: 16 MiB, which a fast network sends in a second.
const QUEUE: usize = 256;

/// The server behind a proxy.
#[derive(Clone)]
pub struct Behind {
    pub name: String,
    pub listen: SocketAddr,
    /// Folder of the cluster.
    pub root: PathBuf,
}

/// Serves until it is aborted.
pub async fn serve(listener: TcpListener, behind: Behind, rules: Rules) {
    loop {
        let Ok((inbound, caller)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(10)).await;
            continue;
        };
        let Ok(own) = inbound.local_addr() else { continue };
        let (behind, rules) = (behind.clone(), rules.clone());
        tokio::spawn(async move {
            let root = behind.root.clone();
            let name = tokio::task::spawn_blocking(move || who::caller(&root, caller, own)).await;
            let name = name.ok().flatten().unwrap_or_else(|| OUTSIDE.to_owned());
            rules.called(&name);
            carry(inbound, (name, behind.name), behind.listen, rules).await;
        });
    }
}

async fn carry(inbound: TcpStream, there: LinkName, listen: SocketAddr, rules: Rules) {
    let back = (there.1.clone(), there.0.clone());
    // A connection needs packets in both directions.
    rules.passable(&there).await;
    rules.passable(&back).await;
    let _ = inbound.set_nodelay(true);
    let Ok(outbound) = TcpStream::connect(listen).await else {
        // The connection is refused, as if no server were running.
        let _ = inbound.set_zero_linger();
        return;
    };
    let _ = outbound.set_nodelay(true);
    let (in_read, in_write) = inbound.into_split();
    let (out_read, out_write) = outbound.into_split();
    let both = async {
        tokio::try_join!(pump(&rules, &there, in_read, out_write), pump(&rules, &back, out_read, in_write))
    };
    let ended = tokio::select! {
        ended = both => ended.map(drop),
        () = rules.until_reset(&there) => Err(io::ErrorKind::ConnectionReset.into()),
        () = rules.until_reset(&back) => Err(io::ErrorKind::ConnectionReset.into()),
    };
    // Both halves are dropped here, so a broken connection is closed on both sides.
    drop(ended);
}

async fn pump(
    rules: &Rules,
    link: &LinkName,
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
) -> io::Result<()> {
    let (queue, mut due) = mpsc::channel::<(Instant, Vec<u8>)>(QUEUE);
    let mut records = Records::default();
    let reading = async move {
        loop {
            rules.passable(link).await;
            let mut bytes = Vec::with_capacity(READ_BYTES);
            let count = from.read_buf(&mut bytes).await;
            let trouble = rules.on(link);
            rules.passable_for(link, records.longest(&bytes)).await;
            if count? == 0 {
                return Ok(());
            }
            // Nothing is read meanwhile, so the sender feels the backpressure.
            if let Some(passed) = rules.carry(link, bytes.len(), Instant::now()) {
                sleep_until(passed).await;
            }
            if let Some(mean) = trouble.flip {
                rules.flip(&mut bytes, mean);
            }
            if queue.send((Instant::now() + trouble.delay, bytes)).await.is_err() {
                return Ok(());
            }
        }
    };
    let writing = async move {
        while let Some((at, bytes)) = due.recv().await {
            sleep_until(at).await;
            rules.passable(link).await;
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(reading, writing).map(drop)
}

/// Follows the TLS records in one direction of a connection. Each message is a record, or several if it is large. The
/// proxy may read a part of a large message at a time, or many small ones.
#[derive(Default)]
struct Records {
    /// The beginning of a record's head that has not come whole.
    head: Vec<u8>,
    /// The length of the current record, and how much of it has not come.
    length: usize,
    left: usize,
}

impl Records {
    /// One byte for the kind, two for the version, two for the length of what follows.
    const HEAD: usize = 5;

    /// The length of the longest record to which some of these bytes belong, which come next.
    fn longest(&mut self, mut bytes: &[u8]) -> usize {
        let mut longest = 0;
        while !bytes.is_empty() {
            if self.left == 0 {
                let (head, rest) = bytes.split_at(bytes.len().min(Self::HEAD - self.head.len()));
                self.head.extend_from_slice(head);
                bytes = rest;
                let &[_, _, _, high, low] = &self.head[..] else { break };
                self.head.clear();
                self.left = usize::from(u16::from_be_bytes([high, low]));
                self.length = Self::HEAD + self.left;
            } else {
                let now = bytes.len().min(self.left);
                self.left -= now;
                bytes = &bytes[now..];
            }
            longest = longest.max(self.length);
        }
        longest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_record_is_long_in_pieces_too() {
        let record = |length: u16| {
            let mut record = vec![23, 3, 3];
            record.extend(length.to_be_bytes());
            record.resize(Records::HEAD + usize::from(length), 7);
            record
        };
        let stream = [record(20), record(3000), record(0)].concat();
        for piece in [1, 3, 7, 500, 4000] {
            let mut records = Records::default();
            let found: Vec<usize> = stream.chunks(piece).map(|bytes| records.longest(bytes)).collect();
            let long = found.iter().filter(|length| **length == 3005).count();
            assert!(long >= 3000 / piece, "{long} pieces of {piece} bytes");
            assert_eq!(records.longest(&record(30)), 35);
        }
    }
}
