//! Logins with passwords, and the sessions that they begin.
//!
//! - [`passwords`]: hashes and checks passwords, few at a time.
//! - [`attempts`]: slows down who fails often.
//! - [`tokens`]: access tokens, which are JWTs.
//! - [`signing_keys`]: makes and opens the keys that sign tokens.
//! - [`begin`]: from a name and a password, or a refresh token, to a session. [`session`]: what the leader does for it.
//! - [`invitations`]: links with which users choose a password at their first login.
//!
//! The member that gets a login checks the password itself, so that logins cost the leader little. It then calls the leader
//! with the password as the credential, which allows nothing but the beginning of a session.

pub mod attempts;
mod begin;
#[cfg(test)]
mod forged;
mod invitations;
pub mod passwords;
mod session;
pub mod signing_keys;
pub mod tokens;

pub use attempts::Attempts;
pub use begin::address;
pub(crate) use begin::find_password;
pub(crate) use invitations::with_login_state;
pub use passwords::Passwords;
