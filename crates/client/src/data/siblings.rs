//! Takes one value from a key's versions. Picking one of several siblings is never the default:
//! writing it back with the read's context would delete the others.

use bytes::Bytes;

use crate::{Error, Version};

/// Returns the value of `versions`, which may be several with equal bytes.
pub(crate) fn only_value(versions: &[Version]) -> Result<Option<&Bytes>, Error> {
    let Some((newest, older)) = versions.split_first() else { return Ok(None) };
    if older.iter().any(|version| version.value != newest.value) {
        return Err(Error::Siblings { count: versions.len() });
    }
    Ok(Some(&newest.value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Got, Replicas, Timestamp};

    fn got(values: &[&'static str]) -> Got {
        let version = |value: &&'static str| Version {
            value: Bytes::from(*value),
            actor: 1,
            timestamp: Timestamp(1),
            expires_at_ms: None,
        };
        let versions = values.iter().map(version).collect();
        Got { versions, context: Bytes::new(), replicas: Replicas::default() }
    }

    #[test]
    fn only_siblings_that_differ_are_an_error() {
        assert_eq!(got(&[]).value(), None);
        assert_eq!(got(&["milk"]).value().unwrap(), "milk");
        assert_eq!(got(&["milk", "milk"]).value().unwrap(), "milk");
        let cart = got(&["milk", "milk", "bread"]);
        assert!(matches!(cart.try_value(), Err(Error::Siblings { count: 3 })));
        assert_eq!(cart.newest().unwrap(), "milk");
    }

    #[test]
    #[should_panic(expected = "try_value")]
    fn value_panics_on_siblings_with_advice() {
        let _ = got(&["milk", "bread"]).value();
    }
}
