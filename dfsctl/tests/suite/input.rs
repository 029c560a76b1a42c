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
