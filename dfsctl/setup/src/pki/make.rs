//! Makes the authority, keys and certificates. `dfsctl dev` uses it too.

use std::net::IpAddr;
use std::path::Path;

use chunk_format::keys::{master_line, random_secret};
use dfs_types::ids::hex;
use dfs_types::{ClusterId, Entropy, OsEntropy, PrincipalId, SystemClock};
use transport::ca::Authority;
use transport::{Certificate, Identity, Role, Tls, TransportError};
use zeroize::Zeroizing;

use super::folder::{Folder, read};
use super::master_key;
use super::names::ServerName;
use crate::{CliError, Exit};

/// What to do if a certificate exists already.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Existing {
    Refuse,
    Keep,
    Renew,
}

/// The secrets of a new cluster, as the lines of their files.
pub struct Secrets {
    pub authority: Authority,
    pub master_key: Zeroizing<String>,
    pub admin_key: Zeroizing<String>,
}

impl Secrets {
    pub fn draw() -> Result<Self, CliError> {
        let (clock, entropy) = (SystemClock::new(), OsEntropy);
        let authority = Authority::create(ClusterId::generate(&clock, &entropy), &clock).map_err(failed)?;
        let line = master_line(1, &random_secret(&entropy));
        Ok(Self {
            authority,
            master_key: Zeroizing::new(format!("{}\n", *line)),
            admin_key: draw_admin_key(),
        })
    }
}

/// The line of a file with which metadata servers make their first user.
pub(crate) fn draw_admin_key() -> Zeroizing<String> {
    let secret = Zeroizing::new(OsEntropy.array::<32>());
    let principal = PrincipalId::generate(&SystemClock::new(), &OsEntropy);
    Zeroizing::new(format!("dfs_{}_{}\n", hex(principal.as_bytes()), *Zeroizing::new(hex(secret.as_slice()))))
}

/// A folder that has only the three files of a recovery kit gets a key for the empty cluster that takes a backup.
pub(super) fn missing_admin_key(folder: &Folder) -> Result<(), CliError> {
    let file = folder.authority_dir().join("admin.key");
    if file.exists() || folder.client().exists() || check_unused(folder).is_err() {
        return Ok(());
    }
    crate::private_file::replace(&file, draw_admin_key().as_bytes(), crate::private_file::OWNER)
}

/// Refuses a folder that has a cluster's certificates while its `authority/` is kept offline. A new master key beside them
/// would be taken for that cluster's.
pub(super) fn check_unused(folder: &Folder) -> Result<(), CliError> {
    let entries = std::fs::read_dir(folder.root())
        .map_err(|error| CliError::io(format!("reading {}", folder.root().display()), error))?;
    let certificates = entries.flatten().map(|entry| entry.path()).filter(|dir| previous(dir).is_some());
    let Some(dir) = certificates.min() else { return Ok(()) };
    let hint =
        format!("put that cluster's {} back, or name another folder", folder.authority_dir().display());
    Err(is_there(&dir.join("cert.pem"), &hint))
}

/// A new cluster's `authority/`.
pub(super) fn authority(folder: &Folder) -> Result<Authority, CliError> {
    let secrets = Secrets::draw()?;
    let ca_key = Zeroizing::new(secrets.authority.key_pem());
    folder.write_authority(&[
        ("ca.key", ca_key.as_bytes()),
        ("master.key", secrets.master_key.as_bytes()),
        ("admin.key", secrets.admin_key.as_bytes()),
        ("ca.pem", secrets.authority.cert_pem().as_bytes()),
    ])?;
    Ok(secrets.authority)
}

/// The folder `client/`: what dfsctl needs.
pub(super) fn client(folder: &Folder, authority: &Authority, servers: &[ServerName]) -> Result<(), CliError> {
    let dir = folder.client();
    folder.make(&dir)?;
    folder.copy("ca.pem", &dir)?;
    folder.copy("admin.key", &dir)?;
    let config = dir.join("dfsctl.toml");
    if config.exists() {
        return Ok(());
    }
    let addresses: Vec<String> =
        servers.iter().filter(|s| s.is_metadata()).map(|s| format!("{:?}", s.address())).collect();
    let text = format!(
        "cluster_id = \"{}\"\nmetadata = [{}]\nca = \"ca.pem\"\napi_key_file = \"admin.key\"\n",
        authority.cluster(),
        addresses.join(", ")
    );
    folder.write(&config, text.as_bytes())
}

/// Changes to the names of a certificate, beside the server's host and the names of the certificate that it replaces.
#[derive(Default)]
pub(super) struct HostNames<'a> {
    pub also: &'a [String],
    pub without: &'a [String],
}

/// What is in a server's folder now.
pub(super) struct Contents {
    /// The names of the certificate, if it was made now.
    pub new_names: Option<Vec<String>>,
    /// The newest generation in `master.key`, for a metadata server.
    pub master_generation: Option<u32>,
}

