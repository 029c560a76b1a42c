//! Lists the files of the web console for `src/console/assets.rs`. They are served as they are, so a build needs no Node.js.

use std::path::PathBuf;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=console");
    let root = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?).join("console");
    let (mut folders, mut rows) = (vec![root.clone()], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder)? {
            let path = entry?.path();
            let kind = match path.extension().and_then(|extension| extension.to_str()) {
                _ if path.is_dir() => {
                    folders.push(path);
                    continue;
                }
                Some("js") => "text/javascript; charset=utf-8",
                Some("css") => "text/css; charset=utf-8",
                Some("txt") => "text/plain; charset=utf-8",
                Some("svg") => "image/svg+xml",
                _ => continue,
            };
            rows.push(format!("({:?}, {kind:?}, include_bytes!({path:?})),\n", path.strip_prefix(&root)?));
        }
    }
    rows.sort();
    let out = PathBuf::from(std::env::var("OUT_DIR")?).join("console_assets.rs");
    Ok(std::fs::write(out, format!("&[\n{}]", rows.concat()))?)
}
