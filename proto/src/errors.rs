//! Errors as messages: what the log stores of a refused command, and what our own clients find beside a gRPC status.

use dfs_types::error::{ChunkNeed, Need};
use dfs_types::{DfsError, ErrorCode};

use crate::v1;

impl From<&DfsError> for v1::ErrorDetail {
    fn from(error: &DfsError) -> Self {
        let chunks = error
            .chunks
            .iter()
            .map(|chunk| v1::ChunkNeed { index: chunk.index, touch: chunk.need == Need::Touch })
            .collect();
        let delete_marker = error.delete_marker.clone();
        Self { code: error.code as u32, message: error.message.clone(), chunks, delete_marker }
    }
}

impl From<v1::ErrorDetail> for DfsError {
    fn from(detail: v1::ErrorDetail) -> Self {
        let need = |touch| if touch { Need::Touch } else { Need::Send };
        Self {
            code: ErrorCode::from_number(detail.code).unwrap_or(ErrorCode::Internal),
            message: detail.message,
            chunks: detail.chunks.iter().map(|c| ChunkNeed { index: c.index, need: need(c.touch) }).collect(),
            row: Vec::new(),
            delete_marker: detail.delete_marker,
            has_advice: false,
        }
    }
}
