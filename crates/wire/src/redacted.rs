//! `Debug` for the messages that can carry a token. `build.rs` omits the derived one.

use core::fmt;

use crate::{internal, v1};

/// Shows only the listed fields.
macro_rules! redact {
    ($message:ident $fields:tt) => {
        redact!(v1::$message, $message $fields);
        redact!(internal::v1::$message, $message $fields);
    };
    ($path:ty, $message:ident { $($field:ident),* }) => {
        impl fmt::Debug for $path {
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
