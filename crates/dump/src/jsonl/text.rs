//! Bytes in JSON: as text if they are UTF-8, otherwise as base64.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// Bytes in a form that JSON can represent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Text {
    pub(crate) text: String,
    pub(crate) is_base64: bool,
}

impl Text {
    pub(crate) fn of(bytes: &[u8]) -> Text {
        match str::from_utf8(bytes) {
            Ok(text) => Text { text: text.into(), is_base64: false },
            Err(_) => Text { text: STANDARD.encode(bytes), is_base64: true },
        }
    }

    pub(crate) fn into_bytes(self) -> Option<Vec<u8>> {
        if self.is_base64 { STANDARD.decode(self.text).ok() } else { Some(self.text.into_bytes()) }
    }
}
