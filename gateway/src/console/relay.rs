//! Passes calls on to the metadata service, from protobuf's JSON mapping and back. `methods.txt` is the allow-list, from which
//! the page's types are generated too. It has no method that returns the secret of a chunk or a grant.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use dfs_client::{Client, DfsError, ErrorCode, v1};
use prost_reflect::prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, SerializeOptions, Value};

use super::api::malformed;
use crate::fault::Fault;

static METHODS: LazyLock<BTreeMap<&str, RelayedMethod>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(dfs_proto::DESCRIPTORS).expect("the build has made the descriptors");
    let service = pool.get_service_by_name("dfs.v1.Metadata").expect("metadata.proto declares it");
    let method = |name| {
        let descriptor =
            service.methods().find(|method| method.name() == name).expect("methods.txt names methods");
        (name, RelayedMethod { path: format!("/dfs.v1.Metadata/{name}"), descriptor })
    };
    include_str!("methods.txt").lines().map(method).collect()
});

pub struct RelayedMethod {
    path: String,
    descriptor: MethodDescriptor,
}

impl RelayedMethod {
    pub fn find(name: &str) -> Result<&'static Self, DfsError> {
        let unknown =
            || DfsError::new(ErrorCode::NotFound, "the console has no such method: reload the page");
        METHODS.get(name).ok_or_else(unknown)
    }

    pub async fn call(&'static self, client: &Client, json: &[u8]) -> Result<Vec<u8>, Fault> {
        let mut reader = serde_json::Deserializer::from_slice(json);
        let mut request =
            DynamicMessage::deserialize(self.descriptor.input(), &mut reader).map_err(malformed)?;
        reader.end().map_err(malformed)?;
        let response = match self.descriptor.input().get_field_by_name("mutation") {
            None => client.relay_read(&self.path, request.encode_to_vec().into()).await?,
            Some(field) => {
                // The request id is the gateway's, because it is the gateway that retries.
                let given =
                    request.get_field(&field).as_message().map(DynamicMessage::transcode_to::<v1::Mutation>);
                let v1::Mutation { unchanged_since, allow_shared, .. } =
                    given.and_then(Result::ok).unwrap_or_default();
                let mut build = |mutation: v1::Mutation| {
                    let mutation = v1::Mutation { unchanged_since, allow_shared, ..mutation };
                    request.clear_field(&field);
                    if let Value::Message(message) = request.get_field_mut(&field) {
                        message.transcode_from(&mutation).expect("the field is a Mutation");
                    }
                    request.encode_to_vec().into()
                };
                client.relay_change(&self.path, &mut build).await?
            }
        };
        let broken =
            || DfsError::new(ErrorCode::Internal, "the response of the metadata service does not decode");
        let response = DynamicMessage::decode(self.descriptor.output(), response).map_err(|_| broken())?;
        let mut writer = serde_json::Serializer::new(Vec::new());
        let options = SerializeOptions::new().skip_default_fields(false);
        response.serialize_with_options(&mut writer, &options).map_err(|_| broken())?;
        Ok(writer.into_inner())
    }
}

#[cfg(test)]
mod tests {
    use prost_reflect::MessageDescriptor;

    use super::*;

    fn opens_chunks(message: &MessageDescriptor) -> bool {
        message.fields().any(|field| match field.kind().as_message() {
            Some(inner) => opens_chunks(inner),
            None => ["secret", "inline_secret", "grant", "ticket"].contains(&field.name()),
        })
    }

    /// A stolen session must not let a machine in, change the quorum, get a key, or take a step that has no way back.
    #[test]
    fn trust_and_recovery_stay_out_of_the_browser() {
        let names = "AcceptCertificate AddMember AllowNode ApproveJoin ConfirmLoss CreateJoinToken EndRecovery \
                     GetBackupKey LinkIdentity OpenImport PutChunkLocation RaiseFeatureLevel RemoveMember \
                     ReplaceNode RevokeCertificate RotateMasterKey SetBackupLease SetIssuer";
        for name in names.split_whitespace() {
            assert!(
                METHODS["Stat"].descriptor.parent_service().methods().any(|method| method.name() == name)
            );
            assert!(RelayedMethod::find(name).is_err(), "{name}");
        }
    }

    #[test]
    fn no_relayed_method_returns_a_chunk_secret() {
        for (name, method) in METHODS.iter() {
            assert!(!opens_chunks(&method.descriptor.output()), "{name}");
        }
        let pool = METHODS["Stat"].descriptor.parent_pool();
        for name in ["OpenRead", "InitUpload", "PlanChunks"] {
            assert!(opens_chunks(&pool.get_message_by_name(&format!("dfs.v1.{name}Response")).unwrap()));
            assert!(RelayedMethod::find(name).is_err(), "{name}");
        }
    }
}
