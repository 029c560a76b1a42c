//! `TicketScope` keeps its fields private, but the message from which it is made is generated, and has public ones. So the
//! compiler cannot keep a second check of a ticket's scope out of the code that handles that message.

use std::path::Path;

/// Whether a statement outside the tests of this file reads the places of a scope.
fn reads_scope(source: &str) -> bool {
    let code = source.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
    let is_read = |statement: &str| {
        let from_scope = statement.find("scope").or(statement.find("to_wire")).map(|at| &statement[at..]);
        from_scope.is_some_and(|rest| rest.contains(".places"))
    };
    code.split(';').any(is_read)
}

fn readers(folder: &Path, found: &mut Vec<String>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if name.contains("tests") {
            continue;
        }
        if path.is_dir() {
            readers(&path, found);
        } else if name.ends_with(".rs") && reads_scope(&std::fs::read_to_string(&path).unwrap()) {
            found.push(path.display().to_string());
        }
    }
}

#[test]
fn only_authz_reads_the_scope_of_a_ticket() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut found = Vec::new();
    for folder in [
        "metadata-server/core/src",
        "metadata-server/replica-manager/src",
        "metadata-server/service/src",
        "metadata-server/rest/src",
        "metadata-server/src",
    ] {
        readers(&root.join(folder), &mut found);
    }
    assert!(matches!(&found[..], [only] if only.ends_with("authz/scope.rs")), "call `authorize`: {found:?}");
}

#[test]
fn a_second_check_is_found() {
    assert!(reads_scope("let ok = claims.scope\n.unwrap_or_default()\n.places.is_empty();"));
    assert!(!reads_scope("let scope = v1::Scope { places: vec![place] }; self.places.take();"));
}
