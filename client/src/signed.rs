//! What the caller of a gateway has signed, as the credential of calls. It goes along with the first call, whose answer brings
//! a ticket for all others (`proto/src/signed.rs`).

use std::sync::OnceLock;

use dfs_proto::signed;
use dfs_proto::v1::{AdmitRequest, AdmitResponse};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

use crate::Result;
use crate::awake::Deadline;
use crate::credential::{BEARER, ask, header};
use crate::dial::Dials;
use crate::servers::Servers;

pub(crate) struct Signed {
    /// The request, as a credential.
    shown: MetadataValue<Ascii>,
    /// What a metadata server has said about it.
    admitted: OnceLock<AdmitResponse>,
}

impl Signed {
    /// None if it is too long to go along.
    pub fn new(request: &AdmitRequest) -> Option<Self> {
        let shown = header(&signed::to_credential(request)?).ok()?;
        Some(Self { shown, admitted: OnceLock::new() })
    }

    /// What the next call shows.
    pub fn present(&self) -> MetadataValue<Ascii> {
        self.ticket().unwrap_or_else(|| self.shown.clone())
    }

    /// None until it is admitted, and if it is refused. Most requests make no second call, so this is not kept as a header.
    fn ticket(&self) -> Option<MetadataValue<Ascii>> {
        header(&self.answer().filter(|answer| !answer.ticket.is_empty())?.ticket).ok()
    }

    fn request(&self) -> AdmitRequest {
        let credential = self.shown.to_str().ok().and_then(|shown| shown.strip_prefix(BEARER));
        credential.and_then(signed::from_credential).expect("invariant: a credential reads back")
    }

    /// A ticket, after a server has refused what was shown. Servers of an older release take nothing along, and refuse it like
    /// any unknown credential. While a cluster is upgraded, a call can come to such a server after another one has given a
    /// ticket. None if that cannot be why it was refused.
    pub async fn instead_of(
        &self,
        refused: &MetadataValue<Ascii>,
        dials: &Dials,
        servers: &Servers,
        deadline: &Deadline,
    ) -> Result<Option<MetadataValue<Ascii>>> {
        if self.admitted.get().is_none() {
            self.keep(ask(dials, servers, deadline, self.request()).await?);
        }
        Ok(self.other_than(refused))
    }

    fn other_than(&self, refused: &MetadataValue<Ascii>) -> Option<MetadataValue<Ascii>> {
        self.ticket().filter(|ticket| ticket != refused)
    }

    /// Looks into the headers of an answer.
    pub fn learn(&self, headers: &MetadataMap) {
        let text = headers.get(signed::HEADER).and_then(|text| text.to_str().ok());
        if let Some(answer) = text.and_then(signed::from_header) {
            self.keep(answer);
        }
    }

    /// What a metadata server has said about it.
    pub fn keep(&self, answer: AdmitResponse) {
        // The first answer counts. Another one says the same.
        let _ = self.admitted.set(answer);
    }

    /// None until a metadata server has answered.
    pub fn answer(&self) -> Option<&AdmitResponse> {
        self.admitted.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_request_is_read_back_from_its_credential() {
        let request =
            AdmitRequest { host_bucket: "photos".into(), referer: "ä".into(), ..Default::default() };
        assert!(Signed::new(&request).unwrap().request() == request);
    }

    /// In the middle of an upgrade, a request was refused whose first call had come to a new server and its second to an old
    /// one.
    #[test]
    fn a_refused_signature_is_replaced_by_its_ticket_and_a_refused_ticket_by_nothing() {
        let signed = Signed::new(&AdmitRequest::default()).unwrap();
        let shown = signed.present();
        assert_eq!(signed.other_than(&shown), None);
        let answer = AdmitResponse { ticket: "dfst_AAAA".into(), ..Default::default() };
        let mut headers = MetadataMap::new();
        headers.insert(signed::HEADER, signed::to_header(&answer).parse().unwrap());
        signed.learn(&headers);
        let ticket = header("dfst_AAAA").unwrap();
        assert_eq!(signed.other_than(&shown), Some(ticket.clone()));
        assert_eq!(signed.other_than(&ticket), None);
    }
}
