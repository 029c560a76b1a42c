//! The floor of large objects: what this machine needs for the passes over their bytes that the design cannot do without.
//!
//! Each kind of pass is measured alone, on a buffer that stays in the processor's cache. No copy in user space, no request
//! and no metadata is counted, so no server can reach the floor.

use std::fs::File;
use std::hint::black_box;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use dfs_types::limits::CHUNK_BYTES_FIRST;
use rustix::fs::{OFlags, fcntl_setfl};
use serde::Serialize;

use super::machine::{CpuMeter, raw_tcp};
use super::row::{Operation, Row};
use crate::format;

const GIB: f64 = (1u64 << 30) as f64;
/// Below this size the requests cost more than the bytes.
const LARGE_BYTES: u64 = 1 << 20;
/// The default of a gateway's `md5_bytes`.
const MD5_BYTES: u64 = 64 << 20;
const BUFFER_BYTES: usize = 256 << 10;
/// CPU time is counted in steps of 10 ms, so each pass is repeated for this long.
const PASS_TIME: Duration = Duration::from_millis(400);
const TCP_BYTES: u64 = 256 << 20;
const FILE_CHUNKS: u64 = 64;
const PAGE_BYTES: usize = 4096;

/// CPU seconds for one pass over a GiB.
#[derive(Debug, Serialize)]
pub(super) struct Floor {
    cores: usize,
    blake3_s_per_gib: f64,
    md5_s_per_gib: f64,
    aes_s_per_gib: f64,
    /// Both ends of a connection over loopback. TLS adds two passes of AES.
    tcp_s_per_gib: f64,
    write_s_per_gib: f64,
    /// From the page cache.
    read_s_per_gib: f64,
    disk_mb_per_s: f64,
}

/// The way that an object's bytes take.
#[derive(Clone, Copy)]
pub(super) struct Route {
    pub client_tls: bool,
    /// Bytes stored for a byte of content: 3 with three copies, 1.5 with 2+1.
    pub overhead: f64,
    /// The k of an erasure code k+m. None for copies.
    pub data_shards: Option<u8>,
    /// The part of the stored bytes that is on the gateway's machine. A hop to there has no TLS.
    pub local_share: f64,
}

/// The best that a row could show.
#[derive(Debug, PartialEq)]
pub(super) struct Bound {
    pub cpu_ms: f64,
    pub ops_per_s: f64,
}

impl Floor {
    /// Takes a few seconds, in which this process must do nothing else. `dir` should be on the servers' disk.
    pub fn measure(dir: &Path) -> io::Result<Self> {
        let mut buffer = vec![7u8; BUFFER_BYTES];
        let bytes = BUFFER_BYTES as u64;
        let key =
            LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[7; 32]).expect("32 bytes are a key of AES-256"));
        let (write_s_per_gib, disk_mb_per_s) = synced_writes(&scratch_file(dir)?)?;
        let cached = scratch_file(dir)?;
        cached.write_all_at(&buffer, 0)?;
        Ok(Self {
            cores: std::thread::available_parallelism()?.get(),
            blake3_s_per_gib: cost(bytes, || Ok(blake3::hash(black_box(&buffer))))?,
            md5_s_per_gib: cost(bytes, || Ok(md5_simd::digest(black_box(&buffer))))?,
            aes_s_per_gib: cost(bytes, || {
                // The ciphertext is thrown away, so the nonce may repeat.
                let nonce = Nonce::assume_unique_for_key([0; 12]);
                let tag = key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut buffer);
                tag.map_err(|_| io::Error::other("AES-GCM failed"))
            })?,
            tcp_s_per_gib: cost(TCP_BYTES, || raw_tcp(TCP_BYTES))?,
            write_s_per_gib,
            read_s_per_gib: cost(bytes, || cached.read_exact_at(&mut buffer, 0))?,
            disk_mb_per_s,
        })
    }

    /// None for rows that move no large objects.
    pub fn of(&self, row: &Row, route: Route) -> Option<Bound> {
        let (blake3, aes) = (self.blake3_s_per_gib, self.aes_s_per_gib);
        let tls_hop = self.tcp_s_per_gib + 2.0 * aes;
        let client_hop = if route.client_tls { tls_hop } else { self.tcp_s_per_gib };
        let saved_locally = (route.overhead * route.local_share).min(1.0) * 2.0 * aes;
        // Seconds for a GiB: of all cores together, and of a part that more cores do not make faster.
        let (cpu, serial) = match row.operation {
            _ if row.size < LARGE_BYTES || row.bystanders.is_some() => return None,
            Operation::Put => {
                let md5 = if row.size <= MD5_BYTES { self.md5_s_per_gib } else { 0.0 };
                // The plaintext of each chunk, the sealed chunk, and the whole content behind its first chunk.
                let hashes = 2.0 + row.size.saturating_sub(CHUNK_BYTES_FIRST) as f64 / row.size as f64;
                let sent = match route.data_shards {
                    None => route.overhead * (tls_hop + blake3) - saved_locally,
                    // The chunk goes to one node, which sends all shards but one on. The gateway, that node and the receiver
                    // each hash that many.
                    Some(k) => {
                        let shards = route.overhead - 1.0 / f64::from(k);
                        let to_encoder = if route.local_share > 0.0 { self.tcp_s_per_gib } else { tls_hop };
                        to_encoder + blake3 + shards * (tls_hop + 3.0 * blake3)
                    }
                };
                let nodes = sent + route.overhead * self.write_s_per_gib;
                let disk = route.overhead * GIB / (self.disk_mb_per_s * 1e6);
                (client_hop + md5 + hashes * blake3 + aes + nodes, disk.max(md5 / row.streams as f64))
            }
            Operation::Get | Operation::ColdGet => {
                (self.read_s_per_gib + tls_hop - saved_locally + blake3 + aes + client_hop, 0.0)
            }
            Operation::Head | Operation::List { .. } | Operation::Mix => return None,
        };
        let gib = row.size as f64 / GIB;
        Some(Bound {
            cpu_ms: cpu * gib * 1e3,
            ops_per_s: 1.0 / (gib * f64::max(cpu / self.cores as f64, serial)),
        })
    }
}

