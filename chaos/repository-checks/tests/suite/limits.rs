//! Generates docs/reference/limits.md from `src/limits.md`, in which `{NAME}` stands for the value of a constant. The values
//! are read from the sources, so constants stay private and beside their code, and no server has to be linked.
//!
//! `{path/ending.rs::NAME}` chooses among constants of one name. The unit follows from the name or the type; `{NAME:bytes}` is
//! for a size whose name does not say so.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::Peekable;
use std::path::{Path, PathBuf};
use std::str::SplitWhitespace;

const SHARED_LIMITS: &str = "crates/types/src/limits.rs";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().expect("the workspace is there")
}

/// Path below the root -> production code.
struct Sources(BTreeMap<String, String>);

struct Constant<'a> {
    file: &'a str,
    kind: &'a str,
    expression: &'a str,
}

type Tokens<'a> = Peekable<SplitWhitespace<'a>>;

impl Sources {
    fn read() -> Self {
        const NOT_PRODUCTION: [&str; 6] = ["target", "bin", "chaos", "examples", "tests", "tests.rs"];
        let (root, mut files) = (root(), BTreeMap::new());
        let mut folders = vec![root.clone()];
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                let name = path.file_name().unwrap().to_string_lossy().into_owned();
                if name.starts_with('.') || NOT_PRODUCTION.contains(&name.as_str()) {
                    continue;
                }
                if path.is_dir() {
                    folders.push(path);
                } else if name.ends_with(".rs") {
                    let text = std::fs::read_to_string(&path).unwrap();
                    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
                    files.insert(path.strip_prefix(&root).unwrap().display().to_string(), code.to_owned());
                }
            }
        }
        Self(files)
    }

    /// The constants of this name in the files whose path has this ending.
    fn definitions(&self, ending: &str, name: &str) -> Vec<Constant<'_>> {
        let start = format!("const {name}:");
        let files = self.0.iter().filter(|(file, _)| Path::new(file).ends_with(ending));
        let definitions = files.filter_map(|(file, code)| {
            let (kind, expression) = code.split_once(&start)?.1.split_once(';')?.0.split_once('=')?;
            Some(Constant { file, kind: kind.trim(), expression })
        });
        definitions.collect()
    }

    /// The constant in the first of these places that has one.
    fn constant(&self, endings: &[&str], name: &str) -> Constant<'_> {
        let found =
            endings.iter().map(|ending| self.definitions(ending, name)).find(|found| !found.is_empty());
        let mut found =
            found.unwrap_or_else(|| panic!("no constant {name} in {endings:?}: correct src/limits.md"));
        let files: Vec<_> = found.iter().map(|constant| constant.file).collect();
        assert!(files.len() == 1, "{name} is in {files:?}: name its file in src/limits.md");
        found.remove(0)
    }

    /// Durations are in milliseconds.
    fn value(&self, constant: &Constant<'_>) -> u64 {
        let spaced = constant.expression.replace('(', " ( ").replace(')', " ) ");
        let mut tokens = spaced.split_whitespace().peekable();
        let value = self.expression(constant.file, &mut tokens, 0);
        assert_eq!(tokens.next(), None, "{}: cannot compute{}", constant.file, constant.expression);
        value
    }

    /// Reads operators as long as they bind at least so tightly.
    fn expression(&self, file: &str, tokens: &mut Tokens<'_>, precedence: usize) -> u64 {
        const OPERATORS: [&[&str]; 3] = [&["<<"], &["+", "-"], &["*", "/"]];
        let Some(operators) = OPERATORS.get(precedence) else { return self.operand(file, tokens) };
        let mut left = self.expression(file, tokens, precedence + 1);
        while let Some(operator) = tokens.next_if(|token| operators.contains(token)) {
            let right = self.expression(file, tokens, precedence + 1);
            left = match operator {
                "<<" => left << right,
                "+" => left + right,
                "-" => left - right,
                "*" => left * right,
                _ => left / right,
            };
        }
        left
    }

    fn operand(&self, file: &str, tokens: &mut Tokens<'_>) -> u64 {
        let value = match tokens.next().expect("an expression ends with an operand") {
            "(" => {
                let inner = self.expression(file, tokens, 0);
                assert_eq!(tokens.next(), Some(")"), "in {file}");
                inner
            }
            "Duration::from_secs" => 1000 * self.operand(file, tokens),
            "Duration::from_millis" => self.operand(file, tokens),
            word => match word.replace('_', "").parse() {
                Ok(number) => number,
                Err(_) => self.value(&self.constant(&[file, SHARED_LIMITS, ""], word)),
            },
        };
        if tokens.next_if_eq(&"as").is_some() {
            tokens.next();
        }
        value
    }

    /// The name of the constant in a placeholder, and its value with its unit.
    fn placeholder<'a>(&self, text: &'a str) -> (&'a str, String) {
        const BYTES: &[(u64, &str)] =
            &[(1 << 30, " GiB"), (1 << 20, " MiB"), (1 << 10, " KiB"), (1, " bytes")];
        const TIME: &[(u64, &str)] = &[(3_600_000, " h"), (60_000, " min"), (1000, " s"), (1, " ms")];
        let (path, is_size) = text.strip_suffix(":bytes").map_or((text, false), |path| (path, true));
        let (name, constant) = match path.split_once("::") {
            Some((ending, name)) => (name, self.constant(&[ending], name)),
            None => (path, self.constant(&[SHARED_LIMITS, ""], path)),
        };
        let value = self.value(&constant);
        let says = |word: &str| name.split('_').any(|part| part == word);
        let shown = if says("KIB") {
            with_unit(value << 10, BYTES)
        } else if is_size || says("BYTES") {
            with_unit(value, BYTES)
        } else if says("MS") || constant.kind == "Duration" {
            with_unit(value, TIME)
        } else {
            with_unit(value, &[(1, "")])
        };
        (name, shown)
    }

    /// Fills in the values. A row of a table with a column `constants` gets their names as its last cell.
    fn render(&self, template: &str) -> String {
        let (mut page, mut lists_constants) = (String::new(), false);
        for line in template.lines() {
            lists_constants = line.ends_with("| constants |") || (lists_constants && line.starts_with('|'));
            let (mut rest, mut names) = (line, Vec::new());
            while let Some((before, opened)) = rest.split_once('{') {
                let (placeholder, after) =
                    opened.split_once('}').expect("a placeholder is closed in its line");
                let (name, value) = self.placeholder(placeholder);
                page.extend([before, value.as_str()]);
                let name = format!("`{name}`");
                if !names.contains(&name) {
                    names.push(name);
                }
                rest = after;
            }
            page.push_str(rest);
            if lists_constants && !names.is_empty() {
                page.extend([" ", names.join(", ").as_str(), " |"]);
            }
            page.push('\n');
        }
        page
    }
}

