//! Names and files as people type and save them.

use super::Shell;

#[tokio::test(flavor = "multi_thread")]
async fn a_key_with_two_slashes_gets_a_warning_and_can_be_fetched() {
    let shell = Shell::new().await;
    shell.write("x", b"content");
    shell.ok(&["bucket", "create", "bucket"]).await;
    let put = shell.run(&["put", "x", "dfs://bucket//x"]).await;
    assert!(
        put.status.success() && String::from_utf8_lossy(&put.stderr).contains("Did you mean dfs://bucket/x?")
    );
    shell.ok(&["get", "-r", "dfs://bucket/", "out"]).await;
    assert_eq!(std::fs::read(shell.path("out/x")).unwrap(), b"content");

    shell.write("x", b"another");
    shell.ok(&["put", "x", "dfs://bucket/x"]).await;
    assert!(shell.fails(1, &["get", "-r", "dfs://bucket/", "both"]).await.contains("dfs://bucket//x"));
    assert_eq!(std::fs::read(shell.path("both/x")).unwrap(), b"another");
}

#[tokio::test(flavor = "multi_thread")]
async fn names_are_escaped_in_errors_and_exact_with_nul() {
    let shell = Shell::new().await;
    shell.write("x", b"content");
    shell.ok(&["bucket", "create", "bucket"]).await;
    let address = "dfs://bucket/a\nb\u{202e}";
    for command in ["stat", "ls", "rm", "cat"] {
        let said = shell.fails(3, &[command, address]).await;
        assert!(said.contains(r"a\nb\u{202e}") && !said.contains("a\nb"), "{command}: {said}");
    }
    shell.ok(&["put", "x", address]).await;
    assert_eq!(shell.ok(&["ls", "-0", "dfs://bucket/"]).await, "a\nb\u{202e}\0".as_bytes());
}

#[tokio::test(flavor = "multi_thread")]
async fn files_saved_by_windows_editors_reach_the_cluster() {
    let shell = Shell::new().await;
    let config = shell.dir.path().join("dfsctl.toml");
    std::fs::write(&config, std::fs::read_to_string(&config).unwrap() + "memory_bytes = \"64 MiB\"\n")
        .unwrap();
    for name in ["ca.pem", "key", "dfsctl.toml"] {
        let path = shell.dir.path().join(name);
        let text = std::fs::read_to_string(&path).unwrap().replace('\n', "\r\n");
        std::fs::write(path, format!("\u{feff}{text}")).unwrap();
    }
    shell.ok(&["bucket", "create", "bucket"]).await;
    shell.write("x", b"content");
    shell.ok(&["put", "x", "dfs://bucket/"]).await;
    assert_eq!(shell.ok(&["cat", "dfs://bucket/x"]).await, b"content");
}

#[tokio::test(flavor = "multi_thread")]
async fn addresses_are_taken_as_users_of_s3_type_them() {
    let shell = Shell::new().await;
    shell.write("d/x", b"content");
    shell.ok(&["bucket", "create", "s3://bucket"]).await;
    assert_eq!(shell.json(&["bucket", "show", "dfs://bucket/"]).await["name"], "bucket");
    shell.ok(&["put", "d/x", "s3://bucket/"]).await;
    assert_eq!(shell.ok(&["ls", "s3://bucket"]).await, b"x\n");
    assert_eq!(shell.ok(&["cat", "s3://bucket/x"]).await, b"content");

    assert!(shell.fails(2, &["bucket", "rm", "dfs://bucket/x"]).await.contains("whole bucket"));
    assert!(shell.fails(2, &["mv", "dfs://bucket/x", "s3://bucket/y"]).await.contains("no other S3 server"));
    assert!(shell.fails(2, &["get", "dfs://bucket/x", "s3://bucket/"]).await.contains("local path"));
    assert!(shell.fails(2, &["sync", "dfs://bucket/", "s3://bucket/"]).await.contains("local directory"));
    assert!(!shell.path("s3:").exists());
    assert!(shell.fails(2, &["rm", "-r", "s3://bucket/"]).await.contains("no other S3 server"));
    shell.ok(&["rm", "s3://bucket/x"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_come_from_lists_and_from_the_files_of_s3_tools() {
    let shell = Shell::new().await;
    shell.ok(&["bucket", "create", "bucket"]).await;
    let set = ["bucket", "cors", "bucket", "--set", "a", "--origin", "*", "--method", "GET, put"];
    assert_eq!(shell.json(&set).await["rules"][0]["methods"], serde_json::json!(["GET", "PUT"]));

    let cors = r#"{"CORSRules": [{"AllowedOrigins": ["https://a.example/"], "AllowedMethods": ["HEAD"]}]}"#;
    let utf16: Vec<u8> = format!("\u{feff}{cors}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    shell.write("cors.json", &utf16);
    let replaced = shell.run(&["bucket", "cors", "bucket", "--from-file", "file://cors.json"]).await;
    assert!(replaced.status.success() && String::from_utf8_lossy(&replaced.stderr).contains("was removed"));
    shell.write("cors.json", b"\n");
    shell.fails(2, &["bucket", "cors", "bucket", "--from-file", "cors.json"]).await;
    let stored = shell.json(&["bucket", "cors", "bucket"]).await;
    assert_eq!(stored["rules"][0]["origins"], serde_json::json!(["https://a.example"]));

    let rules =
        r#"{"Rules": [{"Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 30}}]}"#;
    shell.write("rules.json", rules.as_bytes());
    let read = shell.json(&["bucket", "lifecycle", "bucket", "--from-file", "rules.json", "--dry-run"]).await;
    assert_eq!(read["rules"][0]["prefix"], "tmp/");
    assert_eq!(read["rules"][0]["files_days"], 30);
    shell.write("rules.json", rules.replace("Prefix", "Suffix").as_bytes());
    let said = shell.fails(2, &["bucket", "lifecycle", "bucket", "--from-file", "rules.json"]).await;
    assert!(said.contains("rule 1: lifecycle rules with Suffix are not supported"), "{said}");
}