/// Refuses a server whose certificate exists, unless it may be kept or replaced, and one whose folder is of another role.
pub(super) fn check_folder(folder: &Folder, server: &ServerName, existing: Existing) -> Result<(), CliError> {
    let dir = folder.server(server.id.as_str());
    if existing == Existing::Refuse && dir.join("cert.pem").exists() {
        return Err(is_there(&dir, "`dfsctl pki issue --renew` replaces it"));
    }
    let certified = previous(&dir).map(|(identity, _)| identity.role);
    let role = certified.or_else(|| dir.join("master.key").exists().then_some(Role::MetadataServer));
    let Some(role) = role.filter(|role| *role != server.role) else { return Ok(()) };
    let flag = match role {
        Role::MetadataServer => "--metadata",
        Role::ChunkServer => "--chunk-server",
        Role::Gateway => "--gateway",
    };
    let message = format!("{} is a {role}, not a {}", server.id, server.role);
    Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }
        .with_hint(format!("name it with {flag}; to change its role, move {} away first", dir.display())))
}

/// The identity and the host names of the certificate in `dir`. None if there is no readable one.
fn previous(dir: &Path) -> Option<(Identity, Vec<String>)> {
    let pem = std::fs::read(dir.join("cert.pem")).ok()?;
    Some((Certificate::read(&pem).ok()?.0, transport::ca::host_names(&pem).ok()?))
}

fn same_host(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b) || a.parse::<IpAddr>().is_ok_and(|a| b.parse() == Ok(a))
}

/// A server's folder.
pub(super) fn server(
    folder: &Folder,
    authority: &Authority,
    server: &ServerName,
    hosts: &HostNames<'_>,
    existing: Existing,
) -> Result<Contents, CliError> {
    let dir = folder.server(server.id.as_str());
    let (cert, key) = (dir.join("cert.pem"), dir.join("key.pem"));
    let identity = Identity::new(authority.cluster(), server.role, server.id.clone());
    folder.make(&dir)?;
    folder.copy("ca.pem", &dir)?;
    let mut master_generation = None;
    if server.is_metadata() {
        master_generation = Some(master_key::hand_out(folder, &dir)?);
        folder.copy("admin.key", &dir)?;
    }
    if existing == Existing::Keep && cert.exists() && key.exists() {
        check_pair(authority, &cert, &key, &identity)?;
        return Ok(Contents { new_names: None, master_generation });
    }
    let kept = previous(&dir).filter(|(old, _)| *old == identity).map(|(_, names)| names).unwrap_or_default();
    let mut names = vec![server.host.clone()];
    for name in kept.iter().chain(hosts.also) {
        if !names.iter().chain(hosts.without).any(|other| same_host(name, other)) {
            names.push(name.clone());
        }
    }
    let issued = authority.issue(&identity, &names, &SystemClock::new()).map_err(failed)?;
    folder.write(&key, Zeroizing::new(issued.key_pem).as_bytes())?;
    folder.write(&cert, issued.cert_pem.as_bytes())?;
    Ok(Contents { new_names: Some(names), master_generation })
}

/// Whether the pair that is there is this authority's for this server.
fn check_pair(authority: &Authority, cert: &Path, key: &Path, want: &Identity) -> Result<(), CliError> {
    let hint = "`dfsctl pki issue --renew` replaces it";
    let (cert_pem, key_pem) = (read(cert)?, read(key)?);
    let tls = Tls::server(authority.cert_pem().as_bytes(), cert_pem.as_bytes(), key_pem.as_bytes())
        .map_err(|error| CliError::failed(format!("{}: {error}", cert.display())).with_hint(hint))?;
    match tls.identity() {
        Some(have) if have == *want => Ok(()),
        _ => Err(is_there(cert, hint)
            .with_hint(format!("the certificate there is not that of {}; {hint}", want.uri()))),
    }
}

pub(super) fn is_there(path: &Path, hint: &str) -> CliError {
    CliError {
        exit: Exit::Conflict,
        code: "already_exists",
        message: format!("{} exists already", path.display()),
        hint: Some(hint.to_owned()),
        advice: None,
    }
}

pub(super) fn no_authority(folder: &Folder) -> CliError {
    CliError {
        exit: Exit::NotFound,
        code: "not_found",
        message: format!("there is no authority in {}", folder.root().display()),
        hint: Some("`dfsctl pki init` makes the authority of a new cluster; that of an old one is in the folder where it was made".into()),
        advice: None,
    }
}

fn failed(error: TransportError) -> CliError {
    CliError::failed(format!("the certificates could not be made: {error}"))
}

#[cfg(test)]
mod tests {
    use super::super::names;
    use super::*;
    use chunk_format::keys::Masters;
    use std::os::unix::fs::PermissionsExt;

    fn servers(metadata: &[&str], chunk: &[&str]) -> Vec<ServerName> {
        let list = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        names::parse(&list(metadata), &list(chunk), &[]).unwrap()
    }

