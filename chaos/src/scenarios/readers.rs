//! Who reads which bytes after moves, restores, shares and publications. The oracle is in `chaos/access/`.

use std::process::Command;

use anyhow::Result;

use super::{Scenario, amount};
use crate::cluster::checked;
use crate::faults::needs;
use crate::python;
use crate::scenario::{Tier, Weight};

pub const CASES: Scenario = Scenario {
    name: "access-cases",
    about: "Fixed scripts of moves, restores, saves, revocations and publications expose no file and lose none.",
    run: |_| run("cases.py", with_chosen_cases),
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSENT: Scenario = Scenario {
    name: "access-consent",
    about: "dfsctl names who gains access by a move or a restore, and waits only on a terminal.",
    run: |_| run("consent.py", |command| command),
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const SEEDS: Scenario = Scenario {
    name: "access-seeds",
    about: "Four users take seeded steps in each kind of bucket. No reader gains a file unasked, and none vanishes unless a \
            step deletes it.",
    run: |_| {
        run("readers.py", |command| command.env("CHAOS_STEPS", amount("CHAOS_STEPS", 40, 300).to_string()))
    },
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const KEPT_SHARES: Scenario = Scenario {
    name: "kept-shares",
    about: "An editor's save keeps type, metadata, tags and ACL. Finishing a stopped move keeps the grants and links of \
            subfolders. A change of a bucket names the links that it ends.",
    run: |_| run("kept_shares.py", |command| command),
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const PUBLISHED: Scenario = Scenario {
    name: "access-published",
    about: "CIDs outlast moves, saves and the end of an outer folder, and end with their files. A restore and a list of pins \
            tell the truth about them.",
    run: |_| run("published.py", |command| command),
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const POLICY_GUIDE: Scenario = Scenario {
    name: "policy-guide",
    about: "The guide to IAM policies runs as printed, and its promises hold for dfsctl, REST and S3. dfsctl access names each \
            way to a file.",
    run: |_| run("policy_guide.py", |command| command),
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const DENIES: Scenario = Scenario {
    name: "access-denies",
    about: "A Deny in a bucket, IAM, key or session policy stops each request that it names, or the policy is refused.",
    run: |_| run("denies.py", with_chosen_cases),
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const PUBLIC: Scenario = Scenario {
    name: "access-public",
    about: "Nothing becomes public by an ACL or an upload link unless the owner allows it, and S3 reports what is public.",
    run: |_| {
        let mc = needs::installed("programs.sh", "chaos/s3/programs.txt")?.join("mc");
        run("public.py", |command| with_chosen_cases(command.env("MC", mc)))
    },
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const NARROW_KEYS: Scenario = Scenario {
    name: "access-narrow-keys",
    about: "A narrowed key reads and learns nothing beyond its folder and bucket. A restore to new readers needs consent.",
    run: |_| run("narrow_keys.py", with_chosen_cases),
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const DERIVED_FILES: Scenario = Scenario {
    name: "access-derived-files",
    about: "A conflict copy, an editor's backup and a download are no more open than their source.",
    run: |_| run("derived_files.py", with_chosen_cases),
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const REFUSALS: Scenario = Scenario {
    name: "access-refusals",
    about: "A command that would give access by the way is refused without the flag that names the gain.",
    run: |_| run("refusals.py", with_chosen_cases),
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

fn with_chosen_cases(command: &mut Command) -> &mut Command {
    let cases = std::env::var("CHAOS_CASES").unwrap_or_default();
    command.args(cases.split([',', ' ']).filter(|name| !name.is_empty()))
}

/// The script starts its own cluster. Its namespaces end all servers and mounts with it.
fn run(script: &str, adjust: impl FnOnce(&mut Command) -> &mut Command) -> Result<()> {
    let interpreter = python::for_mounts(true)?;
    needs::program(&["ip"], "iproute2")?;
    let node = needs::installed("programs.sh", "chaos/console/programs.txt")?;
    let inherited = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths([node].into_iter().chain(std::env::split_paths(&inherited)))?;
    let (mut isolated, scratch) = (Command::new("unshare"), tempfile::tempdir()?);
    isolated.args(["--net", "--pid", "--kill-child", "--mount-proc"]).arg(interpreter);
    let mut command = python::script_without_cluster(isolated, &format!("access/{script}"), scratch.path())?;
    command.env("PATH", path).env("HOME", scratch.path()).env_remove("DFSCTL_CONFIG");
    print!("{}", String::from_utf8(checked(script, adjust(&mut command).output()?)?)?);
    Ok(())
}
