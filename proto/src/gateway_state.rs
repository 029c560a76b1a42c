//! The states of a gateway, as dfsctl and REST name them.

use crate::v1::GatewayState;

impl GatewayState {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unspecified => "unknown",
            Self::Up => "up",
            Self::Stopped => "stopped",
            Self::Down => "down",
        }
    }
}
