//! A real OpenID Connect provider on loopback: oidc-provider from npm, set up by `chaos/sso/provider.js`.
//!
//! Its login page has the inputs `login` and `password` and one submit button. `ann` and `bob` become users, `olga` an
//! administrator, and `guest` is refused. `ann` also joins the group `designers`, if the cluster has it.

use std::fs::Permissions;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use tempfile::TempDir;

use crate::ended;
use crate::faults::needs;
use crate::peers::Script;

/// Of the provider in the settings file.
pub const NAME: &str = "company";
/// Of every user.
pub const PASSWORD: &str = "correct horse";
/// With characters that HTTP Basic authentication has to encode.
const CLIENT_SECRET: &str = "a+secret:of/the client%";

/// It ends when this is dropped.
pub struct IdentityProvider {
    pub issuer: String,
    _process: Script,
    folder: TempDir,
}

impl IdentityProvider {
    /// Installs what is not in the build cache yet.
    pub fn start(redirect_uri: &str) -> Result<Self> {
        let programs = needs::installed("programs.sh", "chaos/sso/programs.txt")?;
        let packages = needs::installed("npm.sh", "chaos/sso")?;
        let folder = tempfile::Builder::new().prefix("dfs-chaos-").tempdir()?;
        ended::remember(folder.path());
        let (script, secret) = (folder.path().join("provider.mjs"), folder.path().join("client-secret"));
        symlink(packages.join("node_modules"), folder.path().join("node_modules"))?;
        std::fs::copy(Path::new(env!("CARGO_MANIFEST_DIR")).join("sso/provider.js"), &script)?;
        std::fs::write(&secret, CLIENT_SECRET)?;
        std::fs::set_permissions(&secret, Permissions::from_mode(0o600))?;

        let mut node = Command::new(programs.join("node"));
        node.arg(script).args([redirect_uri, CLIENT_SECRET, PASSWORD]);
        let mut process = Script::start(node)?;
        let issuer = process.line()?;
        let settings = format!(
            r#"[{NAME}]
issuer = {issuer:?}
client_id = "distribute"
client_secret_file = {secret:?}
redirect_uri = {redirect_uri:?}
new_user_groups = ["staff"]
admin_groups = ["operators"]
groups = {{ design = "designers" }}
sts_audiences = ["distribute"]
"#
        );
        let provider = Self { issuer, _process: process, folder };
        std::fs::write(provider.settings_file(), settings)?;
        Ok(provider)
    }

    /// For `DFS_OIDC_PROVIDERS_FILE`. Metadata servers read it when they start.
    pub fn settings_file(&self) -> PathBuf {
        self.folder.path().join("providers.toml")
    }
}
