//! A cluster that is set up by hand (docs/operations/deploy.md), takes a join with its offline root, and then gets an issuing CA.

use anyhow::{Result, ensure};

use super::{PATIENCE, WaitingJoin, await_healthy, documented, token};
use crate::machines::Site;
use crate::wait::until;

const BY_HAND: &str = r#"
umask 022
dfsctl pki init secrets --metadata m1=e.example:8080 --chunk-server n1=e.example --gateway g1=e.example
for server in m1:metadata-server n1:chunk-server g1:gateway; do
  name=${server%:*} program=${server#*:}
  install -D -o dfs -g dfs -m 600 -t /etc/dfs/$name secrets/$name/*
  sed 's/, "m2.*]/]/; s/[mn]1.example/e.example/' /usr/share/distribute/$program.toml >/etc/dfs/$program.toml
  [ $program = gateway ] || install -d -o dfs -g dfs -m 700 /var/lib/dfs/$program
  runuser -u dfs -- $program --config /etc/dfs/$program.toml --check-config
  systemctl enable --now dfs-$program
done
dfsctl context add by-hand secrets/client/dfsctl.toml
"#;

pub(super) fn run(site: &Site) -> Result<()> {
    let (e, f) = (site.boot("e")?, site.boot("f")?);
    e.run(BY_HAND)?;
    until("the cluster", PATIENCE, || e.run("dfsctl node show n1"))?;
    let join = WaitingJoin::start(&f, &format!("dfsctl join {} --disk /mnt/disk1", token(&e, "f.example")?))?;
    e.refuses(&format!("dfsctl cluster approve {}", join.fingerprint), "no issuing CA")?;
    documented(&e, "pki sign", &format!("secrets {}", join.fingerprint))?;
    join.finish()?;

    e.run("dfsctl pki rotate-issuer secrets")?;
    for (machine, servers) in [(&e, 3), (&f, 1)] {
        let printed = machine.run("systemctl start dfs-renew")?;
        ensure!(printed.matches(": renewed").count() == servers, "{printed}");
    }
    e.run("dfsctl bucket create photos --copies 2; dfsctl put $SHARED/holiday.jpg dfs://photos/")?;
    e.run("dfsctl cat dfs://photos/holiday.jpg | cmp - $SHARED/holiday.jpg")?;
    await_healthy(&e)?;
    drop((e, f));
    interrupted_init(site)
}

fn interrupted_init(site: &Site) -> Result<()> {
    let g = site.boot("g")?;
    let arguments = "g.example f.example --disk /mnt/disk1 --s3-port 9100";
    g.refuses("dfsctl cluster init g.example --disk /mnt/disk1 --s3-port 8080", "port 8080 is in use")?;
    g.refuses(&format!("dfsctl cluster init {arguments} --expires 8d"), "at most 7 days")?;
    g.run("test ! -e /etc/dfs/recovery-kit")?;
    // The cluster is founded, and then the gateway's unit fails.
    g.run("chmod 644 /usr/bin/gateway")?;
    g.refuses(&format!("dfsctl cluster init {arguments}"), "the same command again")?;
    g.run("chmod 755 /usr/bin/gateway")?;
    g.refuses("dfsctl cluster init other=g.example --disk /mnt/disk1", "an earlier run")?;
    documented(&g, "cluster init", arguments)?;
    g.run("dfsctl bucket create photos --copies 1; . /etc/dfs/admin/s3.env; aws --endpoint-url $AWS_ENDPOINT_URL s3 cp $SHARED/holiday.jpg s3://photos/")?;
    super::leaving::the_last_copy_and_the_last_machine(&g)
}
