//! Somebody changes the files of a chunk server while it is stopped.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::{FileExt as _, symlink};

use anyhow::{Context as _, Result, bail, ensure};
use chunk_format::record::{RECORD_HEADER_BYTES, RecordHeader};
use rustix::fs::{CWD, Mode, mkfifoat};

use super::{NODE, NewLines, PATIENCE, Starts, write};
use crate::disks::{DataRecord, data_records, good_copies};
use crate::wait::until;

/// Two records get huge lengths, and the segment is cut off in the last one. The server notices, and gets new copies.
///
/// The server must not have been restarted since it stored the chunks. A start seals its segments, and damage in a sealed one
/// is found later, by a reader or the scrubber. The scenario `flipped-bytes` tries that.
pub fn edited(starts: &mut Starts<'_>) -> Result<()> {
    let cluster = starts.cluster;
    cluster.stop_process(NODE)?;
    // These are the last ones, because `data_records` sees nothing behind a damaged header.
    let records = data_records(&cluster.process(NODE)?.data_dir)?;
    let [.., long, longest, last] = records.as_slice() else { bail!("{NODE} has fewer than three chunks") };
    let open = |record: &DataRecord| OpenOptions::new().write(true).open(&record.file);
    for (record, sealed_length) in [(long, 1u64 << 32), (longest, u64::MAX)] {
        // The checksum is right, so only the length itself can be the reason to refuse the record.
        let header = RecordHeader { sealed_length, ..record.header };
        open(record)?.write_all_at(&header.encode(), record.offset)?;
    }
    open(last)?.set_len(last.offset + RECORD_HEADER_BYTES as u64 + last.header.sealed_length / 2)?;
    let chunks = [long, longest, last].map(|record| record.header.chunk);
    for chunk in chunks {
        ensure!(good_copies(cluster, chunk)? == 2, "the control failed: {chunk} was not damaged");
    }

    let log = NewLines::of(cluster, NODE)?;
    cluster.start_process(NODE)?;
    log.has(&["chunks are missing or damaged"])?;
    starts.ledger.check()?;
    for chunk in chunks {
        until(&format!("three good copies of {chunk}"), PATIENCE, || {
            let good = good_copies(cluster, chunk)?;
            ensure!(good == 3, "there are {good}");
            Ok(())
        })?;
        starts.count(34);
    }
    Ok(())
}

/// A link and a pipe stand in the place of a segment, and everybody may write the key. The server refuses to start.
pub fn replaced(starts: &mut Starts<'_>) -> Result<()> {
    const NO_FILE: &str = "is not a regular file";
    let cluster = starts.cluster;
    cluster.stop_process(NODE)?;
    let segment = data_records(&cluster.process(NODE)?.data_dir)?.pop().context("no chunk is stored")?.file;
    // The link leads to the real segment, so a server that followed it would start.
    let real = starts.aside();
    starts.refused_with(34, NODE, &segment, NO_FILE, |file| Ok(symlink(&real, file)?))?;
    starts.refused_with(34, NODE, &segment, NO_FILE, |file| {
        Ok(mkfifoat(CWD, file, Mode::RUSR | Mode::WUSR)?)
    })?;
    let key = cluster.data_dir().join(NODE).join("key.pem");
    let good = fs::read(&key)?;
    starts.refused_with(34, NODE, &key, "others may use it", |file| write(file, &good, 0o666))?;
    starts.ledger.check().context("while one chunk server does not start")?;
    starts.accepted(NODE, &[])?;

    let mut others = cluster.names("chunk-server")?;
    others.retain(|id| id != NODE);
    cluster.stop_all(&others)?;
    starts.ledger.check().with_context(|| format!("only {NODE} runs"))?;
    cluster.start_all(&others)
}
