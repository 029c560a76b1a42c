//! Lists the files of the web console for `src/console/assets.rs`, each also with gzip. They are served as they are, so a build
//! needs no Node.js.

use std::fs::File;
use std::path::PathBuf;

use flate2::Compression;
use flate2::write::GzEncoder;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=console");
    let root = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?).join("console");
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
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
                Some("bcmap") => "application/octet-stream",
                _ => continue,
            };
            let gzip = out.join(format!("{}.gz", rows.len()));
            let mut encoder = GzEncoder::new(File::create(&gzip)?, Compression::default());
            std::io::copy(&mut File::open(&path)?, &mut encoder)?;
            encoder.finish()?;
            let name = path.strip_prefix(&root)?;
            rows.push(format!("({name:?}, {kind:?}, include_bytes!({path:?}), include_bytes!({gzip:?})),\n"));
        }
    }
    rows.sort();
    Ok(std::fs::write(out.join("console_assets.rs"), format!("&[\n{}]", rows.concat()))?)
}
