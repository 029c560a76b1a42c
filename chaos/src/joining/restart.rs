//! dfsctl on machines without an admin key: it finds the cluster, and restarts their servers.

use anyhow::{Result, ensure};

use super::{await_healthy, documented, read_through};
use crate::machines::Machine;

pub(super) fn run([a, b, c]: &[Machine; 3]) -> Result<()> {
    a.run("env -u HOME dfsctl bucket ls")?;
    b.refuses("dfsctl bucket ls", "dfsctl login")?;
    let as_user = "setpriv --reuid dfs --regid dfs --clear-groups env -u HOME -C / dfsctl bucket ls";
    a.refuses(as_user, "dfsctl login")?;

    let pid = "cat /run/dfs-metadata-server.service.pid";
    let before = b.run(pid)?;
    b.run("echo 'no_such = 1' >>/etc/dfs/gateway.toml")?;
    b.refuses("dfsctl machine restart --force", "dfs-gateway.service would not start again")?;
    ensure!(b.run(pid)? == before, "a server was stopped although another one has wrong settings");
    b.run("sed -i /^no_such/d /etc/dfs/gateway.toml")?;

    c.run("systemctl stop dfs-metadata-server")?;
    b.refuses("dfsctl machine restart --wait 2s", "b-meta may not stop yet")?;
    ensure!(b.run(pid)? == before, "a member was stopped while another one was down");
    c.run("systemctl start dfs-metadata-server")?;

    let restarted = std::thread::scope(|scope| {
        let runs =
            [b, c].map(|machine| scope.spawn(move || documented(machine, "machine restart", "--wait 3m")));
        runs.map(|run| run.join().expect("the thread only runs a command"))
    });
    for printed in restarted {
        let printed = printed?;
        ensure!(printed["servers"][2]["version"] == env!("CARGO_PKG_VERSION"), "{printed}");
    }
    ensure!(b.run(pid)? != before, "the member was not restarted");
    await_healthy(a)?;
    read_through(a, "b")
}
