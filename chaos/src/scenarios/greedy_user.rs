//! One user takes all that the servers give. Another one works beside it, and a lost copy is made again.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dfs_client::{Client, Config, PutOptions};
use tokio::runtime::Runtime;

use super::{Context, Scenario, rounds};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::disks;
use crate::greedy::{self, Greedy};
use crate::scenario::Weight;
use crate::wait::until;

pub const GREEDY_USER: Scenario = Scenario {
    name: "greedy-user",
    about: "One user opens thousands of requests, plans chunks that never come and holds puts open. Another \
            user's puts and gets go on, and so does the repair of lost copies.",
    run: greedy_user,
    weight: Weight::Alone,
    ..Scenario::DEFAULT
};

/// Three chunks.
const LARGE: usize = 10 << 20;
const SMALL: usize = 1_000;
/// The longest put or get beside the greedy user, on a machine with two cores that runs all servers too.
const LONGEST: Duration = Duration::from_secs(20);
const REPAIRED: Duration = Duration::from_secs(120);

/// A user who puts files, reads them, and notes how long that takes.
struct Ann {
    runtime: Runtime,
    client: Client,
    seed: u64,
    files: u64,
    times: Vec<[Duration; 4]>,
}

const WHAT: [&str; 4] = ["put 10 MiB", "get 10 MiB", "put 1 kB", "get 1 kB"];

impl Ann {
    fn new(cluster: &Cluster, seed: u64, api_key: String) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let mut config = Config::from_file(cluster.data_dir().join("dfsctl.toml"))?;
        config.api_key = api_key.into();
        let client = runtime.block_on(Client::connect(config))?;
        Ok(Self { runtime, client, seed, files: 0, times: Vec::new() })
    }

    fn round(&mut self) -> Result<()> {
        let mut times = [Duration::ZERO; 4];
        for (place, length) in [(0, LARGE), (2, SMALL)] {
            self.files += 1;
            let path = format!("/ann/{}", self.files);
            let content = content::bytes(self.seed, &path, length);
            let begun = Instant::now();
            let put = self.client.put(&path, content.clone(), PutOptions::default());
            self.runtime.block_on(put).with_context(|| format!("{path}: {}", WHAT[place]))?;
            times[place] = begun.elapsed();
            let begun = Instant::now();
            let back = self.runtime.block_on(self.client.read(path.as_str()));
            let back = back.with_context(|| format!("{path}: {}", WHAT[place + 1]))?;
            times[place + 1] = begun.elapsed();
            ensure!(back == content, "{path}: other bytes came back");
        }
        self.times.push(times);
        Ok(())
    }

    /// Prints the figures since the last time, and answers the longest.
    fn report(&mut self, when: &str) -> Duration {
        let times = std::mem::take(&mut self.times);
        let mut longest = Duration::ZERO;
        for (place, what) in WHAT.iter().enumerate() {
            let mut of: Vec<_> = times.iter().map(|times| times[place].as_secs_f64()).collect();
            of.sort_by(f64::total_cmp);
            let (median, most) = (of[of.len() / 2], of[of.len() - 1]);
            println!("  {when}: {what}: median {median:.3} s, longest {most:.3} s of {}", of.len());
            longest = longest.max(Duration::from_secs_f64(most));
        }
        longest
    }
}

fn greedy_user(context: &Context) -> Result<()> {
    let options = ClusterOptions::default()
        .chunk_servers(4)
        .set("DFS_CAPACITY", 4u64 << 30)
        .set("DFS_SEGMENT_BYTES", 64 << 20)
        .set("DFS_BACKGROUND_MS", 100)
        .set("DFS_NODE_SUSPECT_MS", 2000)
        .set("DFS_NODE_DOWN_MS", 4000)
        .set("DFS_REPAIR_DELAY_MS", 500);
    let cluster = Cluster::start(&options)?;
    scenario(context, &cluster).with_context(|| cluster.log_tails(12))
}

fn scenario(context: &Context, cluster: &Cluster) -> Result<()> {
    let user = |name: &str| -> Result<String> {
        let file = cluster.scratch().join(format!("{name}.key"));
        cluster.dfsctl(["user", "add", name, "--key-file", &file.display().to_string()])?;
        let key = std::fs::read_to_string(file)?.trim().to_owned();
        cluster.dfsctl(["bucket", "create", name])?;
        cluster.dfsctl(["bucket", "set", name, "--owner", name])?;
        Ok(key)
    };
    let mut ann = Ann::new(cluster, context.seed, user("ann")?)?;
    let key = user(greedy::BUCKET)?;
    let count = rounds("CHAOS_GREEDY_ROUNDS", 8);
    for _ in 0..count {
        ann.round()?;
    }
    ann.report("alone");

    let greedy = Greedy::start(cluster, &key)?;
    until("the greedy user to have planned all room and to hold puts", Duration::from_secs(60), || {
        let sum = greedy.sum();
        ensure!(sum.plans_without_room > 0 && sum.held_puts > 100 && sum.requests > 1_000, "{sum:?}");
        Ok(())
    })?;
    for _ in 0..count {
        ann.round()?;
    }
    let beside = ann.report("beside the greedy user");

    // A chunk server is lost. Its copies are counted on the disks, because the cluster may notice the loss and mend it
    // between two questions.
    let victim = format!("n{}", 1 + content::number(context.seed, "victim", 4));
    cluster.kill_and_wait(&victim)?;
    let killed = Instant::now();
    let on_others = disks::copies(cluster, &[&victim])?.into_iter();
    let lost: Vec<_> = on_others.filter(|(_, copies)| *copies < 3).map(|(chunk, _)| chunk).collect();
    ensure!(!lost.is_empty(), "{victim} had no copy");
    loop {
        ann.round()?;
        let on_others = disks::copies(cluster, &[&victim])?;
        let lacking = lost.iter().filter(|chunk| on_others.get(*chunk) != Some(&3)).count();
        if lacking == 0 {
            break;
        }
        ensure!(killed.elapsed() < REPAIRED, "{lacking} of {} chunks still lack a copy", lost.len());
    }
    println!(
        "  {} chunks lacked a copy on {victim}, and had it again {:.1} s after the loss",
        lost.len(),
        killed.elapsed().as_secs_f64()
    );
    let during = ann.report("during the repair");
    let sum = greedy.sum();
    println!(
        "  the greedy user: {} requests, {} refused; {} MiB planned, {} plans found no room; {} puts held open",
        sum.requests, sum.refused, sum.planned_mib, sum.plans_without_room, sum.held_puts
    );
    let longest = beside.max(during);
    ensure!(longest <= LONGEST, "one put or get of ann took {:.1} s", longest.as_secs_f64());
    Ok(())
}