    fn files(dir: &Path) -> Vec<(String, u32)> {
        let mut found: Vec<_> = std::fs::read_dir(dir)
            .unwrap()
            .map(|entry| {
                let entry = entry.unwrap();
                let mode = entry.metadata().unwrap().permissions().mode() & 0o7777;
                (entry.file_name().into_string().unwrap(), mode)
            })
            .collect();
        found.sort();
        found
    }

    #[test]
    fn each_server_gets_what_it_may_know_and_no_more() {
        let tmp = tempfile::tempdir().unwrap();
        let folder = Folder::new(&tmp.path().join("secrets"), true).unwrap();
        let authority = authority(&folder).unwrap();
        let all = servers(&["m1=m1.example:7000"], &["n1=n1.example"]);
        client(&folder, &authority, &all).unwrap();
        for one in &all {
            assert!(
                server(&folder, &authority, one, &HostNames::default(), Existing::Refuse)
                    .unwrap()
                    .new_names
                    .is_some()
            );
        }
        let names = |mode: u32, texts: &[&str]| {
            texts.iter().map(|text| ((*text).to_owned(), mode)).collect::<Vec<_>>()
        };
        assert_eq!(
            files(&folder.authority_dir()),
            names(0o600, &["admin.key", "ca.key", "ca.pem", "master.key"])
        );
        assert_eq!(
            files(&folder.server("m1")),
            names(0o640, &["admin.key", "ca.pem", "cert.pem", "key.pem", "master.key"])
        );
        assert_eq!(files(&folder.server("n1")), names(0o640, &["ca.pem", "cert.pem", "key.pem"]));
        assert_eq!(files(&folder.client()), names(0o640, &["admin.key", "ca.pem", "dfsctl.toml"]));
        assert_eq!(files(tmp.path()), [("secrets".to_owned(), 0o750)]);

        let master = read(&folder.server("m1").join("master.key")).unwrap();
        assert_eq!(Masters::parse(&master).unwrap().newest().generation, 1);
        let config = dfs_client::Config::from_file(folder.client().join("dfsctl.toml")).unwrap();
        assert_eq!(
            (config.cluster_id, config.metadata),
            (authority.cluster(), vec!["m1.example:7000".into()])
        );
        for (one, role) in all.iter().zip(["metadata-server", "chunk-server"]) {
            let dir = folder.server(one.id.as_str());
            let uri = format!("dfs://{}/{role}/{}", authority.cluster(), one.id);
            let identity = Identity::new(authority.cluster(), one.role, one.id.clone());
            assert_eq!(identity.uri(), uri);
            check_pair(&authority, &dir.join("cert.pem"), &dir.join("key.pem"), &identity).unwrap();
        }
    }

    #[test]
    fn nothing_is_overwritten_but_by_renewing() {
        let tmp = tempfile::tempdir().unwrap();
        let folder = Folder::new(tmp.path(), false).unwrap();
        let first = authority(&folder).unwrap();
        assert!(authority(&folder).is_err());
        assert_eq!(folder.authority().unwrap().unwrap().cluster(), first.cluster());

        let all = servers(&[], &["n1=n1.example"]);
        let cert = folder.server("n1").join("cert.pem");
        assert!(
            server(&folder, &first, &all[0], &HostNames::default(), Existing::Keep)
                .unwrap()
                .new_names
                .is_some()
        );
        let made = read(&cert).unwrap();
        assert!(
            server(&folder, &first, &all[0], &HostNames::default(), Existing::Keep)
                .unwrap()
                .new_names
                .is_none()
        );
        assert!(check_folder(&folder, &all[0], Existing::Refuse).is_err());
        assert_eq!(read(&cert).unwrap(), made);
        assert!(
            server(&folder, &first, &all[0], &HostNames::default(), Existing::Renew)
                .unwrap()
                .new_names
                .is_some()
        );
        assert_ne!(read(&cert).unwrap(), made);

        // If a crash came before the certificate was written, the key alone does not count as a pair.
        std::fs::remove_file(&cert).unwrap();
        check_folder(&folder, &all[0], Existing::Refuse).unwrap();
        assert!(
            server(&folder, &first, &all[0], &HostNames::default(), Existing::Keep)
                .unwrap()
                .new_names
                .is_some()
        );

        // It is an error if the pair is for another role, or if the two files do not belong together.
        let other = servers(&["n1=n1.example"], &[]);
        assert!(server(&folder, &first, &other[0], &HostNames::default(), Existing::Keep).is_err());
        std::fs::write(&cert, "none").unwrap();
        assert!(server(&folder, &first, &all[0], &HostNames::default(), Existing::Keep).is_err());
    }

    #[test]
    fn what_a_crash_left_of_an_authority_is_no_authority() {
        let tmp = tempfile::tempdir().unwrap();
        let folder = Folder::new(tmp.path(), false).unwrap();
        std::fs::create_dir(tmp.path().join("authority.new")).unwrap();
        std::fs::write(tmp.path().join("authority.new/ca.key"), "half").unwrap();
        assert!(folder.authority().unwrap().is_none());
        authority(&folder).unwrap();
        assert!(folder.authority().unwrap().is_some());
    }
}