/// In the largest unit that gives a whole number, with commas between the thousands.
fn with_unit(value: u64, units: &[(u64, &str)]) -> String {
    let (size, unit) =
        units.iter().find(|(size, _)| value.is_multiple_of(*size)).expect("the last unit is 1");
    let mut digits = (value / size).to_string();
    for at in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(at, ',');
    }
    digits + unit
}

fn generated(sources: &Sources) -> String {
    sources.render(include_str!("../../src/limits.md"))
}

#[test]
fn the_page_of_limits_is_that_of_the_code() {
    let (file, generated) = (root().join("docs/reference/limits.md"), generated(&Sources::read()));
    if std::env::var_os("DFS_WRITE_DOCS").is_some() {
        std::fs::write(&file, &generated).unwrap();
    }
    let committed = std::fs::read_to_string(file).unwrap();
    assert!(committed == generated, "docs/reference/limits.md is not what the code says: run `make docs`");
}

/// Only a limiter whose capacity is a named constant can be found.
#[test]
fn every_limiter_is_on_the_page() {
    const LIMITERS: [&str; 4] = ["FairLimiter", "ConcurrencyLimiter", "DynamicThreshold", "BlockingPool"];
    let sources = Sources::read();
    let page = generated(&sources);
    let mut capacities = BTreeSet::new();
    for (file, code) in &sources.0 {
        for limiter in LIMITERS {
            for arguments in code.split(&format!("{limiter}::new(")).skip(1) {
                let first = arguments.trim_start().split([' ', ',', ')']).next().unwrap();
                if first.starts_with(|letter: char| letter.is_ascii_uppercase()) {
                    assert!(
                        page.contains(&format!("`{first}`")),
                        "{file}: give {first} a row in src/limits.md"
                    );
                    capacities.insert(first);
                }
            }
        }
    }
    assert!(capacities.len() > 15, "only {capacities:?} were found");
}

#[test]
fn values_are_computed_as_rust_does() {
    let file = |name: &str, code: &str| (name.to_owned(), code.to_owned());
    let sources = Sources(BTreeMap::from([
        file(
            SHARED_LIMITS,
            "pub const KIB: u64 = 1 << 8 + 2; pub const WAIT_MS: u64 = 90_000; const AHEAD: u64 = KIB;",
        ),
        file(
            "a/put.rs",
            "const N: u64 = 20 - 6 - 4; const MAX_BYTES: usize =\n (N + 2) * KIB as usize / 4 + KIB;",
        ),
        file("a/input.rs", "const N: u64 = 1_234_567; const WAIT: Duration = Duration::from_secs(2 * 60);"),
    ]));
    let template =
        "{WAIT_MS}, {AHEAD:bytes}\n| value | constants |\n| {MAX_BYTES} {put.rs::N} {input.rs::N} {WAIT} |\n";
    let page =
        "90 s, 1 KiB\n| value | constants |\n| 4 KiB 10 1,234,567 2 min | `MAX_BYTES`, `N`, `WAIT` |\n";
    assert_eq!(sources.render(template), page);
}
