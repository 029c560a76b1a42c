//! Certificates under a renewed root and a new issuing CA, and after their expiry.

use anyhow::{Result, ensure};

use super::{PATIENCE, await_healthy, documented, read_through, text};
use crate::faults::clock::WallClock;
use crate::machines::{Machine, Site};
use crate::wait::until;

pub(super) fn replace_the_cas(machines: &[Machine; 3]) -> Result<()> {
    let [a, b, _] = machines;
    let all_renewed = |machine: &Machine, expected: bool| {
        let printed = documented(machine, "pki renew", "")?;
        let servers = printed["servers"].as_array();
        ensure!(
            servers.is_some_and(|all| all.iter().all(|server| server["renewed"] == expected)),
            "{printed}"
        );
        Ok(())
    };
    all_renewed(b, false)?;
    a.run("cp /etc/dfs/admin/ca.pem first-ca.pem")?;
    documented(a, "pki renew-root", "$SHARED/recovery-kit")?;
    let former = text(&documented(a, "pki rotate-issuer", "$SHARED/recovery-kit")?["former"])?;
    let revoke = format!("dfsctl cluster certificates revoke {former}");
    a.refuses(&revoke, "still has a certificate of this issuing CA")?;
    // This server misses the whole change.
    b.run("mv /etc/dfs/chunk-server-b-disk2.toml .")?;
    for machine in machines {
        all_renewed(machine, true)?;
        machine.run("cmp /etc/dfs/*-meta/ca.pem $SHARED/recovery-kit/authority/ca.pem")?;
    }
    a.refuses("dfsctl cluster check", "on the machines of b-disk2")?;
    a.run(&revoke)?;
    let probe = "chunk-server --config chunk-server-b-disk2.toml --probe ready";
    until("the revoked issuer's certificate to be refused", PATIENCE, || b.refuses(probe, "Revoked"))?;
    b.run("cp -p chunk-server-b-disk2.toml /etc/dfs/")?;
    until("its renewal", PATIENCE, || b.run(&format!("systemctl start dfs-renew && {probe}")))?;
    await_healthy(a)?;
    read_through(a, "b")?;
    // A client that never got the renewed root.
    a.run("curl --silent --show-error --fail --cacert first-ca.pem https://c.example:8080/health").map(drop)
}

pub(super) fn outlast_the_expiry(site: &Site, machines: &mut [Machine; 3]) -> Result<()> {
    let mut later = WallClock::new(site.folder())?.environment();
    // The service user cannot read the clock's file.
    later.retain(|(name, _)| !["FAKETIME_TIMESTAMP_FILE", "FAKETIME_NO_CACHE"].contains(&name.as_str()));
    later.push(("FAKETIME".to_owned(), "+400d".to_owned()));
    for machine in machines.iter_mut() {
        machine.servers("stop")?;
        machine.environment.extend(later.clone());
    }
    for machine in machines.iter() {
        machine.refuses("systemctl start dfs-metadata-server", "expired")?;
        // No other server can renew before there is a quorum.
        machine.refuses("systemctl start dfs-renew", "dfs-metadata-server.service: renewed")?;
    }
    for machine in machines.iter() {
        machine.run("systemctl start dfs-metadata-server")?;
    }
    for machine in machines.iter() {
        until("the other certificates", PATIENCE, || machine.run("systemctl start dfs-renew"))?;
        machine.servers("start")?;
    }
    until("the old backup", PATIENCE, || machines[0].refuses("dfsctl cluster check", "is due every 1d"))?;
    until("the next backup", PATIENCE, || machines[0].run("systemctl start dfs-backup@metadata"))?;
    await_healthy(&machines[0])?;
    read_through(&machines[0], "c")
}
