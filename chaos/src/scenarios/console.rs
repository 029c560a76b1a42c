//! The web console in a real browser. Every journey also fails at a violation of axe's rules or of the Content Security Policy.

use anyhow::Result;

use super::{Context, Scenario, amount};
use crate::browser::Browser;
use crate::cluster::{Cluster, ClusterOptions};
use crate::faults::needs;
use crate::identity_provider::{IdentityProvider, NAME, PASSWORD};
use crate::scenario::{Tier, Weight};

pub const CONSOLE_FILES: Scenario = Scenario {
    name: "console-files",
    about: "A folder is uploaded across a reload and a killed gateway, and shared. A second browser sees changes, both edit one \
            file, and neither edit is lost. Files are moved, deleted, restored, zipped and published.",
    run: files,
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_SHARING: Scenario = Scenario {
    name: "console-sharing",
    about: "An editor restores versions and cannot purge them. Sharing one file asks before it opens the bucket. The links of a \
            folder that is moved or deleted do not give the next of its name.",
    run: |_| journey("sharing", &small_cluster().chunk_servers(1)),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_OPERATOR: Scenario = Scenario {
    name: "console-operator",
    about: "The console's first load is small, and uploads keep to a quota that is set in the browser.",
    run: |_| journey("operator", &watchful_cluster()),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_ABUSE: Scenario = Scenario {
    name: "console-abuse",
    about: "Hostile names, HTML and SVG uploads and a page on another port achieve nothing. Every route of the console refuses \
            other origins and callers without the right.",
    run: abuse,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_SSO: Scenario = Scenario {
    name: "console-sso",
    about: "A browser logs in to the console through a real OpenID Connect provider.",
    run: sso,
    ..Scenario::DEFAULT
};

pub const CONSOLE_SCALE: Scenario = Scenario {
    name: "console-scale",
    about: "The page stays small in a folder of many keys, and jumps to any name.",
    run: scale,
    ..Scenario::DEFAULT
};

pub const CONSOLE_FINDING: Scenario = Scenario {
    name: "console-finding",
    about: "Folders are sorted, searched and selected in, by mouse and by keyboard, also with thousands of entries.",
    run: |_| journey("finding", &small_cluster().chunk_servers(1)),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_VIEWING: Scenario = Scenario {
    name: "console-viewing",
    about: "Photos get thumbnails and a viewer. PDF, Markdown, CSV and text are shown, and hostile files run no script.",
    run: |_| journey("viewing", &small_cluster().chunk_servers(1)),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_MOVING: Scenario = Scenario {
    name: "console-moving",
    about: "Selections are moved, copied, deleted, restored and purged. An interrupted operation is finished or undone.",
    run: |_| journey("moving", &small_cluster().chunk_servers(1)),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_GRANTING: Scenario = Scenario {
    name: "console-granting",
    about: "Folders are shared with users and groups, who see nothing else and no button that they may not use.",
    run: |_| journey("granting", &small_cluster().chunk_servers(1)),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_OWNING: Scenario = Scenario {
    name: "console-owning",
    about: "Shares give nothing that was moved away, follow renames, and end with their folder. An owner ends any link and sets \
            rules for new ones. An upload link says who will read.",
    run: |_| journey("owning", &small_cluster().chunk_servers(1)),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_RECIPIENT: Scenario = Scenario {
    name: "console-recipient",
    about: "Visitors without an account open share links, and send files through upload links.",
    run: |_| journey("recipient", &small_cluster().chunk_servers(1)),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_RUNNING: Scenario = Scenario {
    name: "console-running",
    about: "An administrator watches the cluster while chunk servers and the only metadata server die and return.",
    run: |_| journey("running", &watchful_cluster()),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_SETTINGS: Scenario = Scenario {
    name: "console-settings",
    about: "The rules of a bucket, invitations, keys and the audit log are managed in the browser.",
    run: |_| journey("settings", &small_cluster()),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_SAVING: Scenario = Scenario {
    name: "console-saving",
    about: "A Save that fails changes nothing, and a stale form erases nothing. Links and Denies that a change ends are named first.",
    run: |_| journey("saving", &small_cluster().chunk_servers(1)),
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_HISTORY: Scenario = Scenario {
    name: "console-history",
    about: "An erasure-coded file shows its copies and is proven. A folder is browsed and restored as of a moment.",
    run: |_| journey("history", &watchful_cluster()),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_EVERYDAY: Scenario = Scenario {
    name: "console-everyday",
    about: "Double clicks, reloads, renames under an open editor, outages and odd values in forms do what users expect.",
    run: |_| journey("everyday", &small_cluster().chunk_servers(1)),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CONSOLE_DOWNLOADS: Scenario = Scenario {
    name: "console-downloads",
    about: "A link gives twenty downloads over HTTPS, with a trusted certificate and with one that the visitor has accepted by hand.",
    run: downloads,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

fn small_cluster() -> ClusterOptions {
    ClusterOptions::default().metadata(1).gateways(1)
}

/// It notices a dead node within seconds, and has a spare one for three copies or erasure code 2+1.
fn watchful_cluster() -> ClusterOptions {
    small_cluster()
        .chunk_servers(4)
        .set("DFS_NODE_SUSPECT_MS", 3000)
        .set("DFS_NODE_DOWN_MS", 5000)
        .set("DFS_REPAIR_DELAY_MS", 500)
        .set("DFS_SCRUB_IDLE_MS", 500)
}

fn journey(name: &str, options: &ClusterOptions) -> Result<()> {
    Browser::install()?.journey(&Cluster::start(options)?, name, &[])
}

fn files(_: &Context) -> Result<()> {
    let parts = amount("CHAOS_CONSOLE_PARTS", 6, 64);
    Browser::install()?.journey(&Cluster::start(&small_cluster())?, "files", &[parts.to_string()])
}

fn downloads(_: &Context) -> Result<()> {
    needs::file(&["/usr/bin/certutil"], "libnss3-tools")?;
    journey("downloads", &small_cluster().chunk_servers(1))
}

fn scale(_: &Context) -> Result<()> {
    let keys = amount("CHAOS_CONSOLE_KEYS", 500, 12_000);
    Browser::install()?.journey(
        &Cluster::start(&small_cluster().chunk_servers(1))?,
        "scale",
        &[keys.to_string()],
    )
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