/// CPU seconds for a GiB, of a `pass` over so many bytes.
fn cost<T>(bytes: u64, mut pass: impl FnMut() -> io::Result<T>) -> io::Result<f64> {
    let (meter, start, mut done) = (CpuMeter::start(&[]), Instant::now(), 0);
    while done == 0 || start.elapsed() < PASS_TIME {
        black_box(pass()?);
        done += bytes;
    }
    Ok(meter.stop().client / (done as f64 / GIB))
}

/// It has no name, so nothing is left behind.
fn scratch_file(dir: &Path) -> io::Result<File> {
    let path = dir.join(format!(".dfs-floor-{}", std::process::id()));
    let file = File::create_new(&path)?;
    std::fs::remove_file(path).map(|()| file)
}

/// CPU seconds for a GiB and MB a second, when the chunks of a file are written and then synced together.
fn synced_writes(file: &File) -> io::Result<(f64, f64)> {
    // Direct I/O is the cheapest way. A file system without it is measured with its page cache.
    let _ = fcntl_setfl(file, OFlags::DIRECT);
    let buffer = vec![7u8; CHUNK_BYTES_FIRST as usize + PAGE_BYTES];
    let chunk = &buffer[buffer.as_ptr().align_offset(PAGE_BYTES)..][..CHUNK_BYTES_FIRST as usize];
    let (meter, start) = (CpuMeter::start(&[]), Instant::now());
    for index in 0..FILE_CHUNKS {
        file.write_all_at(chunk, index * CHUNK_BYTES_FIRST)?;
    }
    file.sync_data()?;
    let bytes = FILE_CHUNKS * CHUNK_BYTES_FIRST;
    Ok((meter.stop().client / (bytes as f64 / GIB), format::megabytes_per_second(bytes, start.elapsed())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_are_counted_as_the_design_has_them() {
        // Each digit of a cost counts one kind of pass.
        let floor = Floor {
            cores: 2,
            blake3_s_per_gib: 1.0,
            aes_s_per_gib: 10.0,
            tcp_s_per_gib: 100.0,
            md5_s_per_gib: 1e3,
            write_s_per_gib: 1e4,
            read_s_per_gib: 1e5,
            disk_mb_per_s: 1000.0,
        };
        let copies = Route { client_tls: false, overhead: 3.0, data_shards: None, local_share: 0.0 };
        let passes = |floor: &Floor, row: &str, client_tls| {
            let row: Row = row.parse().unwrap();
            let bound = floor.of(&row, Route { client_tls, ..copies })?;
            Some((bound.cpu_ms / 1e3 * GIB / row.size as f64).round())
        };
        assert_eq!(passes(&floor, "put-16m-4", false), Some(31_476.0));
        assert_eq!(passes(&floor, "put-1m-16", false), Some(31_475.0));
        assert_eq!(passes(&floor, "put-256m-1", true), Some(30_496.0));
        assert_eq!(passes(&floor, "get-16m-4", false), Some(100_231.0));
        assert_eq!(passes(&floor, "put-64k-16", false), None);
        let local = Route { local_share: 0.5, ..copies };
        let local_get = floor.of(&"get-1g-1".parse().unwrap(), local).unwrap();
        assert_eq!((local_get.cpu_ms / 1e3).round(), 100_211.0);
        let coded = Route { overhead: 1.5, data_shards: Some(2), ..copies };
        let coded_put = floor.of(&"put-1m-1".parse().unwrap(), coded).unwrap();
        assert_eq!((coded_put.cpu_ms / 1e3 * 1024.0).round(), 16_356.0);

        let slow_disk = Floor { disk_mb_per_s: GIB / 1e12, ..floor };
        let bound = slow_disk.of(&"put-1g-1".parse().unwrap(), Route { overhead: 2.0, ..copies });
        assert_eq!((1.0 / bound.unwrap().ops_per_s).round(), 2e6);
    }
}
