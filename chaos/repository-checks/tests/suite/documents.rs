//! Holds the documents about the code to the code: every file, folder, function, test and scenario that they name
//! exists, and so does every target of make and every heading to which a link leads. If you move or rename something,
//! this test says which document has to follow.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const ENDINGS: &[&str] = &[".rs", ".proto", ".toml", ".sh", ".py", ".md", ".yml", ".c"];
/// Folders of a server's data directory, and what is made by a build.
const NOT_IN_THE_TREE: &[&str] = &["damaged/"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().expect("the workspace is there")
}

/// Path below the root -> text, of every text file that no build made; folders end in a slash.
fn tree(root: &Path) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display())) {
            let path = entry.expect("a folder of the checkout can be listed").path();
            let name = path.strip_prefix(root).expect("below the root").display().to_string();
            if name.starts_with('.') || name == "target" || name == "bin" {
                continue;
            }
            if path.is_dir() {
                found.insert(format!("{name}/"), String::new());
                folders.push(path);
            } else if let Ok(text) = std::fs::read_to_string(&path) {
                found.insert(name, text);
            }
        }
    }
    found
}

/// Documents about the code. All others are for people who run or use a cluster.
fn is_about_code(name: &str) -> bool {
    const THEIR_NAMES: &[&str] = &[
        "ARCHITECTURE.md",
        "CONTRIBUTING.md",
        "docs/decisions.md",
        "docs/glossary.md",
        "docs/reference/performance.md",
    ];
    THEIR_NAMES.contains(&name) || name.ends_with("OVERVIEW.md")
}

/// The text without its code blocks and pictures, and these, each with its first line. The lines of the text keep
/// their numbers.
fn parts(document: &str) -> (String, Vec<(usize, String)>) {
    let (mut text, mut blocks) = (String::new(), Vec::new());
    let mut inside: Option<(usize, String)> = None;
    for (number, line) in document.lines().enumerate() {
        if line.trim_start().starts_with("```") {
            match inside.take() {
                Some(block) => blocks.push(block),
                None => inside = Some((number + 1, format!("{}\n", line.trim().trim_matches('`')))),
            }
        } else if let Some((_, block)) = &mut inside {
            block.push_str(line);
            block.push('\n');
        } else {
            text.push_str(line);
        }
        text.push('\n');
    }
    assert!(inside.is_none(), "a code block has no end");
    (text, blocks)
}

