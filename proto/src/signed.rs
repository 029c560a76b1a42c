//! What the caller of a gateway has signed can go along with the first call that the gateway makes for it. It stands in the
//! place of a credential. The answer has a header with the ticket for all further calls. So no call of `Gateway.Admit` is
//! needed, which would cost as much as the one that does the work.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use dfs_types::limits::MAX_SIGNED_ALONG_BYTES;
use prost::Message;

use crate::v1::{AdmitRequest, AdmitResponse};

/// The header of an answer with a ticket, or with the reason why there is none.
pub const HEADER: &str = "dfs-admitted";
/// No other credential begins with this.
const PREFIX: &str = "dfsp_";

/// What was signed, as a credential. None if it is too long.
pub fn to_credential(signed: &AdmitRequest) -> Option<String> {
    let bytes = signed.encode_to_vec();
    if bytes.len() > MAX_SIGNED_ALONG_BYTES {
        return None;
    }
    let mut credential = String::with_capacity(PREFIX.len() + bytes.len().div_ceil(3) * 4);
    credential.push_str(PREFIX);
    URL_SAFE_NO_PAD.encode_string(bytes, &mut credential);
    Some(credential)
}

/// None if this is another credential.
pub fn from_credential(credential: &str) -> Option<AdmitRequest> {
    read(credential.strip_prefix(PREFIX)?)
}

pub fn to_header(answer: &AdmitResponse) -> String {
    URL_SAFE_NO_PAD.encode(answer.encode_to_vec())
}

pub fn from_header(text: &str) -> Option<AdmitResponse> {
    read(text)
}

fn read<M: Message + Default>(text: &str) -> Option<M> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    M::decode(Bytes::from(bytes)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_goes_along_reads_back() {
        let signed = |length: usize| AdmitRequest { host_bucket: "b".repeat(length), ..Default::default() };
        let credential = to_credential(&signed(9)).unwrap();
        assert_eq!(from_credential(&credential), Some(signed(9)));
        assert_eq!(to_credential(&signed(MAX_SIGNED_ALONG_BYTES)), None);
        for other in ["", PREFIX.trim_end_matches('_'), "dfst_AAAA", &credential[1..], "dfsp_!"] {
            assert_eq!(from_credential(other), None, "{other}");
        }
        let answer = AdmitResponse { ticket: "dfst_AAAA".into(), ..Default::default() };
        assert!(from_header(&to_header(&answer)) == Some(answer));
    }
}
