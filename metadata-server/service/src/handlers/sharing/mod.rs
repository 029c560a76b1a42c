//! What users give to anonymous readers: share links and published files.

mod access_report;
pub mod handed_out;
mod link_settings;
pub mod links;
mod new_readers;
mod public_files;
mod upload_folders;

pub(crate) mod published;

/// What these handlers keep in memory, on the leader only.
#[derive(Default)]
pub struct SharingParts {
    pub(crate) link_uses: links::UsesForTick,
    /// Which versions gateways are publishing.
    pub(super) to_publish: handed_out::HandedOut,
}
