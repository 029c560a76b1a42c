//! Servers are started with bad keys, files and settings. `chaos/src/abuse/starts/mod.rs` says where everything is.

use anyhow::{Context as _, Result};

use super::{Context, Scenario};
use crate::abuse::rows::{self, Part};
use crate::abuse::starts::{Starts, keys, segments, webhooks};
use crate::cluster::{Cluster, ClusterOptions};

pub const ABUSE_STARTS: Scenario = Scenario {
    name: "abuse-starts",
    about: "Servers are started with bad keys, changed segments, and webhooks that lead inside. They refuse or notice \
            it, and all files stay as they are.",
    run: abuse_starts,
    ..Scenario::DEFAULT
};

fn abuse_starts(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).set("DFS_BACKGROUND_MS", 100))?;
    scenario(context, &cluster).with_context(|| cluster.log_tails(12))
}

fn scenario(context: &Context, cluster: &Cluster) -> Result<()> {
    let mut starts = Starts::new(cluster, context.seed)?;
    segments::edited(&mut starts)?;
    segments::replaced(&mut starts)?;
    keys::certificates(&mut starts)?;
    keys::master_keys(&mut starts)?;
    webhooks::leading_inside(&mut starts)?;
    rows::are_held(Part::Starts, &starts.tried)
}