/// What stands in backticks, with its line.
fn quoted(document: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    let mut line = 1;
    for (number, part) in document.split('`').enumerate() {
        if number % 2 == 1 {
            found.push((line, part.split_whitespace().collect::<Vec<_>>().join(" ")));
        }
        line += part.matches('\n').count();
    }
    found
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

fn has_word(text: &str, word: &str) -> bool {
    let part_of_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    text.match_indices(word).any(|(at, _)| {
        !text[..at].ends_with(part_of_word) && !text[at + word.len()..].starts_with(part_of_word)
    })
}

/// Why a quotation is wrong, if it names something that is not there.
fn missing(tree: &BTreeMap<String, String>, sources: &str, quotation: &str) -> Option<String> {
    let (path, inside) = match quotation.split_once("::") {
        Some((path, name)) if ENDINGS.iter().any(|ending| path.ends_with(ending)) => (path, Some(name)),
        _ => (quotation, None),
    };
    let is_path = path.chars().all(|c| c.is_ascii_alphanumeric() || "_-./".contains(c));
    let is_file = is_path && ENDINGS.iter().any(|ending| path.ends_with(ending) && path.len() > ending.len());
    if is_file || (is_path && path.ends_with('/')) {
        // `NAME.rs` stands for a file that the reader is about to write.
        let stem = path.rsplit('/').next().unwrap_or_default().split('.').next().unwrap_or_default();
        if NOT_IN_THE_TREE.contains(&path)
            || (stem.len() > 1
                && stem.chars().all(|c| c.is_ascii_uppercase())
                && is_file
                && path.ends_with(".rs"))
        {
            return None;
        }
        let below = format!("/{path}");
        let mut named = tree.iter().filter(|(name, _)| *name == path || name.ends_with(&below)).peekable();
        if named.peek().is_none() {
            return Some("there is no such file or folder".to_owned());
        }
        let name = inside.filter(|name| is_word(name))?;
        return (!named.any(|(_, text)| has_word(text, name))).then(|| format!("it has no {name}"));
    }
    // Scenarios, crates and threads are named like this.
    let is_kebab = quotation.contains('-')
        && quotation.split('-').all(|part| !part.is_empty() && part.chars().all(|c| c.is_ascii_lowercase()));
    if is_kebab {
        return (!sources.contains(quotation)).then(|| "no source has it".to_owned());
    }
    let words: Vec<&str> = quotation.split("::").collect();
    // A single word may be anything; several underscores make it the name of a test.
    let is_name = words.iter().all(|word| is_word(word));
    if is_name && (words.len() > 1 || quotation.matches('_').count() > 2) {
        let lost = words.iter().find(|word| !has_word(sources, word))?;
        return Some(format!("no source has {lost}"));
    }
    None
}

#[test]
fn what_documents_name_exists() {
    let tree = tree(&root());
    let sources: String = tree
        .iter()
        .filter(|(name, _)| name.ends_with(".rs") || name.ends_with(".proto") || name.ends_with(".toml"))
        .map(|(_, text)| text.as_str())
        .collect();
    let (mut documents, mut names, mut wrong) = (0, 0, Vec::new());
    for (name, document) in tree.iter().filter(|(name, _)| is_about_code(name)) {
        let (text, blocks) = parts(document);
        let mut quoted = quoted(&text);
        for (line, picture) in blocks.iter().filter(|(_, block)| block.starts_with("mermaid\n")) {
            let words = picture.split(|c: char| !(c.is_ascii_alphanumeric() || "_./".contains(c)));
            quoted.extend(words.filter(|word| word.ends_with(".rs")).map(|word| (*line, word.to_owned())));
        }
        documents += 1;
        names += quoted.len();
        wrong.extend(quoted.iter().filter_map(|(line, quotation)| {
            Some(format!("{name}:{line}: `{quotation}`: {}", missing(&tree, &sources, quotation)?))
        }));
    }
    assert!(documents > 9 && names > 300, "only {names} names in {documents} documents were found");
    assert!(wrong.is_empty(), "documents name what does not exist:\n{}", wrong.join("\n"));
}

/// Pictures are of kinds that a reader's program draws, and calls in them exist.
#[test]
fn calls_in_pictures_are_calls() {
    let tree = tree(&root());
    let protos: String =
        tree.iter().filter(|(name, _)| name.ends_with(".proto")).map(|(_, text)| text.as_str()).collect();
    let (mut pictures, mut calls) = (0, 0);
    for (name, document) in tree.iter().filter(|(name, _)| name.ends_with(".md")) {
        for (line, block) in parts(document).1 {
            let Some(picture) = block.strip_prefix("mermaid\n") else { continue };
            pictures += 1;
            let kinds = ["flowchart ", "sequenceDiagram\n", "stateDiagram-v2\n"];
            assert!(kinds.iter().any(|kind| picture.starts_with(kind)), "{name}:{line}");
            for message in picture.lines().filter_map(|line| line.split_once("->>")) {
                let mut parts = message.1.split(": ").skip(1);
                if let (Some(call), Some(_)) = (parts.next(), parts.next())
                    && call.starts_with(|first: char| first.is_ascii_uppercase())
                {
                    assert!(
                        protos.contains(&format!("  rpc {call}(")),
                        "{name}:{line}: no call is named {call}"
                    );
                    calls += 1;
                }
            }
        }
    }
    assert!(pictures >= 8 && calls >= 8, "only {pictures} pictures with {calls} calls were found");
}

/// The anchors of a document's headings, as GitHub makes them.
fn anchors(document: &str) -> Vec<String> {
    let (text, _) = parts(document);
    let headings = text.lines().filter(|line| line.starts_with('#'));
    headings
        .map(|line| {
            let heading = line.trim_start_matches('#').trim().to_lowercase();
            let kept = heading.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
            kept.map(|c| if c == ' ' { '-' } else { c }).collect()
        })
        .collect()
}

/// Documents lead only to files and headings that exist.
#[test]
fn links_between_documents_lead_somewhere() {
    let root = root();
    let tree = tree(&root);
    let mut links = 0;
    // Below src/ there are also parts of documents that are made elsewhere.
    let whole = |name: &str| name.ends_with(".md") && (!name.contains("/src/") || is_about_code(name));
    for (name, text) in tree.iter().filter(|(name, _)| whole(name)) {
        let folder = root.join(name).parent().expect("a file is in a folder").to_owned();
        for link in text.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(link, _)| link) {
            if link.contains("://") {
                continue;
            }
            let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if path.is_empty() { root.join(name) } else { folder.join(path) };
            let target = target.canonicalize().unwrap_or_else(|_| panic!("{name} leads to {link}"));
            let target = target.strip_prefix(&root).expect("links stay in the project").display().to_string();
            if !anchor.is_empty()
                && let Some(document) = tree.get(&target)
            {
                let found = anchors(document).iter().any(|known| known == anchor);
                assert!(found, "{name} leads to {link}, but {target} has no such heading");
            }
            links += 1;
        }
    }
    assert!(links > 40, "only {links} links were found");
}

/// Documents name only targets that the Makefile has.
#[test]
fn make_has_the_targets_that_documents_name() {
    let tree = tree(&root());
    let targets: Vec<&str> = tree["Makefile"].lines().filter_map(|line| line.split(':').next()).collect();
    let mut named = 0;
    for (name, document) in tree.iter().filter(|(name, _)| name.ends_with(".md")) {
        let (text, blocks) = parts(document);
        let mut commands = quoted(&text);
        for (line, block) in &blocks {
            commands.extend(block.lines().map(|command| (*line, command.to_owned())));
        }
        for (line, command) in commands {
            let mut words = command.split_whitespace().skip_while(|word| word.contains('='));
            let is_make = words.next() == Some("make");
            let Some(target) = words.next().filter(|word| is_make && !word.starts_with('-')) else {
                continue;
            };
            assert!(targets.contains(&target), "{name}:{line}: make has no target {target}");
            named += 1;
        }
    }
    assert!(named > 30, "only {named} targets were found");
}

/// The check itself: names that exist pass, and each kind of name that does not exist is found.
#[test]
fn wrong_names_are_found() {
    let file = |name: &str, text: &str| (name.to_owned(), text.to_owned());
    let tree = BTreeMap::from([
        file("a/src/put.rs", "fn send() {} struct Put;"),
        file("a/src/", ""),
        file("a/src/input.rs", ""),
    ]);
    let sources = "fn send() {} struct Put; fn what_is_there_is_found() {} \"what-documents-name\"";
    for right in [
        "what-documents-name",
        "put.rs",
        "src/put.rs::send",
        "a/src/",
        "Put::send",
        "what_is_there_is_found",
        "make test",
        "ops/NAME.rs",
    ] {
        assert_eq!(missing(&tree, sources, right), None, "{right}");
    }
    for wrong in [
        "get.rs",
        "ut.rs",
        "put.rs::sen",
        "b/src/",
        "Put::receive",
        "what_is_gone_is_reported",
        "no-such-scenario",
    ] {
        assert!(missing(&tree, sources, wrong).is_some(), "{wrong}");
    }
}
