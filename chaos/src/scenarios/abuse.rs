//! People who mean harm call a cluster. What they may not do is refused and changes nothing, and the audit log has it. What the
//! same request does for those who may is checked beside it. `chaos/src/abuse/mod.rs` says where everything is.

use std::time::Duration;

use anyhow::{Context as _, Result};

use super::{Context, Scenario};
use crate::abuse::world::World;
use crate::abuse::{
    doors, evidence, expired, guesses, hold, inputs, methods, routes, rows, servers, tenants, texts, tokens,
    wire,
};
use crate::cluster::{Cluster, ClusterOptions};
use crate::ledger::Ledger;

pub const ABUSE: Scenario = Scenario {
    name: "abuse",
    about: "Every route and method is called by everybody who may not, and with bad input. All is refused, nothing changes, \
            and the audit log has it.",
    run: abuse,
    ..Scenario::DEFAULT
};

fn abuse(context: &Context) -> Result<()> {
    // Not compressed, so that a key would be seen in a backup. Requests are sent once, as no client library would, so one that
    // is under way when the lead changes would have another answer.
    let options = ClusterOptions::default().set("DFS_STATE_COMPRESSION", "none").patient_members();
    let cluster = Cluster::start(&options)?;
    scenario(context, &cluster).with_context(|| cluster.log_tails(12))
}

fn scenario(context: &Context, cluster: &Cluster) -> Result<()> {
    let ledger = Ledger::new(cluster, context.seed)?;
    ledger.put_some("before")?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let world = runtime.block_on(World::make(cluster))?;
    // No copy is made from now on, so the disks of the chunk servers stay as they are.
    cluster.no_deficits(Duration::from_secs(60))?;
    runtime.block_on(async {
        tenants::by_others(&world).await?;
        let mut cases = routes::cases(&world).await?;
        cases.extend(methods::cases(&world).await?);
        cases.extend(inputs::cases(&world).await?);
        hold(&world, &cases).await?;
        hold(&world, &tokens::cases(&world).await?).await?;
        guesses::passwords(&world).await?;
        wire::handshakes(&world).await?;
        servers::certificates(&world).await?;
        expired::certificates(&world).await?;
        servers::grants(&world).await?;
        wire::framing(&world).await?;
        texts::stored_texts(&world).await?;
        doors::strangers(&world).await?;
        doors::other_origins(&world).await?;
        doors::ended_rights(&world).await?;
        tenants::by_owner(&world).await
    })?;
    evidence::no_key_is_left_behind(&world)?;
    evidence::refusals_are_recorded(&world)?;
    rows::are_held(rows::Part::Requests, &world.tried.borrow())?;
    ledger.check()
}
