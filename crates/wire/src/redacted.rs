//! `Debug` for the messages that can carry a token. `build.rs` omits the derived one.

use core::fmt;

use crate::v1;

/// Shows only the listed fields.
macro_rules! redact {
    ($message:ident { $($field:ident),* }) => {
impl fmt::Debug for v1::$message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($message))
                    $(.field(stringify!($field), &self.$field))*
                    .finish_non_exhaustive()
            }
        }
    };
}

redact!(CreateTokenResponse { info, user, unconfirmed });
redact!(RevokeTokenRequest {});
