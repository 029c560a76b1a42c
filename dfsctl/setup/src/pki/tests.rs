//! `dfsctl pki issue --renew` on a folder that has a history.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use clap::Parser as _;

use super::*;
use crate::Exit;

#[derive(clap::Parser)]
struct Line {
    #[command(subcommand)]
    command: PkiCommand,
}

struct Pki(tempfile::TempDir);

impl Pki {
    fn new(options: &str) -> Self {
        let pki = Self(tempfile::tempdir().unwrap());
        pki.run(&format!(
            "init --metadata m1=m1.example,m2=m2.example --chunk-server n1=n1.example {options}"
        ))
        .unwrap();
        pki
    }

    fn run(&self, line: &str) -> Result<(), CliError> {
        let words = ["pki"].into_iter().chain(line.split_whitespace()).chain(self.0.path().to_str());
        match Line::parse_from(words).command {
            PkiCommand::Init(args) => init(args).map(drop),
            PkiCommand::Issue(args) => issue(args).map(drop),
            other => panic!("{other:?} writes no folder of a server"),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn names(&self, server: &str) -> Vec<String> {
        transport::ca::host_names(self.read(&format!("{server}/cert.pem")).as_bytes()).unwrap()
    }
}

fn key(generation: u32) -> String {
    format!("{generation}:{}\n", format!("{generation:02}").repeat(32))
}

/// The kit of `dfsctl serve` has its keys at the top, and the guide's step for a bridge to IPFS found no authority in it.
#[test]
fn the_kit_of_serve_issues_certificates() {
    let (cluster, kit) = (Pki::new(""), Pki(tempfile::tempdir().unwrap()));
    for name in ["ca.key", "ca.pem", "master.key"] {
        fs::copy(cluster.path("authority").join(name), kit.path(name)).unwrap();
    }
    kit.run("issue --gateway b1=b1.example").unwrap();
    assert_eq!(
        (kit.read("b1/ca.pem"), kit.names("b1")),
        (cluster.read("m1/ca.pem"), vec!["b1.example".to_owned()])
    );
    assert_eq!(kit.run("issue --metadata m3=m3.example").unwrap_err().exit, Exit::Usage);
    assert!(!kit.path("m3").exists() && !kit.path("b1/master.key").exists());
}

/// The folder kept the retired key, and its server ended at its next start.
#[test]
fn a_rotated_master_key_is_handed_out() {
    for line in ["issue --renew --metadata m1=m1.example", "init --keep --metadata m1=m1.example"] {
        let pki = Pki::new("");
        for keys in [pki.read("authority/master.key") + &key(2), key(2), key(4)] {
            fs::write(pki.path("authority/master.key"), &keys).unwrap();
            pki.run(line).unwrap();
            assert_eq!(pki.read("m1/master.key"), keys, "{line}");
        }
    }
}

#[test]
fn a_master_key_that_the_authority_lacks_is_neither_overwritten_nor_passed_over() {
    for keys in [key(2), key(1)] {
        let pki = Pki::new("");
        fs::write(pki.path("m2/master.key"), &keys).unwrap();
        for line in
            ["issue --renew --metadata m1=h", "issue --renew --metadata m2=h", "issue --metadata m3=h"]
        {
            assert!(pki.run(line).unwrap_err().message.contains("m2/master.key"), "{line}");
        }
        pki.run("init --keep --metadata m2=h").unwrap();
        assert_eq!(pki.read("m2/master.key"), keys);
    }
}

#[test]
fn a_renewed_certificate_keeps_its_names_and_its_mode() {
    let pki = Pki::new("--also api.example,10.0.0.9,fd00::9 --group-read");
    pki.run("issue --renew --chunk-server n1=n1.example").unwrap();
    assert_eq!(pki.names("n1"), ["n1.example", "api.example", "10.0.0.9", "fd00::9"]);
    assert_eq!(fs::metadata(pki.path("n1/key.pem")).unwrap().permissions().mode() & 0o777, 0o640);
    pki.run("issue --renew --chunk-server n1=moved.example --also b.example,10.0.0.9 --without N1.example,fd00:0::9").unwrap();
    assert_eq!(pki.names("n1"), ["moved.example", "api.example", "10.0.0.9", "b.example"]);
}

#[test]
fn a_renewal_changes_no_role() {
    let pki = Pki::new("");
    let before = [pki.read("m1/cert.pem"), pki.read("n1/cert.pem")];
    fs::write(pki.path("m2/cert.pem"), "damaged").unwrap();
    for servers in ["--metadata m1=h,n1=h", "--gateway n1=h", "--chunk-server m1=h", "--chunk-server m2=h"] {
        assert_eq!(
            pki.run(&format!("issue --renew {servers}")).unwrap_err().exit,
            Exit::Conflict,
            "{servers}"
        );
    }
    assert_eq!([pki.read("m1/cert.pem"), pki.read("n1/cert.pem")], before);
    assert!(!pki.path("n1/master.key").exists());
    pki.run("issue --renew --metadata m2=m2.example").unwrap();
}

#[test]
fn a_name_that_chunk_servers_share_with_other_roles_is_warned_of() {
    let warning = |options: &str| {
        let folder = tempfile::tempdir().unwrap();
        let words = ["pki", "init"].into_iter().chain(options.split(' ')).chain(folder.path().to_str());
        let PkiCommand::Init(args) = Line::parse_from(words).command else { panic!("{options}") };
        shared_names(&init(args).unwrap())
    };
    let said = warning("--metadata m1=a --chunk-server n1=a,n2=b --also api.example").unwrap();
    assert!(said.contains("--renew --without api.example "), "{said}");
    assert_eq!(warning("--metadata m1=a --chunk-server n1=a"), None);
    assert_eq!(warning("--metadata m1=a,m2=b --also api.example"), None);
}

#[test]
fn no_second_authority_is_made_while_the_first_is_offline() {
    let pki = Pki::new("");
    fs::remove_dir_all(pki.path("authority")).unwrap();
    for line in ["init --keep --metadata m1=m1.example", "init --metadata m9=m9.example"] {
        let error = pki.run(line).unwrap_err();
        assert!(!pki.path("authority").exists(), "{line}");
        assert!(error.exit == Exit::Conflict && error.hint.unwrap().contains("authority back"));
    }
}

#[test]
fn the_three_files_of_a_recovery_kit_make_new_metadata_servers() {
    let (old, new) = (Pki::new(""), Pki(tempfile::tempdir().unwrap()));
    fs::create_dir(new.path("authority")).unwrap();
    let kept = ["authority/master.key", "authority/ca.pem", "authority/ca.key"];
    for name in kept {
        fs::copy(old.path(name), new.path(name)).unwrap();
    }
    new.run("init --keep --metadata m1=m1.example").unwrap();
    let read = |pki: &Pki, name: &str| fs::read(pki.path(name)).unwrap();
    assert!(kept.iter().all(|name| read(&old, name) == read(&new, name)));
    assert_eq!(read(&new, "m1/admin.key"), read(&new, "client/admin.key"));
    // Beside copies of a key, another one would be taken for it.
    fs::remove_file(old.path("authority/admin.key")).unwrap();
    old.run("init --keep --metadata m1=m1.example").unwrap();
    assert!(!old.path("authority/admin.key").exists());
}
