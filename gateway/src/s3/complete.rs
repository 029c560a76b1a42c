//! Makes an object of the parts of an upload. The client names the parts, and all of them are checked before anything is done.
//!
//! A client that got no answer asks again, also through another gateway. If the upload is not open any more, the metadata
//! service knows whether it became an object, and answers the same as before.

use std::collections::BTreeMap;
use std::sync::Arc;

use admission::Permit;
use axum::body::Body;
use axum::response::Response;
use dfs_client::v1::{ChosenPart, CompleteMultipartResponse, EntityTag, Expiration, PartInfo};
use dfs_client::{Client, ErrorCode, PutOptions, UploadId};
use dfs_types::limits::MIB;
use http::HeaderMap;
use md5::{Digest as _, Md5};

use super::error::S3Error;
use super::multipart::upload;
use super::objects::{condition, encrypted};
use super::request::Request;
use super::xml::{Element, Writer};
use super::{customer_key, kept_parts, lifecycle, slow, versions};
use crate::content::checksums::{self, OfObject};
use crate::etag;

/// All parts but the last one have at least so much, as in S3.
const MIN_PART_BYTES: u64 = 5 * MIB;

/// A part as the client names it.
struct Named {
    number: u32,
    /// None: no part can have this ETag.
    digest: Option<Vec<u8>>,
    /// In base64, by the name of its element.
    checksums: Vec<(String, String)>,
}

/// What is to be done, apart from the request.
struct Completion {
    client: Client,
    headers: HeaderMap,
    path: String,
    /// The URL of the object.
    location: String,
    upload: UploadId,
    /// The condition with which the upload was begun.
    if_version: Option<u64>,
    full_checksum: bool,
    named: Vec<Named>,
    /// For the list of parts. This can go on after the request.
    _memory: Option<Arc<Permit>>,
}

/// The object, as the answer describes it.
struct Object {
    version_id: String,
    tag: EntityTag,
    checksum: Option<OfObject>,
    expiration: Option<Expiration>,
}

/// POST ?uploadId.
pub async fn complete(request: &Request, body: Body) -> Result<Response, S3Error> {
    let named = read(&request.list_of_parts(body).await?)?;
    let upload = upload(request)?;
    let (host, path) = (request.header("host").unwrap_or_default(), request.head.uri.path());
    let completion = Completion {
        client: request.client().clone(),
        headers: request.headers().clone(),
        path: request.path(),
        // Ports without TLS are for proxies that have it.
        location: format!("https://{host}{path}"),
        upload: upload.id,
        if_version: upload.if_version,
        full_checksum: upload.full_checksum || request.header("x-amz-checksum-type") == Some("FULL_OBJECT"),
        named,
        _memory: request.memory.get().cloned(),
    };
    let (bucket, key) = (request.address.bucket.clone(), request.address.key.clone());
    let work = async move {
        let object = completion.run().await?;
        let mut headers = HeaderMap::new();
        versions::show_new(&object.version_id, &mut headers);
        lifecycle::show_expiration(object.expiration.as_ref(), &mut headers);
        let mut document = Writer::new();
        document.open_answer("CompleteMultipartUploadResult");
        document.text("Location", &completion.location);
        document.text("Bucket", &bucket);
        document.text("Key", &key);
        document.text("ETag", &etag::quoted(&object.tag));
        if let Some(checksum) = object.checksum {
            document.checksum(&checksum);
            document.text("ChecksumType", checksum.type_name());
        }
        document.close("CompleteMultipartUploadResult");
        Ok::<_, S3Error>((headers, document))
    };
    let mut answer = slow::answer_with_headers(work).await?;
    encrypted(answer.headers_mut());
    Ok(answer)
}

/// The list of parts in the body.
fn read(document: &Element) -> Result<Vec<Named>, S3Error> {
    let malformed = || S3Error::new("MalformedXML", "the body is not a list of parts");
    let mut named: Vec<Named> = Vec::new();
    for part in document.all("Part") {
        let number = part.text_of("PartNumber").and_then(|text| text.trim().parse().ok());
        let number: u32 = number.ok_or_else(malformed)?;
        if named.last().is_some_and(|before| before.number > number) {
            return Err(S3Error::new("InvalidPartOrder", "parts are listed by ascending number"));
        }
        // Some clients list a part again when they have sent it again. The last entry counts.
        named.pop_if(|before| before.number == number);
        let digest = part.text_of("ETag").and_then(etag::read).map(|tag| tag.digest.to_vec());
        let checksums = part.children.iter().filter(|child| child.name.starts_with("Checksum"));
        let checksums: Vec<_> =
            checksums.map(|child| (child.name.clone(), child.text.trim().to_owned())).collect();
        let is_known = |name: &str| name.strip_prefix("Checksum").and_then(checksums::named).is_some();
        if let Some((name, _)) = checksums.iter().find(|(name, text)| !text.is_empty() && !is_known(name)) {
            return Err(S3Error::new("NotImplemented", format!("{name:.100} is not supported")));
        }
        named.push(Named { number, digest, checksums });
    }
    if named.is_empty() { Err(malformed()) } else { Ok(named) }
}

