//! A cluster of one machine loses disks and grows, while an S3 client writes.

pub mod disks;
pub mod growing;
pub mod grown_serve;

use anyhow::{Result, ensure};

use super::PATIENCE;
use crate::machines::Machine;
use crate::wait::until;

const S3_ENV: &str = "/etc/dfs/admin/s3.env";
/// It retries nothing, so every refusal shows.
const CURL: &str = "curl -sS --fail-with-body -m 60 --cacert $SHARED/ca.pem --aws-sigv4 aws:amz:us-east-1:s3 \
                    -u $AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY -H x-amz-content-sha256:UNSIGNED-PAYLOAD";

/// A new file system on a loop device, which ends with the machine.
fn mount_new_disk(machine: &Machine, dir: &str) -> Result<()> {
    let line = format!(
        "image=$(mktemp -p $SHARED); truncate -s 16G $image; mkfs.ext4 -q -T largefile -J size=16 $image; mkdir -p '{dir}'; \
         mount -o loop,noinit_itable $image '{dir}'; rm $image"
    );
    machine.run(&line).map(drop)
}

/// Puts files through the gateway of its machine, and keeps those that were acknowledged.
struct Writer<'m>(&'m Machine);

impl<'m> Writer<'m> {
    /// Makes the bucket. The S3 key and the CA are those of this moment, for all that follows.
    fn first(machine: &'m Machine, s3_env: &str) -> Result<Self> {
        machine.run(&format!(
            ". {s3_env}; cp {s3_env} $SHARED/s3.env; cp $AWS_CA_BUNDLE $SHARED/ca.pem; rm -rf $SHARED/acknowledged; \
             mkdir $SHARED/acknowledged; {CURL} -X PUT https://{}.example:9000/photos",
            machine.name
        ))?;
        Self::start(machine)
    }

    fn start(machine: &'m Machine) -> Result<Self> {
        machine.run(&format!(
            ". $SHARED/s3.env; cd $SHARED; touch writing; exec 9>writer.lock; flock 9
             while test -e writing; do
               name=$(date +%s%N); head -c $((RANDOM * 3 + 1)) /dev/urandom >next
               if {CURL} -T next https://{}.example:9000/photos/$name; then mv next acknowledged/$name; fi; sleep 0.2
             done >refusals 2>&1 &",
            machine.name
        ))?;
        let writer = Self(machine);
        writer.await_progress().map(|()| writer)
    }

    fn await_progress(&self) -> Result<()> {
        let count = "ls $SHARED/acknowledged | wc -l";
        let before: u32 = self.0.run(count)?.trim().parse()?;
        let line = format!("tail -n 2 $SHARED/refusals >&2; test $({count}) -ge {}", before + 5);
        until("five more puts", PATIENCE, || self.0.run(&line).map(drop))
    }

    /// Returns what the failed puts have said.
    fn stop(self) -> Result<String> {
        self.0.run("cd $SHARED; rm writing; flock writer.lock cat refusals")
    }
}

/// Reads every acknowledged file through this machine's gateway.
fn must_have_all_files(machine: &Machine) -> Result<()> {
    let line = format!(
        ". $SHARED/s3.env; rm -rf read; mkdir read; cd read; \
         {CURL} --fail-early --remote-name-all $(ls $SHARED/acknowledged | sed 's|^|https://{}.example:9000/photos/|')",
        machine.name
    );
    until("all files to be read", PATIENCE, || machine.run(&line))?;
    machine.run("diff -r read $SHARED/acknowledged >&2").map(drop)
}

fn must_have_members(machine: &Machine, expected: &[&str]) -> Result<()> {
    let status = machine.json("dfsctl cluster status")?;
    let members = || status["members"].as_array().into_iter().flatten();
    let are_voters = members().all(|member| member["role"] != "learner");
    ensure!(are_voters && members().map(|member| &member["name"]).eq(expected), "{}", status["members"]);
    Ok(())
}
