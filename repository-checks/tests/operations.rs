//! A new operation of the metadata service stands in few files. They are counted here by an operation that exists, so
//! that the number in the documents is right, and so that a change which adds one more place is noticed.

use std::path::{Path, PathBuf};

/// An operation that changes the state and has a command of `dfsctl`, as its names are written in code.
const EXAMPLE: [&str; 2] = ["ReplaceNode", "replace_node"];
const FILES: usize = 8;
/// Documents that say how many files it is.
const DOCUMENTS: [&str; 2] = ["ARCHITECTURE.md", "CONTRIBUTING.md"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().expect("the workspace is there")
}

/// All files with these endings, without tests and what a build makes.
fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display())) {
        let path = entry.expect("a folder of the checkout can be listed").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.is_dir() {
            let left_out = ["target", "tests", "test-requests", "repository-checks"];
            if !name.starts_with('.') && !left_out.contains(&name.as_str()) {
                sources(&path, found);
            }
        } else if name.ends_with(".rs") || name.ends_with(".proto") {
            found.push(path);
        }
    }
}

/// Whether the code of a file names the example. Comments and unit tests do not count.
fn names_example(path: &Path) -> bool {
    let text = std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    let code = text.lines().take_while(|line| line.trim() != "#[cfg(test)]");
    let mut code = code.map(|line| line.split("//").next().unwrap_or_default());
    code.any(|line| EXAMPLE.iter().any(|name| line.contains(name)))
}

#[test]
fn an_operation_stands_in_as_few_files_as_the_documents_say() {
    let root = root();
    let mut files = Vec::new();
    sources(&root, &mut files);
    files.retain(|path| names_example(path));
    assert_eq!(files.len(), FILES, "{files:#?}");
    for document in DOCUMENTS {
        let text = std::fs::read_to_string(root.join(document)).expect("the document is there");
        assert!(text.contains(&format!("stands in {FILES} files")), "{document} says another number");
    }
}
