//! Owns how a context is typed: base64 without anything a shell would look at.

use kvorum_client::{Bytes, json};

/// As `--context` takes it.
pub(crate) fn parse(text: &str) -> Result<Bytes, String> {
    // What should have been printed here was not: taken for a blind write it would do more than was
    // asked.
    if text.trim().is_empty() {
        return Err("it is empty: the get that should show it has failed".to_owned());
    }
    json::decode_context(text.trim())
        .ok_or_else(|| "it is no context; take the one that `kvctl get -o json` shows".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_read_as_it_is_shown() {
        let shown = json::encode_context(b"\xff\xfe\x00").unwrap();
        assert_eq!(parse(&format!(" {shown}\n")).unwrap(), &b"\xff\xfe\x00"[..]);
        assert_eq!(json::encode_context(b""), None);
        assert!(parse("no context!").is_err() && parse("").is_err() && parse(" \n").is_err());
    }
}
