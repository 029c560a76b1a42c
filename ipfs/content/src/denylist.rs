//! Content that is not given out, although somebody publishes it or others have it. The operator keeps a list in the compact
//! denylist format of IPFS (IPIP-0383), whose entries can be hashes, so that the list itself leads nobody to it.
//!
//! Every entry is kept as a hash of the text that such entries are made of, and a request is looked up by the same hashes. So an
//! entry takes a few bytes, however it was written. Only those that end in `*` are kept as texts. If several entries are about
//! the same content, the last one counts.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use cid::multibase::Base;
use cid::multihash::Multihash;
use dfs_types::ids::from_hex;
use dfs_types::limits::KIB;
use dfs_types::percent;
use ipfs_format::{Cid, DAG_PB, RAW, parse_cid, sha256};

use crate::{DfsError, ErrorCode, Root};

/// Entries of a denylist. Each takes about 50 bytes of memory.
const MAX_DENIED: usize = 1_000_000;

const LONGEST_LINE: usize = 16 * KIB as usize;
/// So many entries that nobody understands are named in the log.
const MOST_NAMED: u32 = 10;
const SHA2_256: u64 = 0x12;
const BLAKE3: u64 = 0x1e;

/// Clones share the list.
#[derive(Clone, Default)]
pub struct Denylist {
    rules: Arc<RwLock<Arc<Rules>>>,
    file: Option<PathBuf>,
}

/// Why something is not given out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Denied {
    /// The entry names no reason.
    Gone,
    /// The law forbids it.
    Illegal,
}

/// What to do with a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    /// An exception to an earlier entry.
    Allowed,
    Gone,
    /// The law forbids it.
    Illegal,
}

/// What an entry says, and its place in the list.
type Rule = (u32, Verdict);

#[derive(Default)]
struct Rules {
    /// By the first half of the hash.
    exact: HashMap<u128, Rule>,
    /// By the root, each with the beginning of the paths that are meant.
    beginnings: HashMap<String, Vec<(String, Rule)>>,
    count: u32,
    /// Some entries are hashes of BLAKE3, which have to be computed too.
    has_blake3: bool,
}

impl Denylist {
    /// # Errors
    /// If the file cannot be read, or is no such list.
    pub fn load(file: &Path) -> Result<Self, DfsError> {
        let list = Self { file: Some(file.to_owned()), ..Self::default() };
        list.reload()?;
        Ok(list)
    }

    pub fn is_kept_in_a_file(&self) -> bool {
        self.file.is_some()
    }

    /// Reads the file again on another thread, because a long list takes a moment.
    pub fn reload_in_background(&self) {
        let list = self.clone();
        tokio::task::spawn_blocking(move || {
            if let Err(error) = list.reload() {
                tracing::error!(error = %error.message, "the old denylist stays");
            }
        });
    }

    /// Reads the file again. If something is wrong with it, the old list stays.
    fn reload(&self) -> Result<(), DfsError> {
        let Some(file) = &self.file else { return Ok(()) };
        let named = |error: DfsError| error.context(file.display());
        let opened =
            File::open(file).map_err(|error| named(DfsError::new(ErrorCode::Io, error.to_string())))?;
        let rules = Rules::read(BufReader::new(opened)).map_err(named)?;
        tracing::info!(entries = rules.count, "denylist read");
        *self.rules.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(rules);
        Ok(())
    }

    /// Whether this path may be followed.
    ///
    /// # Errors
    /// What the list says, if it may not.
    pub fn check(&self, root: &Root, path: &[String]) -> Result<(), Denied> {
        let rules = self.rules();
        if rules.count == 0 {
            return Ok(());
        }
        answer(rules.verdict(&Texts::of(root), &path.join("/")))
    }

    /// Whether this block may be given out, and used to read others.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub fn check_block(&self, cid: &Cid) -> Result<(), Denied> {
        self.check(&Root::Cid(*cid), &[])
    }

    /// Whether the end of a path may be given out. `roots` are all folders through which the path has led, and its end. An entry
    /// can name the end from each of them on.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub fn check_way(&self, roots: &[Cid], names: &[String]) -> Result<(), Denied> {
        for (at, cid) in roots.iter().enumerate() {
            self.check_block(cid)?;
            self.check(&Root::Cid(*cid), names.get(at..).unwrap_or_default())?;
        }
        Ok(())
    }

    fn rules(&self) -> Arc<Rules> {
        Arc::clone(&self.rules.read().unwrap_or_else(PoisonError::into_inner))
    }
}

