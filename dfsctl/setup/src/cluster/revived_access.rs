//! What every command says that puts the metadata back to an earlier state: access that was taken away since is back.

pub(crate) const BACKUP: &str = "after the backup";
pub(crate) const SNAPSHOT: &str = "after the snapshot";
pub(crate) const EARLIER_STATE: &str = "by a write that was lost";

const LISTS: [(&str, &str); 7] = [
    ("users", "user ls"),
    ("API keys", "apikey ls"),
    ("S3 keys", "s3key ls"),
    ("share links", "share ls"),
    ("publications", "ipfs publications"),
    ("policies", "policy ls"),
    ("one bucket", "access dfs://BUCKET/"),
];

/// A paragraph. `dfsctl`: how the reader calls it. `since`: one of the constants.
pub(crate) fn notice(dfsctl: &str, since: &str) -> String {
    let lists: Vec<_> =
        LISTS.iter().map(|(what, command)| format!("  {what:<13} {dfsctl} {command}")).collect();
    format!(
        "Access that was taken away {since} is back: removed users, revoked keys, old passwords, ended share links and\n\
         withdrawn publications work again. So do former shares, policies and group members, a newer Deny is gone, and a\n\
         bucket that was made private is public again. Repeat those changes. These commands list what holds now;\n\
         --user NAME shows another user's keys and links:\n\n{}",
        lists.join("\n")
    )
}
