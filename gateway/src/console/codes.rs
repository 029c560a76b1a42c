//! Single-use login codes of `dfsctl dev console`. Each is a file that holds an API key and is named by the hash of the code.
//!
//! Removing a file happens once, and needs no new kind of credential, but dfsctl and the gateway must share a disk. An API
//! key in the URL would stay valid in terminal logs.

use std::path::Path;
use std::time::Duration;

use dfs_types::{DfsError, ErrorCode};

const LOGIN_CODE_LIFETIME: Duration = Duration::from_secs(3600);

/// The key behind a code. Of several callers, the one gets it who removes the file.
pub async fn redeem(folder: Option<&Path>, code: &str) -> Result<String, DfsError> {
    let key = async {
        let file = folder?.join(blake3::hash(code.as_bytes()).to_hex().as_str());
        let age = tokio::fs::metadata(&file).await.ok()?.modified().ok()?.elapsed().unwrap_or_default();
        let key = tokio::fs::read_to_string(&file).await.ok()?;
        tokio::fs::remove_file(&file).await.ok()?;
        (age < LOGIN_CODE_LIFETIME).then_some(key)
    };
    let message = "this login link was used or has expired: `dfsctl dev console` prints a new one";
    key.await.ok_or_else(|| DfsError::new(ErrorCode::Unauthenticated, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_code_works_once_and_not_for_long() {
        let folder = tempfile::tempdir().unwrap();
        let file = |code: &str| folder.path().join(blake3::hash(code.as_bytes()).to_hex().as_str());
        for path in [file("new"), file("old"), folder.path().join("plain")] {
            std::fs::write(path, "key").unwrap();
        }
        std::fs::File::open(file("old")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert!(redeem(None, "new").await.is_err());
        assert_eq!(redeem(Some(folder.path()), "new").await.unwrap(), "key");
        for code in ["new", "old", "plain", ""] {
            assert!(redeem(Some(folder.path()), code).await.is_err(), "{code}");
        }
    }
}