impl Completion {
    async fn run(&self) -> Result<Object, S3Error> {
        let Some(found) = self.find_parts().await? else { return self.repeat().await };
        let parts = choose(&self.named, found)?;
        let size = self.headers.get("x-amz-mp-object-size").and_then(|value| value.to_str().ok());
        if size.is_some_and(|size| size.parse() != Ok(parts.iter().map(|part| part.size).sum::<u64>())) {
            return Err(S3Error::new(
                "InvalidRequest",
                "the parts have another length than the request says",
            ));
        }
        let if_version = condition(&self.client, &self.path, &self.headers).await?.or(self.if_version);
        if self.if_version.is_some() && if_version != self.if_version {
            return Err(S3Error::new("PreconditionFailed", "the object has changed since the upload began"));
        }
        let (tag, chosen) = self.chosen()?;
        let full = self.full_checksum;
        // Many CRCs take some time to combine.
        let combined = tokio::task::spawn_blocking(move || (OfObject::of_parts(&parts, full), parts)).await;
        let (checksum, parts) =
            combined.map_err(|_| S3Error::new("InternalError", "the checksums could not be combined"))?;
        self.check(checksum.as_ref())?;
        let kept = kept_parts::keep(&parts).into_iter().chain(checksum.as_ref().map(OfObject::kept));
        let options = PutOptions {
            if_version,
            user_metadata: kept.collect(),
            etag: Some(tag.clone()),
            ..Default::default()
        };
        match self.client.complete_multipart(self.upload, &chosen, &options).await {
            Ok(done) => Ok(Object { version_id: name(&done), tag, checksum, expiration: done.expiration }),
            // Somebody has put another part meanwhile.
            Err(error) if error.code == ErrorCode::InvalidArgument => {
                Err(S3Error::new("InvalidPart", error.message))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// All parts of the upload. None: it is not open.
    async fn find_parts(&self) -> Result<Option<BTreeMap<u32, PartInfo>>, S3Error> {
        let mut parts = BTreeMap::new();
        let mut after = 0;
        loop {
            let page = match self.client.parts(self.upload, after, 0).await {
                Err(error) if error.code == ErrorCode::UploadNotFound => return Ok(None),
                other => other?,
            };
            // An error here is no repetition: the upload is open, and `repeat` would complete it without any check.
            let upload = page.upload.filter(|upload| upload.path == self.path).ok_or_else(no_upload)?;
            // A completion needs no key, and many clients send none.
            if customer_key::given(&self.headers)?.is_some() {
                customer_key::checked(&self.headers, &upload.user_metadata)?;
            }
            let last = page.parts.last().map(|part| part.number);
            parts.extend(page.parts.into_iter().map(|part| (part.number, part)));
            match last {
                Some(last) if page.more && last > after => after = last,
                _ => return Ok(Some(parts)),
            }
        }
    }

    /// The ETag of the whole, and what the cluster has to know of each part.
    fn chosen(&self) -> Result<(EntityTag, Vec<ChosenPart>), S3Error> {
        let mut whole = Md5::new();
        let mut chosen = Vec::with_capacity(self.named.len());
        for part in &self.named {
            // Only an upload that is not there gets so far with such a part.
            let digest = part.digest.as_ref().ok_or_else(no_upload)?;
            whole.update(digest);
            chosen.push(ChosenPart { number: part.number, digest: digest.clone().into() });
        }
        let digest: [u8; 16] = whole.finalize().into();
        Ok((EntityTag { digest: digest.to_vec().into(), parts: chosen.len() as u32 }, chosen))
    }

    /// Compares the checksum of the whole with the one in the headers.
    fn check(&self, checksum: Option<&OfObject>) -> Result<(), S3Error> {
        for name in self.headers.keys() {
            let kind = name.as_str().strip_prefix("x-amz-checksum-").and_then(checksums::named);
            let Some(kind) = kind else { continue };
            let is = checksum.filter(|checksum| checksum.kind == kind).map(|checksum| checksum.text.as_str());
            // Some clients leave out the number of parts.
            let short = is.and_then(|text| text.split('-').next());
            let said = self.headers[name].to_str().ok();
            if is.is_none() || (said != is && said != short) {
                return Err(S3Error::new("BadDigest", format!("the object is not what {name} says")));
            }
        }
        Ok(())
    }

    /// The upload is not open. If it was completed with these parts, this finds out what it has become.
    async fn repeat(&self) -> Result<Object, S3Error> {
        let (tag, chosen) = self.chosen()?;
        let options = PutOptions { etag: Some(tag.clone()), ..Default::default() };
        let done = self.client.complete_multipart(self.upload, &chosen, &options).await?;
        // An upload that has ended has no key any more. So the file shows whether the request has named the right one.
        let now = match self.client.stat(&self.path).await {
            Ok(info) if info.file_id != done.file_id => return Err(no_upload()),
            Err(error) if error.code == ErrorCode::NotFound => return Err(no_upload()),
            // The caller may have no right to read.
            found => found.ok().filter(|info| info.version == done.version),
        };
        let checksum = now.as_ref().and_then(OfObject::of_file);
        Ok(Object {
            version_id: name(&done),
            tag,
            checksum,
            expiration: now.and_then(|info| info.expiration),
        })
    }
}

fn name(done: &CompleteMultipartResponse) -> String {
    versions::name(done.version, done.own_id)
}

fn no_upload() -> S3Error {
    S3Error::new("NoSuchUpload", "no upload has this id")
}

/// The parts that a client has named.
fn choose(named: &[Named], mut found: BTreeMap<u32, PartInfo>) -> Result<Vec<PartInfo>, S3Error> {
    let mut parts = Vec::with_capacity(named.len());
    for wanted in named {
        let part = found.remove(&wanted.number).filter(|part| is_same(wanted, part));
        let part = part.ok_or_else(|| {
            let message = format!("part {} is not there, or it is another one", wanted.number);
            S3Error::new("InvalidPart", message)
        })?;
        parts.push(part);
    }
    if let Some(small) = parts.iter().rev().skip(1).find(|part| part.size < MIN_PART_BYTES) {
        let message = format!("part {} has less than 5 MiB, and it is not the last one", small.number);
        return Err(S3Error::new("EntityTooSmall", message));
    }
    Ok(parts)
}

fn is_same(wanted: &Named, part: &PartInfo) -> bool {
    let digest = part.etag.as_ref().map(|tag| tag.digest.to_vec());
    let checksum = part.checksum.as_ref().map(OfObject::of_content);
    let differs = |(element, text): &(String, String)| {
        let own =
            checksum.as_ref().filter(|own| element[..] == *format!("Checksum{}", checksums::name(own.kind)));
        // What the part was not put with cannot be compared, and must not pass for that.
        !text.is_empty() && own.is_none_or(|own| own.text != *text)
    };
    digest.is_some() && digest == wanted.digest && !wanted.checksums.iter().any(differs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_client::v1::Checksum;
    use dfs_client::v1::checksum::Kind;

    /// As boto3 sends it.
    const LIST: &str = "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
        <Part><ETag>&quot;0cc175b9c0f1b6a831c399e269772661&quot;</ETag><ChecksumCRC32>6Lf4aw==</ChecksumCRC32>\
        <PartNumber>1</PartNumber></Part>\
        <Part><ETag>92eb5ffee6ae2fec3ad71c777531578f</ETag><PartNumber>3</PartNumber></Part>\
        </CompleteMultipartUpload>";

    fn named(text: &str) -> Result<Vec<Named>, &'static str> {
        read(&Element::read(text.as_bytes()).unwrap()).map_err(|error| error.code())
    }

    fn part(number: u32, size: u64) -> PartInfo {
        let digest: [u8; 16] = Md5::digest(if number == 1 { "a" } else { "b" }).into();
        PartInfo {
            number,
            size,
            etag: Some(EntityTag { digest: digest.to_vec().into(), parts: 0 }),
            checksum: Some(Checksum { kind: Kind::Crc32.into(), value: vec![0xe8, 0xb7, 0xf8, 0x6b].into() }),
            unix_ms: 0,
        }
    }

    fn chosen(text: &str, parts: &[PartInfo]) -> Result<usize, &'static str> {
        let found = parts.iter().map(|part| (part.number, part.clone())).collect();
        choose(&named(text)?, found).map(|parts| parts.len()).map_err(|error| error.code())
    }

    #[test]
    fn all_parts_that_a_client_names_must_be_there() {
        let (first, last) = (part(1, MIN_PART_BYTES), part(3, 1));
        assert_eq!(chosen(LIST, &[first.clone(), part(2, 1), last.clone()]), Ok(2));
        assert_eq!(chosen(LIST, std::slice::from_ref(&first)), Err("InvalidPart"));
        assert_eq!(chosen(LIST, &[part(1, MIN_PART_BYTES - 1), last.clone()]), Err("EntityTooSmall"));
        for (from, to) in [("0cc1", "1cc1"), ("6Lf4aw==", "AAAAAA=="), ("92eb5ffe", "x")] {
            let other = LIST.replace(from, to);
            assert_eq!(chosen(&other, &[first.clone(), last.clone()]), Err("InvalidPart"), "{from}");
        }
    }

    #[test]
    fn a_list_has_parts_in_their_order() {
        assert_eq!(named(&LIST.replace("<PartNumber>3", "<PartNumber>0")).err(), Some("InvalidPartOrder"));
        // The last entry counts.
        let twice = LIST.replace("<PartNumber>3", "<PartNumber>1");
        assert_eq!(chosen(&twice, &[PartInfo { number: 1, ..part(3, 1) }]), Ok(1));
        assert_eq!(named(&LIST.replace("<PartNumber>3", "<PartNumber>x")).err(), Some("MalformedXML"));
        assert_eq!(named("<CompleteMultipartUpload/>").err(), Some("MalformedXML"));
    }
}
