//! S3 as clients speak it, on the fake cluster of the SDK. What boto3 does on a real cluster is in the scenario `s3`.

use dfs_types::percent;
use gateway::s3::xml::Element;

use crate::bench::{self, Bench};

/// A gateway asked for a ticket before each of them, which cost as much again.
#[tokio::test(flavor = "multi_thread")]
async fn what_was_signed_goes_along_with_the_call_that_does_the_work() {
    let bench = Bench::start().await;
    let tickets = || bench.cluster.world.lock().metadata.tickets;
    for (request, body, status) in [
        ("PUT /bucket/a", "hello", 200),
        ("GET /bucket/a", "", 200),
        ("HEAD /bucket/a", "", 200),
        ("GET /bucket?list-type=2", "", 200),
        ("GET /bucket/missing", "", 404),
        ("DELETE /bucket/a", "", 204),
    ] {
        assert_eq!(bench.ask_s3(request, "", body.as_bytes()).await.status, status, "{request}");
        assert_eq!((request, tickets()), (request, 0));
    }
    // Nobody reads a long body from somebody who has proved nothing.
    assert_eq!(bench.ask_s3("PUT /bucket/a", "", &bench::data(1 << 20, 1)).await.status, 200);
    assert_eq!(tickets(), 1);
    for (request, body) in [("PUT /bucket/b", "hello"), ("GET /bucket/a", "")] {
        assert_eq!(bench.ask_s3_unsigned(request, "", body.as_bytes()).await.status, 403, "{request}");
    }
    assert!(!bench.cluster.world.lock().metadata.files.contains_key("/bucket/b"));
    // During an upgrade there may be older metadata servers.
    bench.cluster.world.lock().metadata.takes_nothing_along = true;
    assert_eq!(bench.ask_s3("PUT /bucket/b", "", b"hello").await.status, 200);
    assert_eq!(tickets(), 2);
    assert_eq!(bench.ask_s3_unsigned("GET /bucket/b", "", b"").await.status, 403);
    bench.stop().await;
}

/// The gateway purged a trash that was in the way, which had the last copies. The fake cluster refuses, as one at level 12 does.
#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_bucket_purges_no_trash() {
    let bench = Bench::start().await;
    assert_eq!(bench.ask_s3("PUT /bucket/a", "", b"hello").await.status, 200);
    assert_eq!(bench.ask_s3("DELETE /bucket", "", b"").await.status, 409);
    assert_eq!(bench.ask_s3("DELETE /bucket/a", "", b"").await.status, 204);
    assert_eq!(bench.ask_s3("DELETE /bucket", "", b"").await.status, 409);
    assert_eq!(bench.cluster.world.lock().metadata.kept.len(), 1);
    bench.stop().await;
}

/// There was no object when the gateway looked. One that somebody put a moment later was deleted, whatever it was.
#[tokio::test(flavor = "multi_thread")]
async fn a_conditional_deletion_deletes_nothing_that_it_has_not_seen() {
    let bench = Bench::start().await;
    let answer = bench.ask_s3("DELETE /bucket/a", "if-match: \"7\"\r\n", b"").await;
    assert_eq!((answer.status, bench.cluster.world.lock().metadata.deletes), (204, 0));
    let put = bench.ask_s3("PUT /bucket/a", "", b"hello").await;
    assert_eq!(bench.ask_s3("DELETE /bucket/a", "if-match: \"7\"\r\n", b"").await.status, 412);
    let condition = format!("if-match: {}\r\n", put.header("etag").unwrap());
    assert_eq!(bench.ask_s3("DELETE /bucket/a", &condition, b"").await.status, 204);
    assert!(bench.cluster.world.lock().metadata.files.is_empty());
    bench.stop().await;
}

