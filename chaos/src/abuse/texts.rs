//! Texts of users that would mean something else where they are shown: in a header, in a browser, in a terminal.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::ask::Ask;
use super::nothing_changes;
use super::world::{OK, PASSWORD, Who, World, text};

/// Stands at the beginning of a line that nobody but a user wrote.
pub const FORGED: &str = "FORGED";

pub async fn stored_texts(world: &World<'_>) -> Result<()> {
    for text in
        ["\r\nset-cookie: stolen=1", "\r\n\r\n<script>alert(1)</script>", "\"; filename=\"a.html\"\nFORGED"]
    {
        let path = format!("/photos/{}{text}", world.name());
        let shown = commit(world, &path, &json!({"user_metadata": {"note": text}})).await?;
        ensure!(
            shown["path"] == path.as_str() && shown["user_metadata"]["note"] == text,
            "{text:?}: {shown}"
        );
        world.tried(11);
    }
    for kind in ["text/html", "image/svg+xml", "application/pdf"] {
        let path = format!("/photos/{}", world.name());
        let shown = commit(world, &path, &json!({"content_type": kind})).await?;
        ensure!(shown["content_type"] == kind, "{kind}: {shown}");
        world.tried(14);
    }
    world.done(Who::Nobody, &Ask::login(&world.user_with_password().await?, PASSWORD)).await?;
    nothing_changes(world, async {
        // The names are in the audit log, where somebody reads them in a terminal.
        for name in ["x\nFORGED 1", "x\r\nFORGED 2", "x\u{1b}[2K\u{202e}\nFORGED 3"] {
            world.refused(Who::Nobody, &Ask::login(name, PASSWORD), &[401]).await?;
            world.tried(36);
        }
        anyhow::Ok(())
    })
    .await
}

/// Makes an empty file with these fields of a commit. Returns what the server says about it, after a look at the headers: no
/// browser may take the answer for a page.
async fn commit(world: &World<'_>, path: &str, fields: &Value) -> Result<Value> {
    let begin = Ask::json("POST /init_upload", &json!({"path": path, "size": 0}));
    let begun = world.done(Who::Ann, &begin).await?;
    let mut commit = fields.clone();
    commit["upload_id"] = begun["upload_id"].clone();
    commit["chunks"] = json!([]);
    let done = world.done(Who::Ann, &Ask::json("POST /commit_upload", &commit)).await?;
    let show = Ask::rest(&format!("GET /files/{}", text(&done, "file_id")?), "");
    let shown = world.accepted(Who::Ann, &show, OK).await?;
    for (header, expected) in [
        ("content-type", "application/json"),
        ("x-content-type-options", "nosniff"),
        ("content-disposition", ""),
        ("set-cookie", ""),
    ] {
        let found = shown.header(header);
        ensure!(found == expected, "{header} is {found:?} for a file with {fields}");
    }
    Ok(shown.json())
}
