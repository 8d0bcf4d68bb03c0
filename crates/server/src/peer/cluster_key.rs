//! Reads the cluster key: 32 bytes that all members share. During a rotation the file holds several
//! keys, one per line. The first is used, and all are trusted.

use std::fmt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use kvorum_auth::{KeyFileError, parse_cluster_keys};

const MAX_FILE_BYTES: u64 = 64 << 10;

/// A key that every member of a cluster must have.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ClusterKey(pub(crate) [u8; 32]);

impl fmt::Debug for ClusterKey {
    /// Omits the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(secret)")
    }
}

/// Why a cluster key file is invalid. Errors never include the file's content.
#[derive(Debug, thiserror::Error)]
pub enum ClusterKeyError {
    /// The file cannot be read.
    #[error(
        "cannot read the cluster key {path} (--cluster-key-file): {source}; generate a key with \
         `openssl rand -hex 32`"
    )]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause, which the message includes.
        source: kvorum_textfile::Error,
    },
    /// The file does not hold keys.
    #[error("the cluster key {path} {problem}; generate a key with `openssl rand -hex 32`")]
    Invalid {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        problem: KeyFileError,
    },
}

impl ClusterKey {
    /// Reads all keys in a file; there is at least one. Also returns a warning if users other than
    /// the owner can access the file.
    ///
    /// # Errors
    /// The file cannot be read or does not contain a valid key.
    pub(crate) fn read_all(path: &Path) -> Result<(Vec<Self>, Option<String>), ClusterKeyError> {
        let unreadable = |source| ClusterKeyError::Read { path: path.to_owned(), source };
        let text = kvorum_textfile::read_to_string(path, MAX_FILE_BYTES).map_err(unreadable)?;
        let keys = parse_cluster_keys(&text)
            .map_err(|problem| ClusterKeyError::Invalid { path: path.to_owned(), problem })?;
        let metadata = std::fs::metadata(path).map_err(|error| unreadable(error.into()))?;
        let mode = metadata.permissions().mode();
        let warning = (mode & 0o077 != 0).then(|| {
            let (path, mode) = (path.display(), mode & 0o777);
            format!(
                "the cluster key {path} is accessible to other users (mode {mode:03o}): chmod 600 \
                 {path}"
            )
        });
        Ok((keys.into_iter().map(Self).collect(), warning))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &[u8]) -> Result<[u8; 32], String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        std::fs::write(&path, text).unwrap();
        let message =
            |error: ClusterKeyError| error.to_string().replace(path.to_str().unwrap(), "FILE");
        ClusterKey::read_all(&path).map(|(keys, _)| keys[0].0).map_err(message)
    }

    #[test]
    fn sixty_four_digits_are_a_key_with_or_without_the_end_of_the_line() {
        let digits = "000102030405060708090a0B0c0D0e0f101112131415161718191a1b1c1d1eff";
        let mut key: [u8; 32] = std::array::from_fn(|n| n as u8);
        key[31] = 0xff;
        for end in ["", "\n", "\r\n", "\r", " \n\n"] {
            assert_eq!(read(format!("{digits}{end}").as_bytes()), Ok(key));
        }
        // As saved by PowerShell redirection (UTF-16) and by editors that add a byte order mark.
        let utf16: Vec<u8> =
            format!("\u{feff}{digits}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(&utf16), Ok(key));
        assert_eq!(read(format!("\u{feff}{digits}").as_bytes()), Ok(key));
    }

    #[test]
    fn the_first_key_after_any_comments_is_the_key() {
        let text = format!("# new\n{}\n# old\n{}\n", "02".repeat(32), "01".repeat(32));
        assert_eq!(read(text.as_bytes()), Ok([2; 32]));
    }

    #[test]
    fn invalid_keys_are_rejected_with_the_reason() {
        for (text, message) in [
            (vec![], "FILE has no digits"),
            (b"abc123\n".to_vec(), "FILE has only 6 digits on line 1"),
            (vec![b'a'; 65], "FILE has too many digits"),
            (vec![b'a'; 100_000], "is it the right file?"),
            ([&[b'a'; 63][..], b"x"].concat(), "FILE has an invalid character at position 64"),
            (vec![0xff; 32], "not valid UTF-8"),
        ] {
            let error = read(&text).unwrap_err();
            assert!(error.contains(message) && error.contains("openssl rand -hex 32"), "{error}");
        }
        let error = ClusterKey::read_all(Path::new("/nowhere/key")).unwrap_err().to_string();
        assert!(
            error.starts_with(
                "cannot read the cluster key /nowhere/key (--cluster-key-file): No such"
            ),
            "{error}"
        );
        let error = ClusterKey::read_all(Path::new("/")).unwrap_err().to_string();
        assert!(error.starts_with("cannot read the cluster key / "), "{error}");
    }

    #[test]
    fn a_key_that_others_may_read_is_warned_of_and_never_shown() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        std::fs::write(&path, "ab".repeat(32)).unwrap();
        let warning = |mode| {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            ClusterKey::read_all(&path).unwrap().1
        };
        assert_eq!(warning(0o600), None);
        assert!(warning(0o640).unwrap().contains("(mode 640): chmod 600 "));
        assert!(!format!("{:?}", ClusterKey([0xab; 32])).contains("ab"));
    }
}
