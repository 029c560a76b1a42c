//! Some words made sentences hard to read. They were taken out once and came back in more than a hundred places. This
//! keeps them out of code, comments, names and documents.

use std::path::{Path, PathBuf};

const ENDINGS: &[&str] = &["rs", "md", "proto", "sh", "py", "toml", "yml", "yaml"];
/// The one file that has to name the words.
const THIS_FILE: &str = "repository-checks/tests/plain_english.rs";

const WHO_TELLS: &str =
    "say who does it (\"the gateway reports\"), or write \"learns\" or \"gets the answer\"";

/// Words that we do not use, and what to write instead.
const AVOIDED: &[(&[&str], &str)] = &[
    (&["whoever"], "name the subject (\"a user who\", \"anybody with\"), or write \"no matter who\""),
    (&["anew"], "write \"again\" or \"starts over\""),
    (&["the", "own"], "say whose it is (\"its own\", \"this server's\")"),
    (&["is", "told"], WHO_TELLS),
    (&["are", "told"], WHO_TELLS),
    (&["was", "told"], WHO_TELLS),
    (&["be", "told"], WHO_TELLS),
    (&["what", "is", "not", "there"], "name the thing (\"a missing file\", \"a key that does not exist\")"),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().expect("the workspace is there")
}

/// All files with these endings, without what builds and running clusters make.
fn texts(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display())) {
        let path = entry.expect("a folder of the checkout can be listed").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.is_dir() {
            let is_hidden = name.starts_with('.') && name != ".config";
            if !is_hidden && !["target", "node_modules"].contains(&name.as_str()) {
                texts(&path, found);
            }
        } else if name.rsplit_once('.').is_some_and(|(_, ending)| ENDINGS.contains(&ending)) {
            found.push(path);
        }
    }
}

/// Each use of such words: its line, and what to do. The words may be parts of a name, or stand on two lines.
fn faults(text: &str) -> Vec<String> {
    // In a string of code, a word can stand right behind the escape for a new line.
    let text = text.to_ascii_lowercase().replace("\\n", " ");
    let (mut words, mut lines) = (Vec::new(), Vec::new());
    for (number, line) in text.lines().enumerate() {
        for word in line.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()) {
            words.push(word);
            lines.push(number + 1);
        }
    }
    let mut found = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        for (avoided, instead) in AVOIDED {
            if words[at] == avoided[0] && words[at..].starts_with(avoided) {
                found.push(format!("{line}: \"{}\": {instead}", avoided.join(" ")));
            }
        }
    }
    found
}

#[test]
fn no_text_has_the_words_that_we_avoid() {
    let mut files = Vec::new();
    texts(&root(), &mut files);
    assert!(files.len() > 500, "only {} files were found", files.len());
    let mut wrong = Vec::new();
    for file in files.iter().filter(|file| !file.ends_with(THIS_FILE)) {
        let text = std::fs::read_to_string(file).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
        wrong.extend(faults(&text).iter().map(|fault| format!("{}:{fault}", file.display())));
    }
    assert!(wrong.is_empty(), "say it as you would to a colleague:\n{}", wrong.join("\n"));
}

#[test]
fn the_words_are_found_in_names_and_across_lines() {
    for wrong in ["Whoever asks", "fn it_begins_anew()", "/// callers are\n/// told", "\"one\\nWhoever\""] {
        assert_eq!(faults(wrong).len(), 1, "{wrong}");
    }
    for right in ["a new file", "this told us", "a file that is not there"] {
        assert!(faults(right).is_empty(), "{right}");
    }
    assert!(faults("one\nwhat is not there")[0].starts_with("2: "));
}
