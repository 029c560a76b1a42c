//! The table of what people may try who mean harm (`chaos/src/abuse/rows.rs`) names tests that hold some of its rows. If one of
//! them is renamed or removed, this says so.

use std::path::Path;

fn read(path: &str) -> String {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path);
    std::fs::read_to_string(&file).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Whether the text has a test of this name. The attribute that makes it one stands a few lines above.
fn has_test(text: &str, name: &str) -> bool {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let found = lines.iter().position(|line| {
        let line = line.strip_prefix("async ").unwrap_or(line);
        line.strip_prefix("fn ")
            .and_then(|rest| rest.strip_prefix(name))
            .is_some_and(|rest| rest.starts_with('('))
    });
    let mut attributes = lines[..found.unwrap_or(0)].iter().rev().take_while(|line| line.starts_with("#["));
    attributes.any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
}

#[test]
fn tests_in_the_table_exist() {
    let table = read("chaos/src/abuse/rows.rs");
    let quoted = table.split('"').skip(1).step_by(2);
    let named: Vec<(&str, &str)> = quoted.filter_map(|text| text.split_once(".rs::")).collect();
    for (file, name) in &named {
        let file = format!("{file}.rs");
        assert!(has_test(&read(&file), name), "{file} has no test {name}");
    }
    assert!(named.len() > 40, "only {} names were found", named.len());
}

/// Such a function runs only if it stands in the list at the end of its program.
#[test]
fn python_functions_in_the_table_are_run() {
    let table = read("chaos/src/abuse/rows.rs");
    for (file, name) in table.split('"').filter_map(|text| text.split_once(".py::")) {
        let program = read(&format!("{file}.py"));
        let is_run =
            program.contains(&format!("\ndef {name}(")) && program.contains(&format!("\n    {name},\n"));
        assert!(is_run, "{file}.py does not run {name}");
    }
}

#[test]
fn only_tests_count_as_tests() {
    let text = "#[test]\nfn one() {}\nfn two() {}\n  #[tokio::test(flavor = \"x\")]\n  async fn three() {}\n";
    assert!(has_test(text, "one") && has_test(text, "three"));
    assert!(!has_test(text, "two") && !has_test(text, "thre") && !has_test(text, "four"));
}
