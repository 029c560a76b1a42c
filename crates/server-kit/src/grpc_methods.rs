//! The gRPC methods that exist, read from the descriptors of the .proto files.
//!
//! Labels of metrics and names of spans come from here, never from the path that a caller sent. Anybody can send any
//! number of paths, and each new label would stay in the memory of the metrics for as long as the server runs.

use std::collections::BTreeSet;
use std::sync::Arc;

use dfs_types::{DfsError, ErrorCode};
use prost::Message;
use prost_types::FileDescriptorSet;

/// A cheap handle.
#[derive(Clone, Default, Debug)]
pub struct GrpcMethods {
    /// `package.Service/Method`.
    known: Arc<BTreeSet<String>>,
}

impl GrpcMethods {
    /// The methods of `descriptors`, an encoded `FileDescriptorSet`, and those of health and reflection.
    ///
    /// # Errors
    /// `internal` when the descriptors are not what the compiler of the .proto files wrote.
    pub fn new(descriptors: &[u8]) -> Result<Self, DfsError> {
        let every_server = [
            tonic_health::pb::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
        ];
        let mut known = BTreeSet::new();
        for encoded in every_server.into_iter().chain([descriptors]) {
            let set = FileDescriptorSet::decode(encoded).map_err(|error| {
                DfsError::new(ErrorCode::Internal, format!("the descriptors of the .proto files: {error}"))
            })?;
            for file in &set.file {
                for service in &file.service {
                    let methods = service.method.iter();
                    known
                        .extend(methods.map(|method| {
                            format!("{}.{}/{}", file.package(), service.name(), method.name())
                        }));
                }
            }
        }
        Ok(Self { known: Arc::new(known) })
    }

    /// The method that a request's path names, without the slash in front; none if there is no such method.
    pub fn find(&self, path: &str) -> Option<&str> {
        self.known.get(path.strip_prefix('/')?).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_methods_that_exist_are_found() {
        let methods = GrpcMethods::new(&[]).unwrap();
        assert_eq!(methods.find("/grpc.health.v1.Health/Check"), Some("grpc.health.v1.Health/Check"));
        let reflection = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
        assert!(methods.find(reflection).is_some());
        for unknown in ["", "/", "/grpc.health.v1.Health/", "/grpc.health.v1.Health/Check/", "/x.Y/Z"] {
            assert_eq!(methods.find(unknown), None, "{unknown}");
        }
        assert!(GrpcMethods::new(b"no descriptors").is_err());
    }
}
