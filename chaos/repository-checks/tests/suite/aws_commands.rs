//! The AWS CLI of Debian 12 ignores `AWS_ENDPOINT_URL`. A command without `--endpoint-url` sends the user's request, and
//! the file that it uploads, to Amazon.

use std::fs;
use std::path::Path;

/// Where users copy commands from: documents, and what programs print.
const SOURCES: &[&str] = &[
    "README.md",
    "docs",
    "dfsctl/src",
    "dfsctl/kit",
    "dfsctl/setup",
    "dfsctl/kubernetes",
    "examples",
    "scripts",
];

/// Whether the line has a command with arguments and no endpoint. A bare name in backticks, such as `aws s3 cp`, is prose.
fn addresses_amazon(line: &str) -> bool {
    ["aws s3 ", "aws s3api ", "aws sts "].iter().flat_map(|start| line.match_indices(start)).any(|(at, _)| {
        let command = line[at..].split('`').next().unwrap_or_default();
        let is_prose = line[..at].ends_with('`') && command.split_whitespace().count() <= 3;
        !is_prose && !command.contains("--endpoint-url")
    })
}

#[test]
fn aws_commands_for_users_name_their_endpoint() {
    assert!(addresses_amazon("aws s3 ls") && addresses_amazon("run `aws s3 cp a s3://b/`"));
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let (mut paths, mut wrong): (Vec<_>, _) =
        (SOURCES.iter().map(|name| root.join(name)).collect(), Vec::new());
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let bytes = fs::read(&path).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        let name = path.strip_prefix(&root).unwrap().display();
        wrong
            .extend(text.lines().filter(|line| addresses_amazon(line)).map(|line| format!("{name}: {line}")));
    }
    assert!(wrong.is_empty(), "write `aws --endpoint-url \"$AWS_ENDPOINT_URL\" ...`:\n{}", wrong.join("\n"));
}
