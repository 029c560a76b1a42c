//! Errors as messages: what the log stores of a refused command, and what our own clients find beside a gRPC status.

use dfs_types::error::{ChunkNeed, Need};
use dfs_types::{Advice, DfsError, ErrorCode, Step};

use crate::{older_servers, v1};

impl From<&DfsError> for v1::ErrorDetail {
    fn from(error: &DfsError) -> Self {
        let chunks = error
            .chunks
            .iter()
            .map(|chunk| v1::ChunkNeed { index: chunk.index, touch: chunk.need == Need::Touch })
            .collect();
        let delete_marker = error.delete_marker.clone();
        let Advice { summary, steps, .. } = error.advice();
        let steps = steps.into_iter().map(v1::RemedyStep::from).collect();
        let advice = Some(Box::new(v1::ErrorAdvice { reason: error.reason(), summary, steps }));
        Self { code: error.code as u32, message: error.message.clone(), chunks, delete_marker, advice }
    }
}

impl From<v1::ErrorDetail> for DfsError {
    fn from(detail: v1::ErrorDetail) -> Self {
        let need = |touch| if touch { Need::Touch } else { Need::Send };
        let mut error = Self {
            code: ErrorCode::from_number(detail.code).unwrap_or(ErrorCode::Internal),
            message: detail.message,
            chunks: detail.chunks.iter().map(|c| ChunkNeed { index: c.index, need: need(c.touch) }).collect(),
            row: Vec::new(),
            delete_marker: detail.delete_marker,
            has_advice: false,
        };
        error.set_advice(match detail.advice.map(|advice| *advice) {
            Some(v1::ErrorAdvice { reason, summary, steps }) => {
                Advice { reason, summary, steps: steps.into_iter().map(Step::from).collect() }
            }
            None => older_servers::advice(error.code, &error.message),
        });
        error
    }
}

impl From<Step> for v1::RemedyStep {
    fn from(Step { action, targets, condition, text }: Step) -> Self {
        Self { action, targets, condition, text }
    }
}

impl From<v1::RemedyStep> for Step {
    fn from(v1::RemedyStep { action, targets, condition, text }: v1::RemedyStep) -> Self {
        Self { action, targets, condition, text }
    }
}
