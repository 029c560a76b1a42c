//! What a link gives, as JSON for the recipient's page. It names nothing above the shared file or folder, and no
//! user unless its maker has chosen to be named.

use dfs_client::v1::list_entry::Kind;
use dfs_client::v1::{FileInfo, UploadAllowance, UploadReaders};
use dfs_types::limits::KIB;
use serde::Serialize;

use super::listed::Listed;
use super::pages::ErrorPage;
use super::visitor::{Caption, Visitor};
use crate::s3::list::key_of;
use crate::{dates, thumbnails};

/// A page of a folder ends with the listing call that reaches one of these.
const PAGE_ENTRIES: usize = 500;
const PAGE_NAME_BYTES: usize = 16 * KIB as usize;

#[derive(Serialize, Debug)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum LinkFacts {
    File {
        name: String,
        limited: bool,
        expires_at: Option<String>,
        file: SharedFile,
        #[serde(flatten)]
        caption: Caption,
    },
    Folder {
        /// Of the shared folder, whichever `path` in it is listed.
        name: String,
        limited: bool,
        expires_at: Option<String>,
        path: String,
        folders: Vec<String>,
        files: Vec<SharedFile>,
        next_page: Option<String>,
        #[serde(flatten)]
        caption: Caption,
    },
    Upload {
        bytes_left: u64,
        files_left: u64,
        expires_at: Option<String>,
        /// Who will be able to read the files. Absent: the cluster does not tell.
        #[serde(skip_serializing_if = "Option::is_none")]
        readers: Option<&'static str>,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        asks_name: bool,
        #[serde(flatten)]
        caption: Caption,
    },
}

#[derive(Serialize, Debug)]
pub struct SharedFile {
    name: String,
    size: u64,
    updated_at: String,
    /// Whether it is worth asking for one.
    thumbnail: bool,
}

impl SharedFile {
    fn new(visitor: &Visitor, name: &str, info: &FileInfo) -> Self {
        Self {
            name: name.to_owned(),
            size: info.size,
            updated_at: dates::iso(info.last_modified_ms()),
            thumbnail: !visitor.is_limited && thumbnails::is_image_name(name),
        }
    }
}

impl LinkFacts {
    pub fn file(visitor: &Visitor, info: &FileInfo) -> Self {
        let name = visitor.name_of(&visitor.key);
        Self::File {
            name: name.to_owned(),
            limited: visitor.is_limited,
            expires_at: expiry(visitor.expires_unix_ms),
            file: SharedFile::new(visitor, name, info),
            caption: visitor.caption.clone(),
        }
    }

    pub fn upload(visitor: &Visitor, allowance: &UploadAllowance) -> Self {
        Self::Upload {
            bytes_left: allowance.bytes_left,
            files_left: allowance.files_left,
            expires_at: expiry(allowance.expires_unix_ms),
            readers: match allowance.readers() {
                UploadReaders::Unspecified => None,
                UploadReaders::ChosenUsers => Some("chosen_users"),
                UploadReaders::LinkHolders => Some("link_holders"),
                UploadReaders::AllUsers => Some("all_users"),
                UploadReaders::Anyone => Some("anyone"),
            },
            asks_name: visitor.asks_name,
            caption: visitor.caption.clone(),
        }
    }

    /// One page of the folder `path` in the link, from `cursor` on.
    ///
    /// # Errors
    /// If it cannot be listed, or is a subfolder without any key.
    pub async fn folder(visitor: &Visitor, path: &str, cursor: &str) -> Result<Self, ErrorPage> {
        let prefix = format!("{}{path}", visitor.key);
        let mut listed = Listed::one_level(&visitor.client, &visitor.bucket, &prefix, cursor.to_owned());
        let (mut folders, mut files) = (Vec::new(), Vec::new());
        let (mut entries, mut name_bytes) = (0, 0);
        while entries < PAGE_ENTRIES && name_bytes < PAGE_NAME_BYTES {
            let batch = listed.next().await?;
            if batch.is_empty() {
                break;
            }
            entries += batch.len();
            for entry in &batch {
                let Some(name) = name_in(&prefix, entry) else { continue };
                name_bytes += name.len();
                match entry {
                    Kind::File(info) => files.push(SharedFile::new(visitor, name, info)),
                    Kind::CommonPrefix(_) => folders.push(name.strip_suffix('/').unwrap_or(name).to_owned()),
                }
            }
        }
        if entries == 0 && cursor.is_empty() && !path.is_empty() {
            return Err(ErrorPage::nothing());
        }
        Ok(Self::Folder {
            name: visitor.name_of(&visitor.key).to_owned(),
            limited: visitor.is_limited,
            expires_at: expiry(visitor.expires_unix_ms),
            path: path.to_owned(),
            folders,
            files,
            next_page: Some(listed.place().to_owned()).filter(|cursor| !cursor.is_empty()),
            caption: visitor.caption.clone(),
        })
    }
}

fn expiry(unix_ms: u64) -> Option<String> {
    (unix_ms != 0).then(|| dates::iso(unix_ms))
}

/// The name of an entry in the folder with this prefix. None: it is the empty file that some tools keep for the folder itself.
pub fn name_in<'e>(prefix: &str, entry: &'e Kind) -> Option<&'e str> {
    let key = match entry {
        Kind::File(info) => key_of(&info.path),
        Kind::CommonPrefix(key) => key.as_str(),
    };
    key.strip_prefix(prefix).filter(|name| !name.is_empty())
}