fn answer(verdict: Option<Verdict>) -> Result<(), Denied> {
    match verdict {
        None | Some(Verdict::Allowed) => Ok(()),
        Some(Verdict::Gone) => Err(Denied::Gone),
        Some(Verdict::Illegal) => Err(Denied::Illegal),
    }
}

/// How entries write the beginning of a path. New entries have only the hash of a CID, so they hold for each way to write
/// it. Older ones have the CID itself. With another codec in the CID, people would still get the same bytes, so all usual
/// codecs are looked up.
struct Texts {
    root: String,
    older: Vec<String>,
}

impl Texts {
    fn of(root: &Root) -> Self {
        let of_cid = |cid: &Cid| {
            let with = |codec: u64| Cid::new_v1(codec, *cid.hash()).to_string();
            Self {
                root: Base::Base58Btc.encode(cid.hash().to_bytes()),
                older: Vec::from([cid.codec(), RAW, DAG_PB].map(with)),
            }
        };
        match root {
            Root::Cid(cid) => of_cid(cid),
            Root::Name(name) => match parse_cid(name) {
                Ok(key) => of_cid(&key),
                Err(_) => Self { root: format!("/ipns/{name}"), older: vec![name.clone()] },
            },
            // No entry has this.
            Root::Wrong(_) => Self { root: String::new(), older: Vec::new() },
        }
    }
}

impl Rules {
    fn read(mut file: impl BufRead) -> Result<Self, DfsError> {
        let wrong = |why: String| DfsError::new(ErrorCode::InvalidArgument, why);
        let (mut rules, mut line, mut unknown) = (Self::default(), Vec::new(), 0);
        // The list can begin with a document in YAML, which ends with `---`.
        let (mut in_header, mut usual) = (None, Verdict::Gone);
        for number in 1_u64.. {
            if !read_line(&mut file, &mut line)
                .map_err(|error| DfsError::new(ErrorCode::Io, error.to_string()))?
            {
                break;
            }
            if line.len() >= LONGEST_LINE {
                return Err(wrong(format!("line {number} is too long")));
            }
            let not_text = |_| wrong(format!("line {number} is no text: save the list as UTF-8"));
            let text = std::str::from_utf8(&line).map_err(not_text)?.trim_start_matches('\u{feff}').trim();
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            if *in_header.get_or_insert_with(|| !as_path(text).starts_with(['/', '!'])) {
                match text.split_once(':').map(|(name, value)| (name, value.trim())) {
                    Some(("version", version)) if version != "1" => {
                        return Err(wrong(format!("lists of version {version} are not understood")));
                    }
                    Some((name, value)) => usual = hint(name, value).unwrap_or(usual),
                    None if text == "---" => in_header = Some(false),
                    None => {}
                }
                continue;
            }
            if rules.count as usize >= MAX_DENIED {
                return Err(wrong(format!("the list has more than {MAX_DENIED} entries")));
            }
            if let Err(why) = rules.add(text, usual) {
                unknown += 1;
                if unknown <= MOST_NAMED {
                    tracing::error!(line = number, why, "an entry of the denylist does nothing");
                }
            }
        }
        if in_header == Some(true) {
            return Err(wrong(
                "its first line is no entry, and no line has the `---` that ends a header".to_owned(),
            ));
        }
        Ok(rules)
    }

    fn add(&mut self, line: &str, usual: Verdict) -> Result<(), &'static str> {
        let (is_exception, line) = line.strip_prefix('!').map_or((false, line), |rest| (true, rest));
        let line = as_path(line);
        let mut words = line.split_ascii_whitespace();
        let item = words.next().unwrap_or_default();
        let mut hints =
            words.filter_map(|word| word.split_once(':')).filter_map(|(name, value)| hint(name, value));
        let said = hints.next_back();
        let verdict = if is_exception { Verdict::Allowed } else { said.unwrap_or(usual) };
        let rule = (self.count, verdict);

