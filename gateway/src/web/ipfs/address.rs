//! Which content a URL means: `/ipfs/CID/PATH` or `/ipns/NAME/PATH`, or only the path, if the host name says the rest.

use ipfs_content::Root;
use ipfs_format::parse_cid;

use crate::fault::Fault;
use crate::percent;

/// The most folders on the way to a file. No path of ours has more.
const MAX_PARTS: usize = 512;

#[derive(Clone, Debug)]
pub struct Address {
    pub root: Root,
    /// The names of folders, and perhaps of a file, from the root on.
    pub path: Vec<String>,
    /// It ends with a slash, so a folder is meant.
    pub is_folder: bool,
    /// `/ipfs/CID/PATH` as the caller wrote it, also if the CID is in the host name.
    pub text: String,
    /// What stands before the path in URLs to the same content. On a site of its own that is nothing.
    base: String,
}

impl Address {
    /// Reads the path of a URL, with the root in it.
    ///
    /// # Errors
    /// If it cannot be understood.
    pub fn in_path(url: &str) -> Result<Self, Fault> {
        let is_name = url.starts_with("/ipns/");
        let rest = url.strip_prefix("/ipfs/").or_else(|| url.strip_prefix("/ipns/")).unwrap_or_default();
        let (first, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let text = percent::decode(first).ok_or_else(undecodable)?;
        let root =
            if is_name { Root::name(&text) } else { parse_cid(&text).map_or_else(Root::Wrong, Root::Cid) };
        if let Root::Wrong(error) = &root {
            return Err(Fault::malformed(format!("invalid path {url:?}: {error}")));
        }
        let base = url[..url.len() - path.len()].to_owned();
        Self::new(root, path, url.to_owned(), base)
    }

    /// Reads the path of a URL whose host name has the root.
    ///
    /// # Errors
    /// As [`in_path`](Self::in_path).
    pub fn on_site(root: Root, path: &str) -> Result<Self, Fault> {
        let text = match &root {
            Root::Cid(cid) => format!("/ipfs/{cid}{path}"),
            Root::Name(name) => format!("/ipns/{name}{path}"),
            Root::Wrong(error) => return Err(Fault::malformed(error.to_string())),
        };
        Self::new(root, path, text, String::new())
    }

    fn new(root: Root, path: &str, text: String, base: String) -> Result<Self, Fault> {
        let parts = path.split('/').filter(|part| !part.is_empty());
        let parts: Option<Vec<_>> = parts.take(MAX_PARTS + 1).map(percent::decode).collect();
        let parts = parts.ok_or_else(undecodable)?;
        if parts.len() > MAX_PARTS {
            return Err(Fault::malformed(format!("a path has at most {MAX_PARTS} parts")));
        }
        Ok(Self { root, path: parts, is_folder: path.ends_with('/'), text, base })
    }

    /// The URL of the folder itself, with the slash at its end.
    pub fn folder_url(&self) -> String {
        let parts = self.path.iter().map(|part| format!("/{}", percent::encode(part, true)));
        format!("{}{}/", self.base, parts.collect::<String>())
    }

    /// The path behind the root, as the caller wrote it.
    pub fn behind_root(&self) -> &str {
        self.text.get(self.base.len()..).unwrap_or_default()
    }

    /// The URL with today's form of a key, if the caller has used an older one.
    pub fn with_new_key(&self) -> Option<String> {
        let Root::Name(name) = &self.root else { return None };
        let new = format!("/ipns/{name}");
        let is_old = !name.contains('.') && !self.base.is_empty() && self.base != new;
        is_old.then(|| new + self.behind_root())
    }

    /// The name that the URL gives to the content; empty if it has only a CID.
    pub fn name(&self) -> &str {
        self.path.last().map_or("", String::as_str)
    }
}

fn undecodable() -> Fault {
    Fault::malformed("the path cannot be decoded")
}

#[cfg(test)]
mod tests {
    use super::*;

