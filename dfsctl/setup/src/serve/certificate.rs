//! Finds the chain and the key that `--certificate` means. Symbolic links stay unresolved, because renewals replace their targets.

use std::path::{Path, PathBuf};

use crate::{CliError, text_file};

/// Chain and key as MinIO, certbot, Kubernetes and others name them.
const USUAL_NAMES: [(&str, &str); 4] = [
    ("public.crt", "private.key"),
    ("fullchain.pem", "privkey.pem"),
    ("tls.crt", "tls.key"),
    ("cert.pem", "key.pem"),
];
const CA_NAMES: [&str; 2] = ["ca.crt", "ca.pem"];

#[derive(Clone, Debug)]
pub(super) struct OwnCertificate {
    pub chain: PathBuf,
    pub key: PathBuf,
    /// What clients must trust. None: a public CA, as far as we can tell.
    pub ca: Option<PathBuf>,
    /// Without those of the loopback interface.
    pub names: Vec<String>,
}

impl OwnCertificate {
    pub(super) fn find(given: &Path) -> Result<Self, CliError> {
        let wrong = |why: &str| {
            let pairs = USUAL_NAMES.map(|(chain, key)| format!("{chain} and {key}")).join(", or ");
            CliError::usage(format!("--certificate {}: {why}", given.display())).with_hint(format!(
                "name a folder with {pairs}; or a PEM file that has its key inside, or beside it as NAME.key"
            ))
        };
        let mut chain = std::path::absolute(given).map_err(|error| wrong(&error.to_string()))?;
        if chain.is_dir() {
            let found = USUAL_NAMES.iter().map(|(name, _)| chain.join(name)).find(|file| may_exist(file));
            chain = found.ok_or_else(|| wrong("the folder has no certificate"))?;
        }
        let pem = text_file::read(&chain).map_err(|error| wrong(&error.message))?;
        let names = transport::ca::host_names(pem.as_bytes()).map_err(|error| wrong(&error.to_string()))?;
        let inside = pem.contains("PRIVATE KEY-----").then(|| chain.clone());
        let usual = USUAL_NAMES.iter().filter(|(name, _)| chain.ends_with(name));
        let mut beside = usual.map(|(_, key)| chain.with_file_name(key)).chain([chain.with_extension("key")]);
        let key = inside.or_else(|| beside.find(|file| may_exist(file)));
        let key = key.ok_or_else(|| wrong("the private key is missing"))?;
        let ca = CA_NAMES.iter().map(|name| chain.with_file_name(name)).chain([chain.clone()]).find(|file| {
            text_file::read(file).is_ok_and(|ca| transport::ca::has_root_of(ca.as_bytes(), pem.as_bytes()))
        });
        Ok(Self { chain, key, ca, names })
    }
}

/// Also a dangling link, or a file in a closed folder: reading it gives the better error.
fn may_exist(file: &Path) -> bool {
    !file.symlink_metadata().is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
}

#[cfg(test)]
mod tests {
    use dfs_types::{ClusterId, NodeId, SystemClock};
    use transport::{Authority, Identity, Role};

    use super::*;

    #[test]
    fn key_and_ca_are_found_beside_the_chain() {
        let (folder, clock, cluster) = (tempfile::tempdir().unwrap(), SystemClock::new(), ClusterId([1; 16]));
        let write = |name: &str, text: &str| {
            std::fs::write(folder.path().join(name), text).unwrap();
            folder.path().join(name)
        };
        let authority = Authority::create(cluster, &clock).unwrap();
        let identity = Identity::new(cluster, Role::Gateway, NodeId::new("g1").unwrap());
        let issued = authority.issue(&identity, &["s3.example".to_owned()], &clock).unwrap();
        let find = || OwnCertificate::find(folder.path());

        assert!(find().unwrap_err().message.contains("no certificate"));
        let chain = write("fullchain.pem", &issued.cert_pem);
        assert!(find().unwrap_err().message.contains("key is missing"));
        let key = write("privkey.pem", &issued.key_pem);
        let found = find().unwrap();
        assert_eq!((found.chain, found.key, found.ca), (chain, key, None));
        let ca = write("ca.pem", authority.cert_pem());
        assert_eq!(find().unwrap().ca, Some(ca));

        let both = write("site.pem", &format!("{}{}", issued.key_pem, issued.cert_pem));
        assert_eq!(OwnCertificate::find(&both).unwrap().key, both);
        assert!(OwnCertificate::find(&folder.path().join("privkey.pem")).is_err());
    }
}
