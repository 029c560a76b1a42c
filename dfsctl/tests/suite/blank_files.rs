//! A file without content is what a failed `command > FILE` leaves. No flag takes it for a value.

use super::Shell;

const BLANK: [&[u8]; 7] =
    [b"", b"\n", b" \t\r\n\n", b"\xef\xbb\xbf", b"\xef\xbb\xbf\r\n", b"\xff\xfe", b"\xff\xfe\r\0\n\0"];

#[tokio::test(flavor = "multi_thread")]
async fn a_blank_file_removes_no_policy() {
    let shell = Shell::new().await;
    for content in BLANK {
        shell.write("blank", content);
        let said = shell.fails(2, &["bucket", "policy", "bucket", "--set", "blank"]).await;
        assert!(said.contains("blank is empty") && said.contains("--clear"), "{content:?}: {said}");
    }
    assert!(
        shell.fails(2, &["bucket", "policy", "bucket", "--set", "/dev/stdin"]).await.contains("is empty")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blank_file_is_no_password() {
    let shell = Shell::new().await;
    shell.ok(&["bucket", "create", "bucket"]).await;
    shell.write("x", b"content");
    shell.ok(&["put", "x", "dfs://bucket/x"]).await;
    for content in BLANK {
        shell.write("blank", content);
        let words =
            ["share", "dfs://bucket/x", "--gateway", "https://localhost:1", "--password-file", "blank"];
        let said = shell.fails(2, &words).await;
        assert!(said.contains("blank is empty"), "{content:?}: {said}");
    }
}
