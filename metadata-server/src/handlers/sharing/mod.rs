//! What users give to anonymous readers: share links and published files.

pub mod handed_out;
pub mod links;

pub(crate) mod published;
