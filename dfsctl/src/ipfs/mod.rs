//! Commands for published content and for that of other peers of IPFS, one file of code for each.
//!
//! Users and their files are reached through the SDK. Content by its CID comes through a gateway ([`gateway`]), because it
//! can be that of another user, or not be in the cluster at all.

mod add;
pub(crate) mod commands;
pub(crate) mod fetch;
mod fetched;
mod gateway;
mod peers;
mod pin;
mod publications;
mod publish;
mod pubsub;
pub(crate) mod status;
pub(crate) mod stopped;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use dfs_client::ErrorCode;
use dfs_client::v1::{DagProfile, PublicationInfo};
use ipfs_content::{Cid, Item, Profile};
use ipfs_format::uri::{self, IpfsPath};
use ipfs_format::{Digest, FormatError};

pub(crate) use self::gateway::Gateway;
use crate::CliError;

/// Stands for no profile.
const NONE: &str = "none";

/// Follows the CIDs of new publications. It goes to standard error, because scripts read the CIDs from standard output.
const NOW_PUBLIC: &str = "published: anyone can now read this content by its CID, without credentials. \
                          `dfsctl ipfs unpublish CID` ends that, but cannot recall copies that others have fetched";

/// The names of profiles, for options.
pub(crate) fn profiles() -> impl TypedValueParser<Value = Profile> {
    PossibleValuesParser::new(Profile::ALL.map(Profile::name))
        .map(|name| Profile::from_name(&name).expect("the parser lets only such names through"))
}

/// The same, and `none`.
pub(crate) fn profiles_or_none() -> impl TypedValueParser<Value = DagProfile> {
    let names = Profile::ALL.map(Profile::name).into_iter().chain([NONE]);
    PossibleValuesParser::new(names).map(|name| {
        let number = Profile::from_name(&name).map_or(0, Profile::number);
        DagProfile::try_from(number).unwrap_or_default()
    })
}

/// Reads an address of content, in any of the ways in which people write one. `None`: the text means a file or folder of the
/// cluster. `/ipfs/CID` is content also if there is a bucket with the name `ipfs`.
pub(crate) fn content_address(text: &str) -> Option<Result<IpfsPath, CliError>> {
    let scheme = text.split_once(':').map(|(scheme, _)| scheme.trim_start().to_ascii_lowercase());
    let is_uri = match scheme.as_deref() {
        Some("dfs" | "s3") => return None,
        Some("ipfs" | "ipns" | "dweb" | "http" | "https") => true,
        _ => false,
    };
    if text.starts_with('/') && !text.starts_with("/ipfs/") {
        return None;
    }
    match uri::parse(text) {
        Ok(address) => Some(Ok(address)),
        Err(FormatError::NotACid | FormatError::NotAnAddress) if !is_uri => None,
        Err(error) => Some(Err(refused(text, error))),
    }
}

/// Reads what can only be an address of content.
pub(crate) fn must_be_content(text: &str) -> Result<IpfsPath, CliError> {
    uri::parse(text).map_err(|error| refused(text, error))
}

fn refused(text: &str, error: FormatError) -> CliError {
    let refused = CliError::usage(format!("{text}: {error}"));
    match error {
        FormatError::AddressHasName => refused.with_hint(
            "a gateway looks up names: open /ipns/NAME there, and the header x-ipfs-roots has the CID",
        ),
        FormatError::NotACid | FormatError::NotAnAddress => {
            refused.with_hint("write a CID, or an address such as ipfs://CID/path")
        }
        _ => refused,
    }
}

/// The CID to which an address leads. A gateway is needed only if there is a path behind the CID.
async fn cid_of(
    address: &IpfsPath,
    gateway: impl FnOnce() -> Result<Gateway, CliError>,
) -> Result<Cid, CliError> {
    if address.path.is_empty() {
        return Ok(address.cid);
    }
    Ok(*ipfs_content::resolve(&gateway()?, address).await?.cid())
}

/// Looks what a CID stands for.
async fn look(gateway: &Gateway, cid: &Cid) -> Result<Item, CliError> {
    ipfs_content::look(gateway, cid).await.map_err(|error| {
        CliError::hinted(error, ErrorCode::NotFound, || {
            format!(
                "it is not published here. If the gateway has a bridge to IPFS, `dfsctl ipfs findprovs {cid}` says who else should have it"
            )
        })
    })
}

/// The CID of something that is published.
pub(crate) fn published_cid(publication: &PublicationInfo) -> Option<Cid> {
    let profile = Profile::from_number(publication.profile)?;
    let root: Digest = publication.root[..].try_into().ok()?;
    Some(match publication.folder {
        true => profile.folder_cid(&root),
        false => profile.file_cid(&root, publication.size),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const V0: &str = "QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn";

    #[test]
    fn addresses_of_content_differ_from_those_of_files() {
        for text in
            ["ipfs://CID/a", "ipfs://ipfs/CID/a", "/ipfs/CID/a", "CID/a", "https://ipfs.io/ipfs/CID/a"]
        {
            let address = content_address(&text.replace("CID", V0)).unwrap().unwrap();
            assert_eq!(
                (address.cid.to_string(), address.path),
                (V0.to_owned(), vec!["a".to_owned()]),
                "{text}"
            );
        }
        for text in ["dfs://photos/a.jpg", "/photos/a.jpg", "/ipfs/a.jpg", "photos/a.jpg", "", "-"] {
            assert!(content_address(text).is_none(), "{text}");
        }
        assert!(content_address(&format!("dfs://ipfs/{V0}")).is_none());
        for text in ["ipfs://photos", "ipns://example.com/a", &V0.to_lowercase()] {
            assert_eq!(content_address(text).unwrap().unwrap_err().exit, crate::Exit::Usage, "{text}");
        }
    }

    #[test]
    fn a_publication_has_the_cid_of_its_profile() {
        let publication = |profile, folder, size| {
            let root = vec![7; 32].into();
            let publication = PublicationInfo { profile, folder, size, root, ..Default::default() };
            published_cid(&publication).unwrap().to_string()
        };
        assert!(publication(1, false, 5).starts_with("Qm") && publication(1, true, 5).starts_with("Qm"));
        assert!(publication(2, false, 5).starts_with("bafk") && publication(2, true, 5).starts_with("bafy"));
        assert!(publication(2, false, 5 << 20).starts_with("bafy"));
    }
}
