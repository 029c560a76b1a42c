//! The cluster of this machine, for a dfsctl that was told of none: as root in a service without `HOME`, as another user, or on
//! another machine than the first.

use std::path::Path;

use dfsctl_kit::machine_config::admin_file;
pub(crate) use dfsctl_kit::machine_config::keyless_file;
use transport::Certificate;

use super::SETTINGS_DIR;
use super::install::setting;
use super::installed::InstalledServer;
use super::system::write_public;
use crate::{CliError, text_file};

const HEADER: &str =
    "# Written by `dfsctl pki renew` while this line is here. It has no key: use `dfsctl login`.\n";

pub(super) fn is_generated(file: &Path) -> bool {
    text_file::read(file).is_ok_and(|text| text.starts_with(HEADER))
}

/// A file that an operator has written stays.
pub(super) fn write(file: &Path, server: &InstalledServer, metadata: &[String]) -> Result<(), CliError> {
    let (identity, _) = Certificate::read(text_file::read(&server.cert)?.as_bytes())?;
    let new = [
        HEADER.to_owned(),
        setting("cluster_id", identity.cluster.to_string()),
        setting("metadata", metadata.to_vec()),
        setting("ca", server.ca.display().to_string()),
    ]
    .concat();
    let is_outdated = match text_file::read(file) {
        Ok(old) => old.starts_with(HEADER) && *old != new,
        Err(_) => !file.exists(),
    };
    if is_outdated && !metadata.is_empty() { write_public(file, &new) } else { Ok(()) }
}

/// Where people reach this machine's gateway, if `config` is this machine's and the gateway has a certificate of its own.
/// `configured` is the `web_url` of `config`, which set-up has written for the cluster's certificate.
pub fn public_web_url(config: &Path, configured: &str) -> Option<String> {
    if config != admin_file() && config != keyless_file() {
        return None;
    }
    let settings = text_file::read(&Path::new(SETTINGS_DIR).join("gateway.toml")).ok()?;
    let gateway: toml::Table = toml::from_str(&settings).ok()?;
    let names = |setting: &str| {
        let pem = text_file::read(Path::new(gateway.get(setting)?.as_str()?)).ok()?;
        transport::ca::host_names(pem.as_bytes()).ok()
    };
    // Any other host was chosen by an operator.
    let (host, port) =
        configured.strip_prefix("https://").and_then(|rest| rest.rsplit_once(':')).unwrap_or_default();
    if !configured.is_empty() && !names("cert")?.iter().any(|name| name == host.trim_matches(['[', ']'])) {
        return None;
    }
    match gateway.get("web_url").and_then(toml::Value::as_str) {
        Some(url) => Some(url.to_owned()),
        None if configured.is_empty() => None,
        None => covered_name(host, &names("public_cert")?).map(|name| format!("https://{name}:{port}")),
    }
}

/// `host` if a certificate with these names is good for it, or else the first of its names that is one host.
pub(crate) fn covered_name<'a>(host: &'a str, names: &'a [String]) -> Option<&'a str> {
    let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}")).unwrap_or_default();
    if names.iter().any(|name| name.eq_ignore_ascii_case(host) || name.eq_ignore_ascii_case(&wildcard)) {
        return Some(host);
    }
    names.iter().map(String::as_str).find(|name| !name.contains(['*', ':']))
}

#[cfg(test)]
mod tests {
    use dfs_types::{ClusterId, NodeId, SystemClock};
    use transport::{Authority, Identity, Role};

    use super::*;

    #[test]
    fn a_share_link_has_a_name_of_the_public_certificate() {
        let names = ["*.s3.example", "files.example"].map(str::to_owned);
        assert_eq!(covered_name("a.example", &names), Some("files.example"));
        assert_eq!(covered_name("a.s3.example", &names), Some("a.s3.example"));
        assert_eq!(covered_name("a.example", &names[..1]), None);
    }

    #[test]
    fn the_file_follows_the_members_and_has_no_key_and_an_operators_stays() {
        let (folder, clock, cluster) = (tempfile::tempdir().unwrap(), SystemClock::new(), ClusterId([1; 16]));
        let at = |name: &str| folder.path().join(name);
        let authority = Authority::create(cluster, &clock).unwrap();
        let identity = Identity::new(cluster, Role::Gateway, NodeId::new("g1").unwrap());
        std::fs::write(at("ca"), authority.cert_pem()).unwrap();
        std::fs::write(at("cert"), authority.issue(&identity, &[], &clock).unwrap().cert_pem).unwrap();
        let settings = ["ca", "cert", "key"].map(|name| setting(name, at(name).display().to_string()));
        std::fs::write(at("gateway.toml"), settings.concat()).unwrap();
        let (server, file) = (InstalledServer::read(&at("gateway.toml")).unwrap(), at("dfsctl.toml"));
        for member in ["a:1", "b:1"] {
            write(&file, &server, &[member.to_owned()]).unwrap();
            let config = dfs_client::Config::from_file(&file).unwrap();
            assert!(config.cluster_id == cluster && config.metadata == [member] && config.api_key.is_empty());
        }
        std::fs::write(&file, "# mine\n").unwrap();
        write(&file, &server, &["c:1".to_owned()]).unwrap();
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "# mine\n");
    }
}
