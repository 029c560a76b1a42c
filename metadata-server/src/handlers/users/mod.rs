//! Users, groups, their keys, and logins.

pub mod login;

pub(crate) mod api_keys;
pub(crate) mod principals;
pub(crate) mod s3_keys;
