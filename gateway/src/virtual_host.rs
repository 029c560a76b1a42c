//! Virtual-hosted-style requests to S3: the bucket is everything in the host name before one of the domains in `s3_hosts`.
//!
//! A host name below such a domain is never read as path-style, whatever it looks like. The first segment of its key would be
//! taken for the bucket, and the object would land in another one.

use http::header::HOST;
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Uri};

use crate::fault::Fault;

/// The entries of `s3_hosts` in the form in which host names are compared with them. An entry that no host name can match,
/// such as a URL or a wildcard, is dropped with a warning: released gateways start with such settings.
pub fn domains(entries: &[String]) -> Vec<String> {
    let read = |entry: &str| {
        if entry.parse::<Authority>().is_ok() && !entry.contains(['*', '@']) && !entry.starts_with(['.', ':'])
        {
            return Some(normalized(entry.as_bytes()));
        }
        tracing::warn!(
            ?entry,
            "ignoring an entry of s3_hosts that is not a domain: write s3.example.com for BUCKET.s3.example.com"
        );
        None
    };
    entries.iter().map(|entry| entry.trim()).filter(|entry| !entry.is_empty()).filter_map(read).collect()
}

/// The bucket in a request's host name, which may be an invalid name. None: the request is path-style.
///
/// # Errors
/// If the request target is an absolute URL that names another bucket than `Host`. HTTP says that the target counts, and S3
/// clients sign the header.
pub fn bucket(uri: &Uri, headers: &HeaderMap, domains: &[String]) -> Result<Option<String>, Fault> {
    let bucket = headers.get(HOST).and_then(|host| bucket_in(host.as_bytes(), domains));
    if uri.host().is_some_and(|host| bucket_in(host.as_bytes(), domains) != bucket) {
        return Err(Fault::malformed("the URL and the header Host name different buckets"));
    }
    Ok(bucket)
}

/// For a client that may have put its bucket into the host name, at a gateway that does not look there.
pub const HINT: &str = "If the bucket is in the host name, use path-style addressing, or have the gateway's setting s3_hosts \
                        name the domain";

/// Whether the host name has a label before a domain.
pub fn could_name_bucket(host: Option<&HeaderValue>) -> bool {
    let host = host.map(|host| normalized(host.as_bytes())).unwrap_or_default();
    host.contains('.') && host.parse::<std::net::Ipv4Addr>().is_err()
}

/// Of nested domains the longest counts, so a host that is itself a domain names no bucket.
pub(crate) fn bucket_in(host: &[u8], domains: &[String]) -> Option<String> {
    if domains.is_empty() {
        return None;
    }
    let host = normalized(host);
    if domains.contains(&host) {
        return None;
    }
    let buckets = domains.iter().filter_map(|domain| host.strip_suffix(domain.as_str())?.strip_suffix('.'));
    buckets.min_by_key(|bucket| bucket.len()).map(str::to_owned)
}

/// Lower case, without the port and the trailing dot.
pub(crate) fn normalized(host: &[u8]) -> String {
    let name = host.split(|byte| *byte == b':').next().unwrap_or_default();
    String::from_utf8_lossy(name).trim_end_matches('.').to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configured(entries: &[&str]) -> Vec<String> {
        domains(&entries.iter().map(|entry| (*entry).to_owned()).collect::<Vec<_>>())
    }

    fn find(target: &str, host: &str, entries: &[&str]) -> Result<Option<String>, Fault> {
        let headers = HeaderMap::from_iter([(HOST, HeaderValue::from_bytes(host.as_bytes()).unwrap())]);
        bucket(&target.parse().unwrap(), &headers, &configured(entries))
    }

    /// `PUT http://a.b.s3.localhost/logs/x` stored `x` in the bucket `logs`.
    #[test]
    fn the_bucket_is_everything_before_the_longest_domain() {
        let mut entries = ["example.com", "s3.example.com", "S3.Localhost.:9000", ""];
        for _ in 0..2 {
            for (host, want) in [
                ("photos.s3.example.com", Some("photos")),
                ("a.b.s3.example.com", Some("a.b")),
                ("a.b.example.com", Some("a.b")),
                ("s3.s3.example.com", Some("s3")),
                ("s3.example.com.s3.example.com", Some("s3.example.com")),
                ("photos.xs3.example.com", Some("photos.xs3")),
                ("A.B.S3.EXAMPLE.COM", Some("a.b")),
                ("a.b.s3.localhost", Some("a.b")),
                ("a.b.s3.localhost:443", Some("a.b")),
                ("a.b.s3.localhost.", Some("a.b")),
                ("a.b.s3.localhost.:9000", Some("a.b")),
                ("photos.s3.localhost:", Some("photos")),
                // Invalid names are refused later, and do not become path-style.
                ("a_b..s3.localhost", Some("a_b.")),
                ("ä.s3.localhost", Some("ä")),
                (".s3.localhost", Some("")),
                ("s3.example.com", None),
                ("S3.example.com.:9000", None),
                ("example.com", None),
                ("notexample.com", None),
                ("photos.example.com.org", None),
                ("127.0.0.1:9000", None),
                ("[::1]:9000", None),
            ] {
                assert_eq!(find("/logs/x", host, &entries).unwrap().as_deref(), want, "{host}");
            }
            entries.reverse();
        }
    }

    #[test]
    fn an_absolute_target_must_name_the_bucket_of_the_host_header() {
        let find = |target, host| find(target, host, &["s3.test"]).ok();
        assert_eq!(find("http://a.b.s3.test/x", "A.b.s3.test:80"), Some(Some("a.b".to_owned())));
        assert_eq!(find("http://10.0.0.1/logs/x", "s3.test"), Some(None));
        assert_eq!(find("http://a.b.s3.test/logs/x", "s3.test"), None);
        assert_eq!(find("http://s3.test/logs/x", "a.b.s3.test"), None);
    }

    #[test]
    fn an_entry_that_can_match_no_host_is_dropped() {
        for entry in ["https://s3.test", "*.s3.test", ".s3.test", "s3.test/", "a b", "me@s3.test", ":9000"] {
            assert_eq!(configured(&[entry, "s3.test"]), ["s3.test"], "{entry}");
        }
    }
}