        if let Some(hash) = item.strip_prefix("//") {
            let key = self.hashed(hash)?;
            self.exact.insert(key, rule);
        } else {
            let (kind, rest) = item.split_at_checked(6).ok_or("it is too short")?;
            let (root, path) = rest.split_once('/').unwrap_or((rest, ""));
            let decoded = percent::decode(root).zip(percent::decode(path));
            let (root, path) = decoded.ok_or("it cannot be decoded")?;
            let root = match kind {
                "/ipfs/" => Root::Cid(parse_cid(&root).map_err(|_| "it has no CID")?),
                "/ipns/" => match Root::name(&root) {
                    Root::Wrong(_) => return Err("it has no name"),
                    name => name,
                },
                _ => return Err("it begins neither with /ipfs/ nor with /ipns/ nor with //"),
            };
            let texts = Texts::of(&root);
            match path.strip_suffix('*') {
                Some(begin) => {
                    let begin = begin.trim_end_matches('/').to_owned();
                    self.beginnings.entry(texts.root).or_default().push((begin, rule));
                }
                None => {
                    let text = with_path(&texts.root, path.trim_end_matches('/'));
                    self.exact.insert(key(&sha256(text.as_bytes())), rule);
                }
            }
        }
        self.count += 1;
        Ok(())
    }

    /// An entry that is a hash: of SHA-256 in hexadecimal digits, or with its function in base 58.
    fn hashed(&mut self, text: &str) -> Result<u128, &'static str> {
        if let Some(digest) = from_hex::<32>(text) {
            return Ok(key(&digest));
        }
        let bytes = Base::Base58Btc.decode(text).map_err(|_| "it is no hash")?;
        let hash = Multihash::<64>::from_bytes(&bytes).map_err(|_| "it is no hash")?;
        match hash.code() {
            SHA2_256 => {}
            BLAKE3 => self.has_blake3 = true,
            _ => return Err("its hash function is not known; use SHA-256"),
        }
        let digest: &[u8; 32] = hash.digest().try_into().map_err(|_| "it is only a part of a hash")?;
        Ok(key(digest))
    }

    /// What the last entry says that is about this path. None: there is no such entry.
    fn verdict(&self, root: &Texts, path: &str) -> Option<Verdict> {
        let text = with_path(&root.root, path);
        let older = root.older.iter().map(|older| sha256(format!("{older}/{path}").as_bytes()));
        let blake3 = self.has_blake3.then(|| *blake3::hash(text.as_bytes()).as_bytes());
        let digests = std::iter::once(sha256(text.as_bytes())).chain(older).chain(blake3);
        let exact = digests.filter_map(|digest| self.exact.get(&key(&digest)));
        let beginnings = self.beginnings.get(&root.root).into_iter().flatten();
        let beginnings =
            beginnings.filter(|(begin, _)| path.starts_with(begin.as_str())).map(|(_, rule)| rule);
        exact.chain(beginnings).max_by_key(|(place, _)| *place).map(|(_, verdict)| *verdict)
    }
}

/// Reads up to LF, CR or CRLF, or until the line is too long. False at the end of the file.
fn read_line(file: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    while line.len() < LONGEST_LINE {
        let buffer = file.fill_buf()?;
        if buffer.is_empty() {
            return Ok(!line.is_empty());
        }
        let length = buffer.iter().position(|byte| b"\r\n".contains(byte)).unwrap_or(buffer.len());
        let end = buffer.get(length).copied();
        line.extend_from_slice(&buffer[..length]);
        file.consume(length + usize::from(end.is_some()));
        if end == Some(b'\r') && file.fill_buf()?.starts_with(b"\n") {
            file.consume(1);
        }
        if end.is_some() {
            break;
        }
    }
    Ok(true)
}

/// People also list content as `CID`, `ipfs://CID` or `ipns://NAME`.
fn as_path(entry: &str) -> Cow<'_, str> {
    let root = entry.split(['/', ' ', '\t']).next().unwrap_or_default();
    match entry.split_once("://") {
        Some((scheme @ ("ipfs" | "ipns"), rest)) => format!("/{scheme}/{rest}").into(),
        _ if !root.is_empty() && parse_cid(root).is_ok() => format!("/ipfs/{entry}").into(),
        _ => entry.into(),
    }
}

/// What a hint says about the answer. Most hints are about something else.
fn hint(name: &str, value: &str) -> Option<Verdict> {
    match (name.trim(), value) {
        ("gateway_status" | "status", "451") => Some(Verdict::Illegal),
        ("gateway_status" | "status", _) => Some(Verdict::Gone),
        _ => None,
    }
}

/// What is looked up: the first half of a hash.
fn key(digest: &[u8; 32]) -> u128 {
    digest.first_chunk::<16>().map_or(0, |half| u128::from_be_bytes(*half))
}

