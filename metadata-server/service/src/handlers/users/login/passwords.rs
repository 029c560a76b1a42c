//! Hashes and checks passwords with argon2id. One check takes 19 MiB and about 30 ms of a core, so only two run at once, on
//! threads that serve nothing else meanwhile, and few may wait.
//!
//! A name that does not exist costs the same as a wrong password, so the time says nothing about who has an account.
//!
//! The pepper is a secret of the state, so a backup without the master key allows no guessing. One derived from the master
//! key would make all passwords wrong at a rotation.

use argon2::{Algorithm, Argon2, Params, Version};
use dfs_proto::v1;
use dfs_types::limits::{
    MAX_PASSWORD_BYTES, MAX_PASSWORD_CHECKS, MAX_WAITING_PASSWORD_CHECKS, MIN_PASSWORD_CHARS,
    PASSWORD_MEMORY_KIB, PASSWORD_PASSES,
};
use dfs_types::{DfsError, ErrorCode, Secret};
use server_kit::BlockingPool;
use server_kit::credentials::equal;
use zeroize::Zeroizing;

use crate::password_forms::{candidates, canonical};

/// The threads for it. Cheap to clone.
#[derive(Clone)]
pub struct Passwords(BlockingPool);

impl Default for Passwords {
    fn default() -> Self {
        Self(BlockingPool::new(MAX_PASSWORD_CHECKS, MAX_WAITING_PASSWORD_CHECKS))
    }
}

impl Passwords {
    /// Hashes a new password.
    pub async fn hash(
        &self,
        password: Zeroizing<String>,
        pepper: Secret<32>,
        salt: [u8; 16],
    ) -> Result<v1::PasswordHash, DfsError> {
        self.run(move || {
            let mut hash = v1::PasswordHash {
                memory_kib: PASSWORD_MEMORY_KIB,
                passes: PASSWORD_PASSES,
                salt: salt.to_vec().into(),
                ..Default::default()
            };
            hash.hash = compute(&canonical(&password), &pepper, &hash)?.to_vec().into();
            Ok(hash)
        })
        .await
    }

    /// Whether the password is the one that was hashed. Without a hash the answer is no, and takes as long.
    pub async fn is_right(
        &self,
        password: Zeroizing<String>,
        pepper: Secret<32>,
        stored: Option<v1::PasswordHash>,
    ) -> Result<bool, DfsError> {
        self.run(move || {
            let nobody = || v1::PasswordHash {
                memory_kib: PASSWORD_MEMORY_KIB,
                passes: PASSWORD_PASSES,
                salt: vec![0; 16].into(),
                hash: vec![0; 32].into(),
            };
            let exists = stored.is_some();
            let stored = stored.unwrap_or_else(nobody);
            let mut same = false;
            for form in candidates(&password) {
                same |= equal(&compute(&form, &pepper, &stored)?, &stored.hash);
            }
            Ok(same && exists)
        })
        .await
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, DfsError> + Send + 'static,
    ) -> Result<T, DfsError> {
        self.0.run(work).await.map_err(|error| match error.code {
            ErrorCode::Overloaded => DfsError::new(
                ErrorCode::Overloaded,
                "too many logins wait at this server: try again in a moment",
            ),
            _ => error,
        })?
    }
}

fn compute(password: &str, pepper: &Secret<32>, costs: &v1::PasswordHash) -> Result<[u8; 32], DfsError> {
    let failed =
        |error: argon2::Error| DfsError::new(ErrorCode::Internal, format!("hashing a password: {error}"));
    let params = Params::new(costs.memory_kib, costs.passes, 1, Some(32)).map_err(failed)?;
    let argon2 = Argon2::new_with_secret(pepper.expose(), Algorithm::Argon2id, Version::V0x13, params);
    let mut hash = [0; 32];
    argon2
        .map_err(failed)?
        .hash_password_into(password.as_bytes(), &costs.salt, &mut hash)
        .map_err(failed)?;
    Ok(hash)
}

/// Refuses a new password that would be easy to guess.
pub fn check_new(password: &str, user: &str) -> Result<(), DfsError> {
    let refuse = |why: String| Err(DfsError::new(ErrorCode::InvalidArgument, why));
    if password.len() > MAX_PASSWORD_BYTES {
        return refuse(format!("a password has at most {MAX_PASSWORD_BYTES} bytes"));
    }
    let password = canonical(password);
    if password.chars().count() < MIN_PASSWORD_CHARS {
        return refuse(format!(
            "a password has at least {MIN_PASSWORD_CHARS} characters: several words are easy to remember"
        ));
    }
    let first = password.chars().next();
    if password.chars().all(|c| Some(c) == first)
        || password.to_lowercase().replace(user, "").chars().count() < 6
    {
        return refuse("this password is easy to guess".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(password: &str) -> Zeroizing<String> {
        Zeroizing::new(password.to_owned())
    }

    #[tokio::test]
    async fn only_the_same_password_and_pepper_are_right() {
        let passwords = Passwords::default();
        let (pepper, other) = (Secret::new([1; 32]), Secret::new([2; 32]));
        let hash = passwords.hash(text("correct horse"), pepper.clone(), [3; 16]).await.unwrap();
        let is_right = |password: &str, pepper: &Secret<32>, hash: Option<v1::PasswordHash>| {
            passwords.is_right(text(password), pepper.clone(), hash)
        };
        assert!(is_right("correct horse", &pepper, Some(hash.clone())).await.unwrap());
        for wrong in ["correct hors", "Correct horse", "", "correct horse "] {
            assert!(!is_right(wrong, &pepper, Some(hash.clone())).await.unwrap(), "{wrong:?}");
        }
        assert!(!is_right("correct horse", &other, Some(hash)).await.unwrap());
        assert!(!is_right("correct horse", &pepper, None).await.unwrap());
    }

    #[tokio::test]
    async fn a_password_is_the_same_however_it_was_saved() {
        let (passwords, pepper) = (Passwords::default(), Secret::new([1; 32]));
        let (typed, saved) = ("grüner Apfel", "\u{feff}gru\u{308}ner Apfel\n");
        let new = passwords.hash(text(saved), pepper.clone(), [3; 16]).await.unwrap();
        // Release 0.8 hashed what it got.
        let released = |password: &str| v1::PasswordHash {
            hash: compute(password, &pepper, &new).unwrap().to_vec().into(),
            ..new.clone()
        };
        for (stored, given) in [
            (new.clone(), typed),
            (new.clone(), saved),
            (released(saved), saved),
            (released(typed), saved),
            (released("gru\u{308}ner Apfel"), typed),
        ] {
            assert!(
                passwords.is_right(text(given), pepper.clone(), Some(stored)).await.unwrap(),
                "{given:?}"
            );
        }
    }

    #[test]
    fn easy_passwords_are_refused() {
        for bad in ["", "short", "elevenchars", "aaaaaaaaaaaaaaaa", "annannannann", "Ann-Ann-Ann1"] {
            assert!(check_new(bad, "ann").is_err(), "{bad}");
        }
        assert!(check_new(&"x1".repeat(MAX_PASSWORD_BYTES), "ann").is_err());
        for good in ["correct horse battery", "zwölf Zeichen", "annas katze heisst mia"] {
            assert!(check_new(good, "ann").is_ok(), "{good}");
        }
    }
}
