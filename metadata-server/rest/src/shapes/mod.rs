//! The JSON of the REST API, made from the messages of the service. Sizes are in bytes and times in RFC 3339 UTC. Ids
//! are opaque strings. Secrets, grants and receipts are base64. The schemas are part of the OpenAPI document, so users
//! read the comments on these types and fields.

mod buckets;
mod changes;
mod cluster;
mod files;
mod links;
mod login;
mod policies;
mod quotas;
mod sharing;
mod uploads;
mod users;
mod workers;

pub use admin_json::{
    Access, Bucket, Chunk, Chunks, Compression, File, FolderGrant, Link, Policy, Realm, Usage, Versioning,
};
pub use buckets::*;
pub use changes::*;
pub use cluster::*;
pub use files::*;
pub use links::*;
pub use login::*;
pub use policies::*;
pub use quotas::*;
pub use sharing::*;
pub use uploads::*;
pub use users::*;
pub use workers::*;

use std::collections::BTreeMap;
use std::fmt;

use dfs_types::{ChunkId, DfsError, FileId, PrincipalId, RealmId, UploadId};
use serde::Deserializer;
use serde::de::{Error, MapAccess, Visitor};

macro_rules! id_text {
    ($($function:ident, $id:ident;)*) => {
        $(
            /// The id as REST prints it; empty where the message has none.
            pub fn $function(bytes: &[u8]) -> String {
                $id::from_slice(bytes).map_or_else(|_: DfsError| String::new(), |id| id.to_string())
            }
        )*
    };
}
id_text! {
    file_id, FileId;
    upload_id, UploadId;
    realm_id, RealmId;
    principal_id, PrincipalId;
    chunk_id, ChunkId;
}

/// An object of texts. A name that occurs twice is refused, because nobody could say which of the two counts.
fn unique_texts<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<BTreeMap<String, String>>, D::Error> {
    struct Texts;

    impl<'de> Visitor<'de> for Texts {
        type Value = Option<BTreeMap<String, String>>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object of texts")
        }

        fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Self::Value, A::Error> {
            let mut texts = BTreeMap::new();
            while let Some((name, value)) = access.next_entry::<String, String>()? {
                if texts.contains_key(&name) {
                    return Err(A::Error::custom(format_args!("duplicate field {name:?}")));
                }
                texts.insert(name, value);
            }
            Ok(Some(texts))
        }
    }

    deserializer.deserialize_any(Texts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_user_metadata_stand_once() {
        let read = |metadata: &str| {
            let text = format!(r#"{{"upload_id":"x","chunks":[],"user_metadata":{metadata}}}"#);
            serde_json::from_str::<CommitUpload>(&text)
                .map(|commit| commit.user_metadata.unwrap_or_default().len())
        };
        assert_eq!(read(r#"{"a":"1","b":"2"}"#).unwrap(), 2);
        assert_eq!(read("null").unwrap(), 0);
        for bad in [r#"{"a":"1","a":"2"}"#, r#"{"a":1}"#, "[]", "\"a\"", "7"] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