fn with_path(root: &str, path: &str) -> String {
    if path.is_empty() { root.to_owned() } else { format!("{root}/{path}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> Denylist {
        let rules = Rules::read(text.as_bytes()).unwrap();
        Denylist { rules: Arc::new(RwLock::new(Arc::new(rules))), file: None }
    }

    /// The status of a gateway for a path such as `/ipfs/CID/a`; 200 if it may be followed.
    fn status(list: &Denylist, url: &str) -> u16 {
        let parts: Vec<String> = url.split('/').skip(1).map(str::to_owned).collect();
        let root = match parts[0].as_str() {
            "ipns" => Root::name(&parts[1]),
            _ => Root::Cid(parse_cid(&parts[1]).unwrap()),
        };
        match list.check(&root, &parts[2..]) {
            Ok(()) => 200,
            Err(Denied::Gone) => 410,
            Err(Denied::Illegal) => 451,
        }
    }

    /// These are the examples of the specification.
    #[test]
    fn entries_of_all_kinds_hold() {
        let list = list(
            "version: 1\nname: test\nhints:\n  gateway_status: 410\n---\n# a comment\n\
             /ipfs/bafybeihvvulpp4evxj7x7armbqcyg6uezzuig6jp3lktpbovlqfkuqeuoq\n\
             /ipfs/Qmah2YDTfrox4watLCr3YgKyBwvjq8FJZEFdWY6WtJ3Xt2/test*\n\
             /ipfs/QmTuvSQbEDR3sarFAN9kAeXBpiBCyYYNxdxciazBba11eC/test/*\n\
             /ipfs/QmUboz9UsQBDeS6Tug1U8jgoFkgYxyYood9NDyVURAY9pK/blocked*\n\
             !/ipfs/QmUboz9UsQBDeS6Tug1U8jgoFkgYxyYood9NDyVURAY9pK/blockednot\n\
             /ipns/domain.example gateway_status:451\n\
             //QmX9dhRcQcKUw3Ws8485T5a9dtjrSCQaUAHnG4iK9i4ceM\n\
             //d9d295bde21f422d471a90f2a37ec53049fdf3e5fa3ee2e8f20e10003da429e7\n\
             //3f8b9febd851873b3774b937cce126910699ceac56e72e64b866f8e258d09572\n\
             //c555c4de78827ba42527dd3dc5398db38d6c0a8c345a88e0158b2d100f317e50\n\
             //gW813G35CnLsy7gRYYHuf63hrz71U1xoLFDVeV7actx6oX\nnonsense\n",
        );
        assert_eq!(list.rules().count, 11);
        for (url, want) in [
            ("/ipfs/bafybeihvvulpp4evxj7x7armbqcyg6uezzuig6jp3lktpbovlqfkuqeuoq", 410),
            ("/ipfs/Qmah2YDTfrox4watLCr3YgKyBwvjq8FJZEFdWY6WtJ3Xt2", 200),
            ("/ipfs/Qmah2YDTfrox4watLCr3YgKyBwvjq8FJZEFdWY6WtJ3Xt2/testing/a", 410),
            ("/ipfs/QmTuvSQbEDR3sarFAN9kAeXBpiBCyYYNxdxciazBba11eC/test", 410),
            ("/ipfs/QmUboz9UsQBDeS6Tug1U8jgoFkgYxyYood9NDyVURAY9pK/blocked/a", 410),
            ("/ipfs/QmUboz9UsQBDeS6Tug1U8jgoFkgYxyYood9NDyVURAY9pK/blockednot", 200),
            ("/ipns/domain.example", 451),
            ("/ipns/other.example", 200),
            ("/ipfs/QmVTF1yEejXd9iMgoRTFDxBv7HAz9kuZcQNBzHrceuK9HR", 410),
            ("/ipfs/bafybeidjwik6im54nrpfg7osdvmx7zojl5oaxqel5cmsz46iuelwf5acja", 410),
            ("/ipfs/bafybeiefwqslmf6zyyrxodaxx4vwqircuxpza5ri45ws3y5a62ypxti42e", 410),
            ("/ipfs/bafybeiefwqslmf6zyyrxodaxx4vwqircuxpza5ri45ws3y5a62ypxti42e/path", 410),
            ("/ipfs/bafybeiefwqslmf6zyyrxodaxx4vwqircuxpza5ri45ws3y5a62ypxti42e/path2", 200),
            ("/ipns/bad-domain-name.tld", 410),
            ("/ipfs/f01701e20903cf61d46521b05f926ba1634628d0bba8a7ffb5b6d5a3ca310682ca63b5ef0/path", 410),
            ("/ipfs/f01701e20903cf61d46521b05f926ba1634628d0bba8a7ffb5b6d5a3ca310682ca63b5ef0/path2", 200),
        ] {
            assert_eq!(status(&list, url), want, "{url}");
        }
    }

    /// The same bytes have many addresses.
    #[test]
    fn an_entry_holds_for_each_way_to_the_same_content() {
        const FOLDER: &str = "QmUboz9UsQBDeS6Tug1U8jgoFkgYxyYood9NDyVURAY9pK";
        // The hash of a CID for `dag-pb`, as the older entries have it.
        let older = "//d9d295bde21f422d471a90f2a37ec53049fdf3e5fa3ee2e8f20e10003da429e7";
        let key = "/ipns/12D3KooWRBy97UB99e3J6hiPesre1MZeuNQvfan4gBziswrRJsNK";
        let list = list(&format!("{older}\n/ipfs/{FOLDER}/secret\n{key}\n/ipns/Domain.example\n"));
        let denied = parse_cid("bafybeiefwqslmf6zyyrxodaxx4vwqircuxpza5ri45ws3y5a62ypxti42e").unwrap();
        let [as_raw, as_v0] = [Cid::new_v1(RAW, *denied.hash()), Cid::new_v0(*denied.hash()).unwrap()];
        for url in [
            format!("/ipfs/{as_raw}"),
            format!("/ipfs/{as_v0}"),
            key.to_owned(),
            "/ipns/k51qzi5uqu5dlvj2baxnqndepeb86cbk3ng7n3i46uzyxzyqj2xjonzllnv0v8".to_owned(),
            "/ipns/domain.EXAMPLE.".to_owned(),
        ] {
            assert_eq!(status(&list, &url), 410, "{url}");
        }
        // The folder is in another one.
        let (folder, other) =
            (parse_cid(FOLDER).unwrap(), Cid::new_v1(RAW, *parse_cid(FOLDER).unwrap().hash()));
        let outer = Cid::new_v1(RAW, Multihash::wrap(SHA2_256, &[7; 32]).unwrap());
        let names = |names: [&str; 2]| names.map(str::to_owned);
        assert!(list.check_way(&[outer, folder, outer], &names(["a", "secret"])).is_err());
        assert!(list.check_way(&[outer, folder, outer], &names(["a", "open"])).is_ok());
        assert!(list.check_way(&[outer, denied, other], &names(["a", "open"])).is_err());
    }

    /// With CR line ends a list was one comment, and a bare CID after the first line did nothing.
    #[test]
    fn a_list_blocks_however_it_was_saved() {
        const FIRST: &str = "QmVTF1yEejXd9iMgoRTFDxBv7HAz9kuZcQNBzHrceuK9HR";
        const SECOND: &str = "bafybeihvvulpp4evxj7x7armbqcyg6uezzuig6jp3lktpbovlqfkuqeuoq";
        for start in ["", "\u{feff}", "# a comment\n", "\u{feff}version: 1\n---\n"] {
            for prefix in ["/ipfs/", "", "ipfs://"] {
                for end in ["\n", "\r\n", "\r"] {
                    let text =
                        format!("{start}{prefix}{FIRST}\n{prefix}{SECOND} status:451\n").replace('\n', end);
                    let statuses = [FIRST, SECOND].map(|cid| status(&list(&text), &format!("/ipfs/{cid}")));
                    assert_eq!(statuses, [410, 451], "{text:?}");
                }
            }
        }
    }

    #[test]
    fn what_is_no_list_is_refused() {
        assert_eq!(Rules::read(&b""[..]).unwrap().count, 0);
        let long = "/".repeat(LONGEST_LINE);
        for text in ["version: 2\n---\n", "nonsense\n", &long] {
            assert!(Rules::read(text.as_bytes()).is_err(), "{text:.50}");
        }
    }

    #[test]
    fn a_damaged_list_does_not_replace_the_old_one() {
        const URL: &str = "/ipfs/QmVTF1yEejXd9iMgoRTFDxBv7HAz9kuZcQNBzHrceuK9HR";
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("list.deny");
        std::fs::write(&file, URL).unwrap();
        let list = Denylist::load(&file).unwrap();
        assert_eq!(status(&list, URL), 410);
        std::fs::write(&file, "version: 2\n---\n").unwrap();
        assert!(list.reload().is_err());
        assert_eq!(status(&list, URL), 410);
        std::fs::write(&file, "").unwrap();
        list.reload().unwrap();
        assert_eq!(status(&list, URL), 200);
    }
}