/// Control characters were replaced in lists without `encoding-type=url`. The marker for the next page then was behind keys that
/// no page had shown.
#[tokio::test(flavor = "multi_thread")]
async fn a_list_leaves_out_no_key_with_a_control_character() {
    let bench = Bench::start().await;
    let keys: Vec<String> = ('\u{1}'..='\u{8}').map(|c| format!("a{c}")).chain(["b".to_owned()]).collect();
    for key in &keys {
        let request = format!("PUT /bucket/{}", percent::encode(key, false));
        assert_eq!(bench.ask_s3(&request, "", b"").await.status, 200, "{key:?}");
    }
    let (mut found, mut marker) = (Vec::new(), String::new());
    loop {
        let request = format!("GET /bucket?max-keys=7&marker={}", percent::encode(&marker, true));
        let page = Element::read(&bench.ask_s3(&request, "", b"").await.body).unwrap();
        let listed = page.all("Contents").filter_map(|entry| entry.text_of("Key"));
        found.extend(listed.map(str::to_owned));
        let Some(next) = page.text_of("NextMarker") else { break };
        next.clone_into(&mut marker);
    }
    assert_eq!(found, keys);
    bench.stop().await;
}

/// The gateway asked for the next page for as long as pages were empty.
#[tokio::test(flavor = "multi_thread")]
async fn a_list_behind_endless_deleted_names_ends() {
    let bench = Bench::start().await;
    bench.ask_s3("PUT /bucket/a", "", b"hello").await;
    bench.cluster.world.lock().metadata.has_endless_trash = true;
    let refused = bench.ask_s3("GET /bucket", "", b"").await;
    assert_eq!(
        (refused.status, Element::read(&refused.body).unwrap().text_of("Code")),
        (503, Some("SlowDown"))
    );
    let page = Element::read(&bench.ask_s3("GET /bucket?list-type=2", "", b"").await.body).unwrap();
    assert_eq!((page.text_of("KeyCount"), page.text_of("IsTruncated")), (Some("0"), Some("true")));

    bench.cluster.world.lock().metadata.has_endless_trash = false;
    let token = page.text_of("NextContinuationToken").unwrap();
    let next = bench.ask_s3(&format!("GET /bucket?continuation-token={token}&list-type=2"), "", b"").await;
    assert_eq!(Element::read(&next.body).unwrap().text_of("KeyCount"), Some("1"));
    bench.stop().await;
}

/// For tags and access lists, a delete marker was a version that does not exist.
#[tokio::test(flavor = "multi_thread")]
async fn a_delete_marker_has_no_tags_and_no_access_list() {
    let bench = Bench::start().await;
    bench.cluster.world.lock().metadata.has_versions = true;
    bench.ask_s3("PUT /bucket/a", "", b"hello").await;
    bench.ask_s3("DELETE /bucket/a", "", b"").await;
    for (method, about) in
        [("GET", ""), ("HEAD", ""), ("GET", "tagging"), ("DELETE", "tagging"), ("GET", "acl")]
    {
        // The fake cluster takes every version for the current one.
        for (version, status) in [("", 404), ("&versionId=7", 405)] {
            let request = format!("{method} /bucket/a?{about}{version}");
            let answer = bench.ask_s3(&request, "", b"").await;
            let marker = answer.header("x-amz-delete-marker");
            assert_eq!((answer.status, marker), (status, Some("true")), "{request}");
            assert!(answer.header("x-amz-version-id").is_some(), "{request}");
        }
    }
    let answer = bench.ask_s3("GET /bucket/missing", "", b"").await;
    assert_eq!((answer.status, answer.header("x-amz-delete-marker")), (404, Some("false")));
    bench.stop().await;
}

