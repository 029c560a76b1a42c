//! Keys and certificates that are missing, empty or wrong. No server starts with them, and none shows a master key.

use std::fs;

use anyhow::{Result, ensure};
use chunk_format::keys::Masters;
use dfs_types::ids::hex;

use super::{MEMBER, NODE, PATIENCE, Starts, untouched, write};
use crate::needles::{Needles, public_words};
use crate::wait::until;

const PRIVATE: u32 = 0o600;
const MISSING: &str = "No such file";
const MALFORMED: &str = "is not GENERATION:64-hex";
const LACKING: &str = "the master key file lacks the key";

/// Both kinds of server are started without a good key or certificate of their own.
pub fn certificates(starts: &mut Starts<'_>) -> Result<()> {
    let cluster = starts.cluster;
    for id in [NODE, MEMBER] {
        let folder = cluster.data_dir().join(id);
        let (key, cert) = (folder.join("key.pem"), folder.join("cert.pem"));
        cluster.stop_process(id)?;
        untouched(&cluster.process(id)?.data_dir, || {
            for (file, bytes, why) in [
                (&key, Vec::new(), "is empty"),
                (&key, vec![0u8; 256], "certificates: key:"),
                (&cert, b"change me\n".to_vec(), "no certificate in the file"),
            ] {
                starts.refused_with(30, id, file, why, |file| write(file, &bytes, PRIVATE))?;
            }
            starts.refused_with(30, id, &key, MISSING, |_| Ok(()))
        })?;
        starts.accepted(id, &[])?;
    }
    Ok(())
}

/// The metadata server is started without the master key that its state needs.
pub fn master_keys(starts: &mut Starts<'_>) -> Result<()> {
    let cluster = starts.cluster;
    let file = cluster.data_dir().join("master.key");
    let former = fs::read_to_string(&file)?;
    cluster.dfsctl(["key", "rotate", "--no-wait"])?;
    until("the rotation to end", PATIENCE, || {
        let status = cluster.json(["key", "status"])?;
        ensure!(status["generation"] == 2 && status["rotating"] == false, "{status}");
        Ok(())
    })?;
    let good = fs::read_to_string(&file)?;

    cluster.stop_process(MEMBER)?;
    starts.refused_with(35, MEMBER, &file, MISSING, |_| Ok(()))?;
    for (row, text, why) in [
        (30, String::new(), "is empty"),
        (30, format!("1:{}\n", "00".repeat(32)), "is only zeros"),
        (30, "1:change me\n".to_owned(), MALFORMED),
        // The bad line has the real key, so the message must not quote it.
        (35, format!("{}x\n", good.trim_end()), MALFORMED),
        (35, format!("1:{}\n2:{}\n", "5a".repeat(32), "a5".repeat(32)), LACKING),
        (35, former, LACKING),
    ] {
        starts.refused_with(row, MEMBER, &file, why, |file| write(file, text.as_bytes(), PRIVATE))?;
    }
    starts.accepted(MEMBER, &[])?;
    none_is_shown(starts, &good)
}

/// No key of this master key file is in an error, a log, a command line or an environment, and no core dump can have one.
fn none_is_shown(starts: &Starts<'_>, text: &str) -> Result<()> {
    let mut secrets = Vec::new();
    for master in Masters::parse(text)?.iter() {
        let (name, bytes) = (format!("master key {}", master.generation), master.secret.expose());
        secrets.push((name.clone(), bytes.to_vec()));
        secrets.push((name.clone(), hex(bytes).into_bytes()));
        // As `Debug` prints them.
        secrets.push((name, format!("{bytes:?}").into_bytes()));
    }
    let needles = Needles::new(secrets);
    ensure!(needles.found_in(text.as_bytes()).len() == 2, "the control failed, so this search finds nothing");

    let mut places = public_words(starts.cluster)?;
    places.push(("an error".to_owned(), starts.errors.concat().into_bytes()));
    for process in starts.cluster.processes()? {
        places.push((format!("the log of {}", process.id), fs::read(&process.log)?));
    }
    for (place, bytes) in places {
        let found = needles.found_in(&bytes);
        ensure!(found.is_empty(), "in the clear in {place}: {found:?}");
    }
    Ok(())
}
