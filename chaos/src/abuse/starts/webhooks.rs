//! Webhooks that lead into the cluster's own network. An address is refused at the start, and a name when it is called.
//!
//! Every address here leads to the scenario's own listener, so that a broken guard reaches no other host. Which addresses
//! count as public, what a webhook gets, and that a redirect is not followed, is tested in `metadata-server/service/src/audit/webhook.rs`.

use std::io::ErrorKind;
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use anyhow::{Result, ensure};

use super::{MEMBER, NewLines, PATIENCE, Starts, untouched};
use crate::audit_log::search;
use crate::wait::until;

const INSIDE: &str = "leads to a private or local address";
const BAIT: &str = "dfs://bait/file";

/// This must come last in a scenario, because it leaves a server with a webhook.
pub fn leading_inside(starts: &mut Starts<'_>) -> Result<()> {
    let cluster = starts.cluster;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    listener.set_nonblocking(true)?;
    let (port, ca) = (listener.local_addr()?.port(), cluster.ca()?);
    let settings = |host: &str| {
        [
            ("DFS_WEBHOOK".to_owned(), format!("https://{host}:{port}/events")),
            ("DFS_WEBHOOK_CA".to_owned(), ca.display().to_string()),
            ("DFS_ALARMS".to_owned(), "mass_delete=1".to_owned()),
        ]
    };
    let source = cluster.scratch().join("bait");
    std::fs::write(&source, "bait")?;
    cluster.dfsctl(["bucket", "create", "bait"])?;

    // The resolver takes the first two for 127.0.0.1.
    for (before, name) in ["2130706433", "0x7f000001", "localhost"].into_iter().enumerate() {
        cluster.stop_process(MEMBER)?;
        let log = NewLines::of(cluster, MEMBER)?;
        cluster.start_with(&[MEMBER.to_owned()], &settings(name))?;
        cluster.dfsctl([Path::new("put"), &source, Path::new(BAIT)])?;
        cluster.dfsctl(["rm", BAIT])?;
        until(&format!("the event that is not sent to {name}"), PATIENCE, || {
            log.has(&["the webhook did not take a security event", name, INSIDE])?;
            let events = search(cluster, &["--events"])?;
            let deletes = events.iter().filter(|event| event["event"] == "mass_delete").count();
            ensure!(deletes > before, "the audit log has only {events:?}");
            Ok(())
        })?;
        let is_quiet = listener.accept().is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        ensure!(is_quiet, "the server has connected to {name}");
        starts.count(18);
    }
    let _control = TcpStream::connect(("2130706433", port))?;
    until("the listener to see a connection of the scenario", PATIENCE, || Ok(listener.accept()?))?;

    cluster.stop_process(MEMBER)?;
    untouched(&cluster.process(MEMBER)?.data_dir, || {
        for address in ["127.0.0.1", "[::ffff:127.0.0.1]", "[::ffff:7f00:1]"] {
            starts.refused(18, MEMBER, &settings(address), INSIDE)?;
        }
        Ok(())
    })?;
    let mut allowed = settings("127.0.0.1").to_vec();
    allowed.push(("DFS_WEBHOOK_INTERNAL_HOSTS".to_owned(), "127.0.0.1".to_owned()));
    starts.accepted(MEMBER, &allowed)
}
