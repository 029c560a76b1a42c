//! The web console in a real browser. Every journey also fails at a violation of axe's rules or of the Content Security Policy.

use anyhow::Result;

use super::{Context, Scenario, amount};
use crate::browser::Browser;
use crate::cluster::{Cluster, ClusterOptions};
use crate::identity_provider::{IdentityProvider, NAME, PASSWORD};

pub const CONSOLE_FILES: Scenario = Scenario {
    name: "console-files",
    about: "A folder is uploaded across a reload and a killed gateway, and shared. A second browser sees changes, both edit one \
            file, and neither edit is lost. Files are moved, deleted, restored, zipped and published.",
    run: files,
};

pub const CONSOLE_SHARING: Scenario = Scenario {
    name: "console-sharing",
    about: "An editor restores versions and cannot purge them. Sharing one file asks before it opens the bucket. A folder that is \
            moved or deleted loses its share links.",
    run: sharing,
};

pub const CONSOLE_OPERATOR: Scenario = Scenario {
    name: "console-operator",
    about: "An administrator manages users, keys, quotas and buckets in the browser, searches the audit log, and watches the \
            repair after a node is killed.",
    run: operator,
};

pub const CONSOLE_ABUSE: Scenario = Scenario {
    name: "console-abuse",
    about: "Hostile names, HTML and SVG uploads and a page on another port achieve nothing. Every route of the console refuses \
            other origins and callers without the right.",
    run: abuse,
};

pub const CONSOLE_SSO: Scenario = Scenario {
    name: "console-sso",
    about: "A browser logs in to the console through a real OpenID Connect provider.",
    run: sso,
};

pub const CONSOLE_SCALE: Scenario = Scenario {
    name: "console-scale",
    about: "The page stays small in a folder of many keys, and jumps to any name.",
    run: scale,
};

fn small_cluster() -> ClusterOptions {
    ClusterOptions::default().metadata(1).gateways(1)
}

fn files(_: &Context) -> Result<()> {
    let parts = amount("CHAOS_CONSOLE_PARTS", 6, 64);
    Browser::install()?.journey(&Cluster::start(&small_cluster())?, "files", &[parts.to_string()])
}

fn sharing(_: &Context) -> Result<()> {
    Browser::install()?.journey(&Cluster::start(&small_cluster().chunk_servers(1))?, "sharing", &[])
}

fn scale(_: &Context) -> Result<()> {
    let keys = amount("CHAOS_CONSOLE_KEYS", 500, 10_000);
    Browser::install()?.journey(
        &Cluster::start(&small_cluster().chunk_servers(1))?,
        "scale",
        &[keys.to_string()],
    )
}

fn operator(_: &Context) -> Result<()> {
    let options = small_cluster()
        .chunk_servers(4)
        .set("DFS_NODE_SUSPECT_MS", 3000)
        .set("DFS_NODE_DOWN_MS", 5000)
        .set("DFS_REPAIR_DELAY_MS", 500)
        .set("DFS_SCRUB_IDLE_MS", 500);
    Browser::install()?.journey(&Cluster::start(&options)?, "operator", &[])
}

fn abuse(_: &Context) -> Result<()> {
    let methods = include_str!("../../../gateway/src/console/methods.txt").lines().map(str::to_owned);
    Browser::install()?.journey(&Cluster::start(&small_cluster())?, "abuse", &methods.collect::<Vec<_>>())
}

fn sso(_: &Context) -> Result<()> {
    let browser = Browser::install()?;
    let cluster = Cluster::start(&small_cluster().chunk_servers(1).set("DFS_CONSOLE_PROVIDERS", NAME))?;
    let console = cluster.process("g1")?.addresses["console"].replace("127.0.0.1", "localhost");
    let provider = IdentityProvider::start(&format!("http://{console}/oidc/{NAME}"))?;
    let setting = ("DFS_OIDC_PROVIDERS_FILE".to_owned(), provider.settings_file().display().to_string());
    cluster.stop_process("m1")?;
    cluster.start_with(&["m1".to_owned()], &[setting])?;
    browser.journey(&cluster, "sso", &[PASSWORD.to_owned()])
}
