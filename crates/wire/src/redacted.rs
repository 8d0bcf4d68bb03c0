//! `Debug` for the messages that can carry a token. `build.rs` omits the derived one.

use core::fmt;

use crate::v1::{CreateTokenResponse, RevokeTokenRequest};

impl fmt::Debug for CreateTokenResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CreateTokenResponse")
            .field("info", &self.info)
            .field("user", &self.user)
            .field("unconfirmed", &self.unconfirmed)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for RevokeTokenRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RevokeTokenRequest").finish_non_exhaustive()
    }
}
