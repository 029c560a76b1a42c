use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tool_kit::{CliError, Exit};

use super::options::parse_endpoint;
use super::variables::Variables;
use super::*;

async fn open(options: S3Options) -> Result<S3Client, CliError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\u{feff}AWS_ACCESS_KEY_ID=a\r\nAWS_SECRET_ACCESS_KEY=b\r\n").unwrap();
    S3Options { credentials: Some(file.path().into()), ..options }.open().await
}

/// A client of a server that sends these responses in turn: status, body, and how many bytes it withholds.
async fn scripted(responses: &'static [(u16, &str, usize)]) -> S3Client {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = Some(format!("http://{}", listener.local_addr().unwrap()));
    tokio::spawn(async move {
        for (status, body, withheld) in responses {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            while stream.read_line(&mut String::new()).await.unwrap() > 2 {}
            let length = body.len() + withheld;
            let text =
                format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
            stream.write_all(text.as_bytes()).await.unwrap();
        }
    });
    open(S3Options { endpoint, ..S3Options::default() }).await.unwrap()
}

#[tokio::test]
async fn overload_and_a_truncated_body_are_retried() {
    #[derive(serde::Deserialize)]
    struct Page {
        key: String,
    }
    let client = scripted(&[(503, "", 0), (200, "<a>", 9), (200, "<a><key> x &amp; y </key></a>", 0)]).await;
    assert_eq!(client.xml::<Page>(&S3Call::default()).await.unwrap().key, " x & y ");
}

#[tokio::test]
async fn refusals_and_oversized_bodies_are_not_retried() {
    const REFUSAL: &str = "<Error><Code>InvalidAccessKeyId</Code><Message>unknown</Message></Error>";
    let client = scripted(&[(403, REFUSAL, 0), (200, "12345", 0), (404, "", 0)]).await;
    let call = S3Call::default();
    let error = CliError::from(client.bytes(&call, 4).await.unwrap_err());
    assert!(error.exit == Exit::Denied && error.message.ends_with("InvalidAccessKeyId: unknown"), "{error}");
    assert!(client.bytes(&call, 4).await.unwrap_err().message.contains("exceeds 4 bytes"));
    assert!(client.request(&call).await.is_err_and(|error| error.is_not_found()));
}

#[tokio::test]
async fn there_is_no_default_endpoint() {
    assert!(open(S3Options::default()).await.is_err_and(|error| error.message == "no S3 server is named"));
}

#[tokio::test]
async fn the_bucket_is_in_the_path_or_in_the_host() {
    for (virtual_hosted, base) in [(false, "https://s3.invalid/b"), (true, "https://b.s3.invalid")] {
        let options =
            S3Options { endpoint: Some("s3.invalid".into()), virtual_hosted, ..S3Options::default() };
        let call =
            S3Call { bucket: "b", key: "a/+ ?", query: &[("acl", ""), ("v", "/")], ..S3Call::default() };
        let request = open(options).await.unwrap().signed(&call, "UNSIGNED-PAYLOAD").unwrap();
        assert_eq!(request.uri().to_string(), format!("{base}/a/%2B%20%3F?acl=&v=%2F"));
    }
}

#[test]
fn endpoints_are_read_as_typed() {
    assert_eq!(parse_endpoint(" HTTPS://Host:443/ ").unwrap(), parse_endpoint("host").unwrap());
    assert_eq!(parse_endpoint("http://[::1]:9000").unwrap().authority, "[::1]:9000");
    for bad in ["", "s3://b", "http://", "http://h/bucket", "http://a:b@h", "h:99999", "h?x", "a b"] {
        assert!(parse_endpoint(bad).is_err(), "{bad}");
    }
}

#[test]
fn credentials_are_shell_lines_or_a_profile() {
    let profiles =
        "[default]\naws_access_key_id = x\n[work]\naws_access_key_id = k=\n[z]\naws_access_key_id = y";
    for text in
        ["export AWS_ACCESS_KEY_ID='k='", "AWS_ACCESS_KEY_ID=\"k=\" \r\n#AWS_ACCESS_KEY_ID=x", profiles]
    {
        assert_eq!(Variables::parse(text, "work").get("AWS_ACCESS_KEY_ID").as_deref(), Some("k="), "{text}");
    }
}

/// The expected value was computed by another program.
#[test]
fn requests_are_signed() {
    let signer = Signer {
        region: "us-east-1".into(),
        access_key: "AKIAIOSFODNN7EXAMPLE".into(),
        secret_key: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".to_owned().into(),
        session_token: None,
    };
    let request = http::Request::put("/bench/a").header("host", "127.0.0.1:9000");
    let (mut head, ()) = request.body(()).unwrap().into_parts();
    signer.sign(&mut head, "UNSIGNED-PAYLOAD", 1_369_353_600_000).unwrap();
    assert_eq!(
        head.headers["authorization"],
        "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
         SignedHeaders=host;x-amz-content-sha256;x-amz-date,\
         Signature=06f3fa53c7a7262548d5929e2fcd8b9ad2c4839864c938b9f2443a95de1448fd"
    );
}
