//! Causal contexts on the command line: URL-safe base64, which needs no shell quoting.

use kvorum_client::{Bytes, json};

/// Parses the value of `--context`.
pub(crate) fn parse(text: &str) -> Result<Bytes, String> {
    // An empty value usually comes from a failed `$(kvctl get ...)`. Treating it as a blind write
    // would do more than the user asked for.
    if text.trim().is_empty() {
        return Err(
            "the context is empty; the get that should have printed it probably failed".to_owned()
        );
    }
    json::decode_context(text.trim())
        .ok_or_else(|| "not a valid context; use the one that `kvctl get -o json` shows".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_context_parses_back() {
        let shown = json::encode_context(b"\xff\xfe\x00").unwrap();
        assert_eq!(parse(&format!(" {shown}\n")).unwrap(), &b"\xff\xfe\x00"[..]);
        assert_eq!(json::encode_context(b""), None);
        assert!(parse("no context!").is_err() && parse("").is_err() && parse(" \n").is_err());
    }
}
