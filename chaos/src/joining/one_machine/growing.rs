//! One machine becomes three with the commands of the manual, and is then destroyed.

use anyhow::{Context as _, Result, ensure};

use super::{S3_ENV, Writer, mount_new_disk, must_have_all_files, must_have_members};
use crate::joining::{MANUAL, PATIENCE, WaitingJoin};
use crate::machines::{Machine, Site};
use crate::wait::until;

pub fn run() -> Result<()> {
    let site = Site::build()?;
    from_init(&site).context("from `cluster init`")?;
    from_serve(&site).context("from `serve`")
}

fn from_init(site: &Site) -> Result<()> {
    let a = site.boot("a")?;
    mount_new_disk(&a, "/mnt/disk1")?;
    a.run("dfsctl cluster init a.example --disk /mnt/disk1; mv /etc/dfs/recovery-kit $SHARED/kit; dfsctl pki renew")?;
    let [b, _c] = grow(site, Writer::first(&a, S3_ENV)?, ["b", "c"])?;
    a.run("cp -r $SHARED/kit updated; dfsctl pki check-kit updated --update")?;
    a.run("for dir in updated/client /etc/dfs/admin /etc/dfs/backups/metadata; do grep c.example $dir/dfsctl.toml; done")?;

    // A blank first member failed every command whose configuration named no other.
    a.run("systemctl stop dfs-metadata-server; rm -r /mnt/disk1/metadata/member/*; systemctl start dfs-metadata-server")?;
    let is_blank = "curl -s --cacert $SHARED/ca.pem https://a.example:8080/ready | grep 'waits for'";
    until("a blank member", PATIENCE, || a.run(is_blank))?;
    a.run("systemctl start dfs-backup@metadata")?;
    let with_old_kit = "dfsctl --config $SHARED/kit/client/dfsctl.toml";
    b.run(&format!("{with_old_kit} cluster members add a-meta a.example:8080"))?;

    destroy(site, a, &b)?;
    b.run(&format!("rm -rf .local; {with_old_kit} bucket ls")).map(drop)
}

fn from_serve(site: &Site) -> Result<()> {
    let d = site.boot("d")?;
    mount_new_disk(&d, "/mnt/disk1")?;
    d.run("dfsctl serve /mnt/disk1 --host d.example >/run/serve.log 2>&1 &")?;
    until("the server", PATIENCE, || d.run("dfsctl serve --check"))?;
    let [e, _f] = grow(site, Writer::first(&d, "/mnt/disk1/metadata/s3.env")?, ["e", "f"])?;
    destroy(site, d, &e)
}

/// The writer's machine is the manual's `a`, and `names` are its `b` and `c`.
pub(super) fn grow(site: &Site, writer: Writer<'_>, names: [&'static str; 2]) -> Result<[Machine; 2]> {
    let (first, others) = (writer.0, [site.boot(names[0])?, site.boot(names[1])?]);
    let section = MANUAL.split_once("## Grow from one machine").context("the section of the manual")?.1;
    let block = section.split("```").nth(1).context("its commands")?.trim();
    ensure!(block.lines().count() <= 5, "the manual has {block}");
    let (mut tokens, mut joins) = (Vec::<String>::new(), Vec::<WaitingJoin>::new());
    for (prompt, line) in block.lines().filter_map(|line| line.split_once("# ")) {
        if prompt == "a" {
            let line =
                line.replace(" b.", &format!(" {}.", names[0])).replace(" c.", &format!(" {}.", names[1]));
            let line =
                joins.iter().fold(line, |line, join| line.replacen("FINGERPRINT", &join.fingerprint, 1));
            let printed = first.run(&line)?;
            tokens.extend(
                printed.split_whitespace().find(|word| word.starts_with("dfsjoin")).map(str::to_owned),
            );
        } else {
            let (machine, token) = (&others[joins.len()], tokens.get(joins.len()).context("a token")?);
            mount_new_disk(machine, "/mnt/disk1")?;
            joins.push(WaitingJoin::start(machine, &line.replace("TOKEN", token))?);
        }
    }
    joins.into_iter().try_for_each(WaitingJoin::finish)?;
    let members = [first.name, names[0], names[1]].map(|name| format!("{name}-meta"));
    must_have_members(first, &members.each_ref().map(String::as_str))?;
    writer.await_progress()?;
    let refusals = writer.stop()?;
    // The put that is under way when the second machine registers has no copy there, and is asked for again.
    let expected = usize::from(refusals.contains("put it again"));
    ensure!(
        refusals.matches("curl: ").count() == expected,
        "puts have failed while the cluster grew: {refusals}"
    );
    until("the copies to spread", 3 * PATIENCE, || first.run("dfsctl cluster check >&2"))?;
    Ok(others)
}

/// Kills its processes and deletes its disks, while a client writes through `survivor`.
pub(super) fn destroy(site: &Site, machine: Machine, survivor: &Machine) -> Result<()> {
    let (writer, folder) = (Writer::start(survivor)?, site.folder().join(machine.name));
    drop(machine);
    std::fs::remove_dir_all(folder)?;
    writer.await_progress()?;
    writer.stop()?;
    must_have_all_files(survivor)
}