    const CID: &str = "bafybeiczsscdsbs7ffqz55asqdf3smv6klcw3gofszvwlyarci47bgf354";

    #[test]
    fn a_path_has_a_root_and_names() {
        let cid = parse_cid(CID).unwrap();
        for (path, names, is_folder) in [
            ("", &[][..], false),
            ("/", &[], true),
            ("/a%20b//%C4%85%2Fc", &["a b", "ą/c"], false),
            ("/a/", &["a"], true),
        ] {
            let address = Address::in_path(&format!("/ipfs/{CID}{path}")).unwrap();
            assert_eq!((&address.root, address.is_folder), (&Root::Cid(cid), is_folder), "{path}");
            assert_eq!(address.path, names, "{path}");
            assert_eq!(
                (address.text.as_str(), address.behind_root()),
                (format!("/ipfs/{CID}{path}").as_str(), path)
            );
            let alone = Address::on_site(Root::Cid(cid), path).unwrap();
            assert_eq!((alone.path, alone.text), (address.path, address.text), "{path}");
        }
        let name = Address::in_path("/ipns/example.com/a").unwrap();
        assert_eq!((name.root, name.path), (Root::Name("example.com".into()), vec!["a".to_owned()]));
    }

    #[test]
    fn a_name_has_one_form() {
        // An Ed25519 key and one of RSA, as people have them from different programs.
        const NEW: &str = "k51qzi5uqu5dlvj2baxnqndepeb86cbk3ng7n3i46uzyxzyqj2xjonzllnv0v8";
        const RSA: &str = "k2k4r8ol4m8kkcqz509c1rcjwunebj02gcnm5excpx842u736nja8ger";
        for (old, new) in [
            ("12D3KooWRBy97UB99e3J6hiPesre1MZeuNQvfan4gBziswrRJsNK", NEW),
            ("QmcJM7PRfkSbcM5cf1QugM5R37TLRKyJGgBEhXjLTB8uA2", RSA),
            (NEW, NEW),
            ("Docs.IPFS.tech.", "docs.ipfs.tech"),
        ] {
            let address = Address::in_path(&format!("/ipns/{old}/a%20b")).unwrap();
            assert_eq!(address.root, Root::Name(new.to_owned()), "{old}");
            let moved = (new != old && !new.contains('.')).then(|| format!("/ipns/{new}/a%20b"));
            assert_eq!(address.with_new_key(), moved, "{old}");
        }
        assert_eq!(Address::in_path(&format!("/ipfs/{CID}")).unwrap().with_new_key(), None);
    }

    #[test]
    fn what_is_no_path_is_refused() {
        let long = format!("/ipfs/{CID}{}", "/a".repeat(MAX_PARTS + 1));
        for url in ["/ipfs/", "/ipfs/QmInvalidCID", &format!("/ipfs/{CID}/%ff"), "/ipfs/%zz", &long] {
            assert!(Address::in_path(url).is_err(), "{url}");
        }
        // A number is an address for browsers. A redirect to `3221225985/.ipns.example.com` would leave this gateway.
        for name in ["", "3221225985%2F", "a%40b", "a%3A80", "a%5Cb", "a%3Fb", "%C3%A4.de"] {
            assert!(Address::in_path(&format!("/ipns/{name}/x")).is_err(), "{name}");
        }
    }

    /// A folder that is called like a host must not lead there.
    #[test]
    fn links_to_a_folder_stay_on_the_site() {
        let cid = Root::Cid(parse_cid(CID).unwrap());
        let folder = |address: Result<Address, Fault>| address.unwrap().folder_url();
        assert_eq!(folder(Address::on_site(cid, "//evil.test")), "/evil.test/");
        let url = format!("/ipfs/{CID}");
        assert_eq!(folder(Address::in_path(&format!("{url}/%C4%85/b c"))), format!("{url}/%C4%85/b%20c/"));
        assert_eq!(folder(Address::in_path(&url)), format!("{url}/"));
    }
}