/// Some clients begin each download with part 1. They found no range in the answer, and did not know how long the object is.
#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_came_as_a_whole_is_its_own_first_part() {
    let bench = Bench::start().await;
    let checksum = "NhCmhg==";
    let put = bench.ask_s3("PUT /bucket/a", &format!("x-amz-checksum-crc32: {checksum}\r\n"), b"hello").await;
    assert_eq!(put.status, 200, "{put:?}");
    for (method, content) in [("GET", "hello"), ("HEAD", "")] {
        let request = format!("{method} /bucket/a?partNumber=1");
        let answer = bench.ask_s3(&request, "x-amz-checksum-mode: ENABLED\r\n", b"").await;
        assert_eq!((answer.status, answer.body.as_slice()), (206, content.as_bytes()), "{method}");
        assert_eq!(answer.header("content-range"), Some("bytes 0-4/5"));
        assert_eq!(answer.header("x-amz-checksum-crc32"), Some(checksum));
    }
    assert_eq!(bench.ask_s3("GET /bucket/a?partNumber=2", "", b"").await.status, 400);
    bench.ask_s3("PUT /bucket/empty", "", b"").await;
    assert_eq!(bench.ask_s3("GET /bucket/empty?partNumber=1", "", b"").await.status, 200);
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_asks_for_bytes_behind_the_end_hears_how_long_the_object_is() {
    let bench = Bench::start().await;
    bench.ask_s3("PUT /bucket/a", "", b"hello").await;
    let answer = bench.ask_s3("GET /bucket/a", "range: bytes=5-\r\n", b"").await;
    assert_eq!((answer.status, answer.header("content-range")), (416, Some("bytes */5")));
    let document = String::from_utf8(answer.body).unwrap();
    assert!(document.contains("<ActualObjectSize>5</ActualObjectSize>"), "{document}");
    bench.stop().await;
}

/// Tools that clean a bucket up delete its settings first, and gave up.
#[tokio::test(flavor = "multi_thread")]
async fn a_setting_that_was_never_set_can_be_deleted() {
    let bench = Bench::start().await;
    bench.ask_s3("PUT /bucket/a", "", b"hello").await;
    for (request, status) in [
        ("DELETE /bucket?website", 204),
        ("DELETE /missing?website", 404),
        ("DELETE /bucket?versioning", 501),
    ] {
        assert_eq!(bench.ask_s3(request, "", b"").await.status, status, "{request}");
    }
    assert_eq!(bench.ask_s3("GET /bucket/a", "", b"").await.body, b"hello");
    bench.stop().await;
}

/// The values are the well-known ones for "123456789".
#[tokio::test(flavor = "multi_thread")]
async fn each_kind_of_checksum_is_compared_and_given_back() {
    let bench = Bench::start().await;
    for (kind, value) in [
        ("crc32", "y/Q5Jg=="),
        ("crc32c", "4waSgw=="),
        ("crc64nvme", "rosUhgp5mIg="),
        ("sha1", "98O8HYCOBHMq32eZZczDTKeuNEE="),
        ("sha256", "FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU="),
    ] {
        let (put, get) = (format!("PUT /bucket/{kind}"), format!("GET /bucket/{kind}"));
        let name = format!("x-amz-checksum-{kind}");
        let claim = format!("{name}: {value}\r\n");
        // Short content goes to the metadata service, and longer content to chunk servers.
        for other in [b"123456780".to_vec(), bench::data(100_000, 1)] {
            let refused = bench.ask_s3(&put, &claim, &other).await;
            let document = String::from_utf8_lossy(&refused.body);
            assert!(refused.status == 400 && document.contains("BadDigest"), "{kind}: {document}");
            assert_eq!(bench.ask_s3(&get, "", b"").await.status, 404, "{kind}");
        }
        let stored = bench.ask_s3(&put, &claim, b"123456789").await;
        assert_eq!((stored.status, stored.header(&name)), (200, Some(value)), "{kind}");
        for (mode, shown) in [("x-amz-checksum-mode: ENABLED\r\n", Some(value)), ("", None)] {
            let got = bench.ask_s3(&get, mode, b"").await;
            assert_eq!((got.body.as_slice(), got.header(&name)), (&b"123456789"[..], shown), "{kind}");
        }
    }
    bench.stop().await;
}

