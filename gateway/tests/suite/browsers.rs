//! What browsers do with a gateway that no S3 library does, on the fake cluster of the SDK.

use fake_cluster::metadata::MAX_FORM_FILE_BYTES;

use crate::bench::{self, Answer, Bench, SIGNED};

const RULES: &str = "<CORSConfiguration><CORSRule><AllowedOrigin>https://*.example</AllowedOrigin>\
                     <AllowedMethod>GET</AllowedMethod><AllowedHeader>authorization</AllowedHeader></CORSRule>\
                     </CORSConfiguration>";

fn may_read(answer: &Answer) -> Option<&str> {
    answer.header("access-control-allow-origin")
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_of_other_sites_may_do_what_the_rules_of_a_bucket_say() {
    let bench = Bench::start().await;
    bench.ask_s3("PUT /bucket/a", "", b"hello").await;
    let (good, evil) = ("origin: https://a.example\r\n", "origin: https://evil.test\r\n");
    assert_eq!(may_read(&bench.ask_s3("GET /bucket/a", good, b"").await), None);
    assert_eq!(bench.ask_s3("GET /bucket?cors", "", b"").await.status, 404);
    assert_eq!(bench.ask_s3("PUT /bucket?cors", "", RULES.as_bytes()).await.status, 200);
    let kept = String::from_utf8(bench.ask_s3("GET /bucket?cors", "", b"").await.body).unwrap();
    assert!(kept.contains("<AllowedOrigin>https://*.example</AllowedOrigin>"), "{kept}");

    let asks = |origin: &str, method: &str| format!("{origin}access-control-request-method: {method}\r\n");
    for (headers, status) in [
        (asks(good, "GET"), 200),
        (format!("{}access-control-request-headers: Authorization\r\n", asks(good, "GET")), 200),
        (format!("{}access-control-request-headers: x-other\r\n", asks(good, "GET")), 403),
        (asks(good, "PUT"), 403),
        (asks(evil, "GET"), 403),
        (good.to_owned(), 400),
        (String::new(), 400),
    ] {
        let answer = bench.ask_s3_unsigned("OPTIONS /bucket/a?X-Amz-Signature=0", &headers, b"").await;
        assert_eq!(answer.status, status, "{headers}");
        assert_eq!(may_read(&answer), (status == 200).then_some("https://a.example"), "{headers}");
    }

    // A page may also read why something went wrong.
    for (request, status) in [("GET /bucket/a", 200), ("GET /bucket/missing", 404)] {
        let answer = bench.ask_s3(request, good, b"").await;
        assert_eq!((answer.status, may_read(&answer)), (status, Some("https://a.example")), "{request}");
        assert_eq!(may_read(&bench.ask_s3(request, evil, b"").await), None, "{request}");
    }

    // The other port has the same rules.
    let answer = bench.ask("GET /b/bucket/a", good, b"").await;
    assert_eq!((answer.status, may_read(&answer)), (200, Some("https://a.example")));
    let answer = bench.ask_raw("OPTIONS /b/bucket/a", &asks(good, "GET"), b"").await;
    assert_eq!((answer.status, may_read(&answer)), (204, Some("https://a.example")));
    assert_eq!(bench.ask_raw("OPTIONS /b/bucket/a", &asks(evil, "GET"), b"").await.status, 403);

    assert_eq!(bench.ask_s3("DELETE /bucket?cors", "", b"").await.status, 204);
    assert_eq!(may_read(&bench.ask_s3("GET /bucket/a", good, b"").await), None);
    bench.stop().await;
}

/// Nobody has to sign such a question.
#[tokio::test(flavor = "multi_thread")]
async fn many_questions_of_strangers_cost_the_cluster_few() {
    const ASKED: u32 = 50;
    let bench = Bench::start().await;
    let headers = "origin: https://a.example\r\naccess-control-request-method: GET\r\n";
    for _ in 0..ASKED {
        assert_eq!(bench.ask_s3_unsigned("OPTIONS /photos/a", headers, b"").await.status, 403);
    }
    let questions = bench.cluster.world.lock().metadata.cors_questions;
    assert!((1..ASKED).contains(&questions), "{questions} questions");
    bench.stop().await;
}

const FORM: &str = "content-type: multipart/form-data; boundary=xx\r\n";
const SIGNED_FIELDS: [(&str, &str); 3] =
    [("AWSAccessKeyId", "KEY"), ("policy", "e30="), ("signature", "AAAA")];

/// A form with these fields and a file that is called `a b.txt`.
fn form(fields: &[(&str, &str)], content: &[u8]) -> Vec<u8> {
    let mut form = Vec::new();
    for (name, value) in fields {
        let field = format!("--xx\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
        form.extend(field.into_bytes());
    }
    form.extend(b"--xx\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a b.txt\"\r\n\r\n");
    form.extend(content);
    form.extend(b"\r\n--xx--\r\n");
    form
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_uploads_a_file_with_a_form() {
    let bench = Bench::start().await;
    let content = bench::data(MAX_FORM_FILE_BYTES as usize, 1);
    let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>1</Value></Tag></TagSet></Tagging>";
    let usual =
        [("key", "in/${filename}"), ("Content-Type", "text/x"), ("x-amz-meta-a", "b"), ("tagging", tags)];
    let with = |more: &[(&str, &str)]| form(&[&SIGNED_FIELDS[..], &usual[..], more].concat(), &content);
    let page = ("success_action_redirect", "https://shop.example/thanks?for=all");
    for (more, status) in [
        (vec![], 204),
        (vec![("success_action_status", "404")], 204),
        (vec![("success_action_status", "200")], 200),
        (vec![("success_action_status", "201")], 201),
        (vec![page, ("success_action_status", "201")], 303),
        (vec![("success_action_redirect", "javascript:alert(1)")], 204),
    ] {
        let answer = bench.ask_s3_unsigned("POST /bucket", FORM, &with(&more)).await;
        assert_eq!(answer.status, status, "{more:?} {answer:?}");
        let location = answer.header("location").unwrap();
        let document = String::from_utf8(answer.body.clone()).unwrap();
        match status {
            201 => assert!(document.contains("<Key>in/a b.txt</Key>"), "{document}"),
            303 => {
                let want = "https://shop.example/thanks?for=all&bucket=bucket&key=in%2Fa%20b.txt&etag=%22";
                assert!(location.starts_with(want), "{location}");
            }
            _ => assert_eq!((location, document.as_str()), ("https://x/bucket/in/a%20b.txt", "")),
        }
    }
    let answer = bench.ask_s3("GET /bucket/in/a%20b.txt", "", b"").await;
    assert!(answer.body == content, "the file is another one");
    for (header, want) in [("content-type", "text/x"), ("x-amz-meta-a", "b"), ("x-amz-tagging-count", "1")] {
        assert_eq!(answer.header(header), Some(want), "{header}");
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_form_that_is_not_as_it_must_be_stores_nothing() {
    const HELLO: &[u8] = b"hello";
    let bench = Bench::start().await;
    let key = ("key", "a");
    let good = [&SIGNED_FIELDS[..], &[key]].concat();
    let and = |more: (&'static str, &'static str)| [&good[..], &[more]].concat();
    let long = vec![b'a'; MAX_FORM_FILE_BYTES as usize + 1];
    for (fields, content, status) in [
        (vec![key], HELLO, 403),
        (SIGNED_FIELDS.to_vec(), HELLO, 400),
        ([&SIGNED_FIELDS[..2], &[key]].concat(), HELLO, 400),
        (and(("x-amz-storage-class", "GLACIER")), HELLO, 501),
        (and(("x-amz-checksum-sha256", "sailor")), HELLO, 400),
        (and(("x-amz-checksum-crc32", "AAAAAA==")), HELLO, 400),
        (and(("x-amz-meta-a", "b\nc")), HELLO, 400),
        (good.clone(), &long[..], 400),
    ] {
        let answer = bench.ask_s3_unsigned("POST /bucket", FORM, &form(&fields, content)).await;
        assert_eq!(answer.status, status, "{fields:?} {answer:?}");
    }
    let whole = form(&good, HELLO);
    let both = format!("{SIGNED}{FORM}");
    assert_eq!(bench.ask_s3_unsigned("POST /bucket", &both, &whole).await.status, 400);
    assert_eq!(bench.ask_s3("POST /bucket", "", &whole).await.status, 400);
    let cut = &whole[..whole.len() - 20];
    assert_eq!(bench.ask_s3_unsigned("POST /bucket", FORM, cut).await.status, 400);
    assert!(bench.cluster.world.lock().metadata.files.is_empty());
    assert_eq!(bench.ask_s3_unsigned("POST /bucket", FORM, &whole).await.status, 204);
    bench.stop().await;
}
