//! Helia reads published content over HTTP. It knows the address of a gateway, and checks every block.

use std::path::Path;

use anyhow::{Context as _, Result};
use ipfs_content::Profile;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::content;
use crate::peers::Programs;
use crate::published::{add, same_files, write_site};

pub const IPFS_HELIA: Scenario = Scenario {
    name: "ipfs-helia",
    about: "Helia, which knows nothing but a gateway's address, reads a file and a folder and verifies all blocks.",
    run,
    ..Scenario::DEFAULT
};

const LARGE: u64 = 10 << 20;

fn run(context: &Context) -> Result<()> {
    let programs = Programs::install()?;
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).gateways(1))?;
    cluster.dfsctl(["bucket", "create", "open"])?;
    let (site, large) = (cluster.scratch().join("site"), cluster.scratch().join("large"));
    write_site(&site, context.seed)?;
    content::write_file(&large, context.seed, "large", LARGE)?;
    let text = |path: &Path| path.display().to_string();
    let gateway = cluster.role("gateway")?.into_iter().next().context("a gateway")?;
    for profile in Profile::ALL {
        let to = format!("dfs://open/{}/", profile.name());
        let cids = add(&cluster, &["--profile", profile.name(), "--to", &to, &text(&site), &text(&large)])?;
        let places =
            ["site", "large"].map(|name| cluster.scratch().join(format!("{}-{name}", profile.name())));
        let mut helia = programs.node("over-http.js");
        helia.arg(format!("https://{}", gateway.addresses["web"])).env("NODE_EXTRA_CA_CERTS", cluster.ca()?);
        for (cid, place) in cids.iter().zip(&places) {
            helia.arg(cid).arg(place);
        }
        checked("Helia", helia.output()?).with_context(|| cluster.log_tails(12))?;
        same_files(&site, &places[0])?;
        content::check_file(&places[1], context.seed, "large", LARGE)?;
    }
    Ok(())
}
