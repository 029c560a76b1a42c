//! Host names that say which content is meant, such as `CID.ipfs.example.com`. To browsers each of them is a site of its own,
//! so the pages of one cannot touch those of another. The setting `ipfs_hosts` has the names behind them.
//!
//! Against the specification, `x-forwarded-host` counts only if the host is none of `ipfs_hosts`. Any caller can send that
//! header, to read another origin or to poison a cache.

use http::header::HOST;
use http::{HeaderMap, HeaderValue};
use ipfs_content::Root;
use ipfs_format::{as_v1, parse_cid};

use crate::fault::Fault;

/// The longest part of a host name between two dots.
const MAX_LABEL_BYTES: usize = 63;

/// What the host name of a request says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Site {
    /// Nothing about content.
    Other,
    /// It is one of our names. Pages that are asked for by their path there move to sites of their own. Has the name as it
    /// came, perhaps with a port.
    Gateway(String),
    /// It is the site of this content.
    Content(Root),
}

/// What the host name of a request says. A proxy may have put another name in its place, and says so in a header. Only our own
/// names count, so nobody can send others elsewhere with that header. And the host name itself counts first: a page could add the
/// header to its own requests, to get at what is on other sites.
pub fn site(headers: &HeaderMap, ours: &[String]) -> Site {
    let given = |name: &str| Some(headers.get(name)?.to_str().ok()?.to_ascii_lowercase());
    let hosts = [given(HOST.as_str()), given("x-forwarded-host")];
    hosts.into_iter().flatten().find_map(|host| read(&host, ours)).unwrap_or(Site::Other)
}

/// `https` or `http`, as the caller has come. A proxy may have taken the TLS away.
pub fn scheme(headers: &HeaderMap, is_tls: bool) -> &'static str {
    match headers.get("x-forwarded-proto").map(HeaderValue::as_bytes) {
        Some(b"https") => "https",
        Some(b"http") => "http",
        _ if is_tls => "https",
        _ => "http",
    }
}

/// The address of this port as the caller has it.
pub fn called_as(headers: &HeaderMap, is_tls: bool) -> String {
    let host = headers.get("x-forwarded-host").or_else(|| headers.get(HOST));
    let host = host.and_then(|host| host.to_str().ok()).unwrap_or_default();
    format!("{}://{host}", scheme(headers, is_tls))
}

fn read(host: &str, ours: &[String]) -> Option<Site> {
    let (name, port) = host.rsplit_once(':').unwrap_or((host, ""));
    // Pages move to an address with this port. `80@evil.test` would lead them away.
    if !port.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    // One of our names can end with another one.
    ours.iter().find_map(|known| match name.strip_suffix(known.as_str())? {
        "" => Some(Site::Gateway(host.to_owned())),
        before => content(before),
    })
}

/// `before` stands before one of our names.
fn content(before: &str) -> Option<Site> {
    let (label, kind) = before.strip_suffix('.')?.rsplit_once('.')?;
    let root = match kind {
        "ipfs" => parse_cid(label).map_or_else(Root::Wrong, Root::Cid),
        "ipns" => Root::name(&domain_of(label)),
        _ => return None,
    };
    Some(Site::Content(root))
}

/// The dots of a domain were replaced, so that it is one part of the host name: `en-wikipedia--on--ipfs-org` is
/// `en.wikipedia-on-ipfs.org`. Without TLS it can also stand there as it is. Keys have neither dots nor dashes.
fn domain_of(label: &str) -> String {
    if label.contains('.') {
        return label.to_owned();
    }
    label.split("--").map(|part| part.replace('-', ".")).collect::<Vec<_>>().join("-")
}

/// The host name on which this content is alone. `host` is one of our names, perhaps with a port.
///
/// # Errors
/// If there can be no such host.
pub fn own_site(root: &Root, host: &str) -> Result<String, Fault> {
    let (label, kind) = match root {
        Root::Cid(cid) => (as_v1(cid).to_string(), "ipfs"),
        Root::Name(name) => (name.replace('-', "--").replace('.', "-"), "ipns"),
        Root::Wrong(error) => return Err(Fault::malformed(error.to_string())),
    };
    if label.len() > MAX_LABEL_BYTES {
        let why = format!("CID incompatible with DNS label length limit of {MAX_LABEL_BYTES}: {label}");
        return Err(Fault::malformed(why));
    }
    Ok(format!("{label}.{kind}.{host}"))
}

