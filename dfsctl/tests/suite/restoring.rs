//! What a restore says before there is a cluster.

use super::Shell;

const BACKUP_OF_0_9: &str = r#"{"format":1,"cluster_id":"c","master_key_id":"aa","taken":"2026-01-02T03:04:05Z",
  "member":"a-meta","address":"a.example:8080","position":7,"user_files":3,"files":[]}"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_listed_without_a_configuration() {
    let shell = Shell::new().await;
    std::fs::create_dir(shell.path("backup")).unwrap();
    shell.write("backup/backup.json", BACKUP_OF_0_9.as_bytes());
    let said = shell.ok(&["--config", "missing.toml", "cluster", "restore", "backup/", "--list"]).await;
    let said = String::from_utf8(said).unwrap();
    assert!(said.contains("a-meta at a.example:8080") && said.contains("--restore"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kit_that_is_incomplete_or_mixed_is_named() {
    let shell = Shell::new().await;
    for folder in ["one", "two"] {
        shell
            .ok(&["pki", "init", folder, "--metadata", "m1=localhost", "--chunk-server", "n1=localhost"])
            .await;
    }
    std::fs::create_dir(shell.path("kit")).unwrap();
    for (from, name, complaint) in
        [("one", "ca.key", "ca.pem"), ("two", "ca.pem", "master.key"), ("one", "master.key", "different CAs")]
    {
        std::fs::copy(shell.path(from).join("authority").join(name), shell.path("kit").join(name)).unwrap();
        let refused = shell.run(&["apikey", "recover", "--kit", "kit"]).await;
        let said = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && said.lines().next().unwrap().contains(complaint), "{said}");
    }
    assert!(!shell.path("recovered.key").exists());
}
