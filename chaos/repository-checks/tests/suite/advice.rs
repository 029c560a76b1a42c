//! Programs act on reasons and steps, so that a message can be reworded. The search is by the names of variables, and so is a
//! tripwire and no proof.

use std::collections::BTreeSet;
use std::path::Path;

const PRODUCTION: &str =
    "chunk-server client crates dfsctl gateway ipfs metadata-server mount object-store proto tools";
const TEXTS: &str = "message detail remedy summary hint why reason sentence trouble waits_for waitsFor last_error lastError \
                     error.to_string() String(error)";
const CONVERSIONS: &str = "() ? .as_str() .to_lowercase() .to_ascii_lowercase() .toLowerCase() .trim()";
const MATCHERS: &str = "contains starts_with ends_with strip_prefix strip_suffix find rfind split split_once rsplit_once \
                        replace replaceAll includes startsWith endsWith indexOf lastIndexOf match matches search";

/// Files that may match, each with whose text it is.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("proto/src/older_servers.rs", "servers up to release 0.10"),
    ("client/src/config.rs", "the TOML parser"),
    ("crates/server-kit/src/systemd.rs", "its own status, which must be one line"),
    ("dfsctl/kit/src/output.rs", "its own hint, which is printed by lines"),
    ("gateway/console/ui/lazy.js", "the browser"),
    ("metadata-server/raft/src/members/rebuild.rs", "a marker file in its own data directory"),
    ("metadata-server/raft/src/members/rollback_guard.rs", "the same marker file"),
    ("metadata-server/raft/src/space/mod.rs", "RocksDB"),
    ("metadata-server/rest/src/openapi_markdown.rs", "the OpenAPI document"),
    ("metadata-server/service/src/handlers/changes/targets.rs", "the TOML parser"),
    ("metadata-server/service/src/handlers/users/oidc/settings.rs", "the TOML parser"),
    ("tools/transfer/src/s3_remote/error.rs", "hyper"),
];

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// Path and code of each file, without tests and comments. Lines are joined, because a chain of calls may span several.
fn sources() -> Vec<(String, String)> {
    let mut paths: Vec<String> = PRODUCTION.split(' ').map(str::to_owned).collect();
    let mut found = Vec::new();
    while let Some(path) = paths.pop() {
        if ["tests", "vendor", "suite.rs", "examples"].iter().any(|part| path.contains(part)) {
            continue;
        }
        if let Ok(entries) = std::fs::read_dir(root().join(&path)) {
            paths.extend(
                entries.map(|entry| format!("{path}/{}", entry.unwrap().file_name().to_str().unwrap())),
            );
        } else if path.ends_with(".rs") || path.ends_with(".js") {
            let text = std::fs::read_to_string(root().join(&path)).unwrap();
            let lines = text.lines().map(str::trim).take_while(|line| !line.ends_with("mod tests {"));
            found.push((path, lines.filter(|line| !line.starts_with("//")).collect()));
        }
    }
    found
}

fn matches_text(code: &str) -> bool {
    let is_matched = |name: &str, mut rest: &str| {
        while let Some(after) = CONVERSIONS.split(' ').find_map(|call| rest.strip_prefix(call)) {
            rest = after;
        }
        let call = rest.strip_prefix('.').and_then(|call| call.split_once('('));
        let operand = [" == ", " != ", " === ", " !== "].iter().find_map(|sign| rest.strip_prefix(sign));
        // A reason is one word.
        let is_sentence =
            |operand: &str| literal(operand).map_or(name == "message", |text| text.contains(' '));
        call.is_some_and(|(method, _)| MATCHERS.split(' ').any(|known| known == method))
            || operand.is_some_and(is_sentence)
    };
    TEXTS.split(' ').any(|name| {
        let mut tested = code.split(".test(").skip(1).filter_map(|rest| rest.split(')').next());
        code.split(name).skip(1).any(|rest| is_matched(name, rest))
            || tested.any(|argument| argument.ends_with(name))
    })
}

/// The string with which this code begins.
fn literal(code: &str) -> Option<&str> {
    Some(code.strip_prefix('"')?.split_once('"')?.0)
}

/// The strings that follow one of `openings`, in the files under `folder`.
fn words_after(folder: &str, openings: &[&str]) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for (_, code) in sources().iter().filter(|(path, _)| path.starts_with(folder)) {
        let literals = openings.iter().flat_map(|opening| code.split(opening).skip(1).filter_map(literal));
        let is_word =
            |text: &&str| !text.is_empty() && text.chars().all(|c| c.is_ascii_lowercase() || c == '_');
        found.extend(literals.filter(is_word).map(str::to_owned));
    }
    found
}

fn assert_documented(mut words: BTreeSet<String>, form: &str) {
    assert!(words.len() > 20, "the search has found only {words:?}");
    let pages = ["findings", "reasons"]
        .map(|name| std::fs::read_to_string(root().join(format!("docs/reference/{name}.md"))).unwrap())
        .concat();
    words.retain(|word| !pages.contains(&form.replace("WORD", word)));
    assert!(words.is_empty(), "add to docs/reference/findings.md or reasons.md: {words:?}");
}

#[test]
fn no_program_matches_the_text_of_a_current_server() {
    let sources = sources();
    let found: BTreeSet<&str> =
        sources.iter().filter(|(_, code)| matches_text(code)).map(|(path, _)| path.as_str()).collect();
    let allowed: BTreeSet<&str> = EXCEPTIONS.iter().map(|(path, _)| *path).collect();
    let wrong: Vec<_> = found.symmetric_difference(&allowed).collect();
    assert!(wrong.is_empty(), "use `DfsError::reason`, or drop the exception that is not needed: {wrong:?}");
}

#[test]
fn the_matches_that_programs_once_had_are_found() {
    for code in [
        "error.message.contains(phrase)",
        r#"error.message.to_lowercase().contains("revoked")"#,
        "error.message == customer_key::missing().message",
        r#"why == "waiting for a cluster""#,
        r#"String(error).includes("is taken")"#,
        "/dfsctl/.test(error.message)",
    ] {
        assert!(matches_text(code), "{code}");
    }
    assert!(!matches_text(r#"error.reason() == "key_taken" && !error.message.is_empty()"#));
}

/// `dfsctl explain` prints these rows.
#[test]
fn every_finding_and_reason_has_a_row() {
    let mut words =
        words_after("", &["Finding::problem(", "Finding::warning(", ".with_reason(", "obstacle("]);
    // Also those that reach a finding through a constant or a helper.
    let others = words_after("crates/cluster-health/", &["&str = ", "(", "{ "]);
    words.extend(others.into_iter().filter(|word| word.contains('_')));
    words.extend(words_after("metadata-server/core/src/coding_obstacles.rs", &["&str = "]));
    // The compiler does not see a misspelt reason.
    words.extend(words_after("", &[".reason() == ", ".reason === "]));
    assert_documented(words, "\n| `WORD` | ");
}

#[test]
fn every_action_and_condition_is_documented() {
    let mut words = words_after("", &["Step::new(", ".only_if("]);
    words.extend(words_after("crates/cluster-health/src/remedy.rs", &[" = "]));
    assert_documented(words, "`WORD`");
}