#[cfg(test)]
mod tests {
    use ipfs_format::Cid;

    use super::*;

    const V0: &str = "QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn";
    const V1: &str = "bafybeiczsscdsbs7ffqz55asqdf3smv6klcw3gofszvwlyarci47bgf354";

    fn check(host: &str, forwarded: Option<&str>) -> Site {
        let ours = ["example.com", "localhost", "gw.example.com"].map(str::to_owned);
        let mut request = http::Request::get("/").header("host", host);
        if let Some(forwarded) = forwarded {
            request = request.header("x-forwarded-host", forwarded);
        }
        site(request.body(()).unwrap().headers(), &ours)
    }

    #[test]
    fn each_content_has_a_site_of_its_own() {
        let cid = parse_cid(V1).unwrap();
        let content = Site::Content(Root::Cid(cid));
        assert_eq!(check(&format!("{V1}.ipfs.Example.com"), None), content);
        assert_eq!(check(&format!("{V1}.ipfs.localhost:9001"), None), content);
        assert_eq!(check("inner:80", Some(&format!("{V1}.ipfs.example.com"))), content);
        assert_eq!(check(&format!("{V1}.ipfs.gw.example.com"), None), content);
        assert_eq!(check("Example.com:80", None), Site::Gateway("example.com:80".to_owned()));
        assert_eq!(check("gw.example.com", None), Site::Gateway("gw.example.com".to_owned()));
        for other in
            ["example.org", "myexample.com", "s3.example.com", &format!("{V1}.ipfs.evil.test"), "[::1]:80"]
        {
            assert_eq!(check(other, None), Site::Other, "{other}");
            assert_eq!(check("example.com", Some(other)), Site::Gateway("example.com".to_owned()), "{other}");
        }
        let name = Site::Content(Root::Name("en.wikipedia-on-ipfs.org".to_owned()));
        for label in ["en-wikipedia--on--ipfs-org", "en.wikipedia-on-ipfs.org"] {
            assert_eq!(check(&format!("{label}.ipns.localhost"), None), name, "{label}");
        }
        // Host names lose their capital letters.
        assert!(matches!(check(&format!("{V0}.ipfs.localhost"), None), Site::Content(Root::Wrong(_))));
    }

    /// A cache could give the answer to others, who have not sent this header.
    #[test]
    fn nobody_is_led_to_another_site_by_a_header() {
        let own = format!("{V1}.ipfs.example.com");
        assert_eq!(check("example.com", Some(&own)), Site::Gateway("example.com".to_owned()));
        assert_eq!(check(&own, Some("example.com")), Site::Content(Root::Cid(parse_cid(V1).unwrap())));
        for host in ["example.com:80@evil.test", "example.com:evil.test", "example.com:80/"] {
            assert_eq!(check(host, None), Site::Other, "{host}");
            assert_eq!(check("inner", Some(host)), Site::Other, "{host}");
        }
    }

    #[test]
    fn a_page_moves_to_its_own_site() {
        let site = |root| own_site(&root, "example.com:80").ok();
        assert_eq!(site(Root::Cid(parse_cid(V0).unwrap())), Some(format!("{V1}.ipfs.example.com:80")));
        let domain = Root::Name("en.wikipedia-on-ipfs.org".to_owned());
        assert_eq!(site(domain).as_deref(), Some("en-wikipedia--on--ipfs-org.ipns.example.com:80"));
        // An Ed25519 key, as its owner and as Kubo write it.
        let key = "k51qzi5uqu5dhmzyv3zac033i7rl9hkgczxyl81lwoukda2htteop7d3x0y1mf";
        assert_eq!(site(Root::Name(key.to_owned())), Some(format!("{key}.ipns.example.com:80")));
        let long = Cid::new_v1(0x55, cid::multihash::Multihash::wrap(0x13, &[7; 64]).unwrap());
        assert_eq!(site(Root::Cid(long)), None);
    }
}