/// The checksum of a document was only compared if it came in a header, and not behind the content.
#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_objects_to_delete_must_be_the_one_that_was_sent() {
    let bench = Bench::start().await;
    bench.ask_s3("PUT /bucket/a", "", b"hello").await;
    let list = "<Delete><Object><Key>a</Key></Object></Delete>";
    let headers = format!(
        "x-amz-content-sha256: STREAMING-UNSIGNED-PAYLOAD-TRAILER\r\nx-amz-trailer: x-amz-checksum-crc32\r\n\
         x-amz-decoded-content-length: {}\r\n",
        list.len()
    );
    for (checksum, status, deletes) in [("AAAAAA==", 400, 0), ("v6Ysrw==", 200, 1)] {
        let body = format!("{:x}\r\n{list}\r\n0\r\nx-amz-checksum-crc32:{checksum}\r\n\r\n", list.len());
        let answer = bench.ask_s3("POST /bucket?delete", &headers, body.as_bytes()).await;
        assert_eq!(answer.status, status, "{answer:?}");
        assert_eq!(bench.cluster.world.lock().metadata.deletes, deletes);
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tags_come_with_an_object_and_change_later() {
    let bench = Bench::start().await;
    assert_eq!(bench.ask_s3("PUT /bucket/a", "x-amz-tagging: b=2&a\r\n", b"hello").await.status, 200);
    let tags = async |object: &str| {
        let answer = bench.ask_s3(&format!("GET /bucket/{object}?tagging"), "", b"").await;
        let document = String::from_utf8(answer.body).unwrap();
        let set = document.split_once("<TagSet>").and_then(|(_, rest)| rest.split_once("</TagSet>"));
        set.map(|(set, _)| set.to_owned()).unwrap_or(document)
    };
    let both = "<Tag><Key>a</Key><Value></Value></Tag><Tag><Key>b</Key><Value>2</Value></Tag>";
    assert_eq!(tags("a").await, both);
    assert_eq!(bench.ask_s3("GET /bucket/a", "", b"").await.header("x-amz-tagging-count"), Some("2"));

    let source = "x-amz-copy-source: /bucket/a\r\nx-amz-tagging: c=3\r\n";
    let own = format!("{source}x-amz-tagging-directive: REPLACE\r\n");
    for (headers, want) in [(source, both), (own.as_str(), "<Tag><Key>c</Key><Value>3</Value></Tag>")] {
        assert_eq!(bench.ask_s3("PUT /bucket/copy", headers, b"").await.status, 200);
        assert_eq!(tags("copy").await, want, "{headers}");
    }

    let one = "<Tagging><TagSet><Tag><Key>d</Key><Value>4</Value></Tag></TagSet></Tagging>";
    let wrong = one.replace("<Key>d", "<Key>aws:d");
    for (request, body, status) in [
        ("PUT /bucket/a?tagging", one, 200),
        ("PUT /bucket/a?tagging", wrong.as_str(), 400),
        ("PUT /bucket/missing?tagging", one, 404),
        ("GET /bucket?tagging", "", 404),
        ("PUT /bucket?tagging", one, 204),
    ] {
        assert_eq!(bench.ask_s3(request, "", body.as_bytes()).await.status, status, "{request} {body}");
    }
    assert_eq!(tags("a").await, "<Tag><Key>d</Key><Value>4</Value></Tag>");
    for (version, code) in [("", "NoSuchKey"), ("&versionId=7", "NoSuchVersion")] {
        let answer = bench.ask_s3(&format!("GET /bucket/missing?tagging{version}"), "", b"").await;
        assert!(String::from_utf8_lossy(&answer.body).contains(code), "{code}: {answer:?}");
    }
    assert_eq!(bench.ask_s3("GET /bucket?tagging", "", b"").await.status, 200);
    for request in ["DELETE /bucket/a?tagging", "DELETE /bucket?tagging"] {
        assert_eq!(bench.ask_s3(request, "", b"").await.status, 204, "{request}");
    }
    assert_eq!(tags("a").await, "");
    assert_eq!(bench.ask_s3("GET /bucket?tagging", "", b"").await.status, 404);
    bench.stop().await;
}
