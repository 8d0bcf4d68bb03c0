//! Reads the cluster key: 32 bytes that all members share. During a rotation the file holds several
//! keys, one per line. The first is used, and all are trusted.

use std::fmt;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use kvorum_textfile::{Encoding, TextFile};

/// The key length in hexadecimal digits.
const DIGITS: usize = 64;
const MAX_KEYS: usize = 16;
const MAX_FILE_BYTES: usize = 4 * DIGITS * MAX_KEYS;

/// A key that every member of a cluster must have.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterKey(pub(crate) [u8; 32]);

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
        source: std::io::Error,
    },
    /// The file has too few or too many digits.
    #[error(
        "the cluster key {path} has {found}: it must be {DIGITS} hexadecimal digits on one line; \
         generate a key with `openssl rand -hex 32`"
    )]
    Length {
        /// The file.
        path: PathBuf,
        /// A description of the length that was found.
        found: String,
    },
    /// The file has a character that is not a hexadecimal digit.
    #[error(
        "the cluster key {path} has an invalid character at position {place}: it must be {DIGITS} \
         hexadecimal digits on one line; generate a key with `openssl rand -hex 32`"
    )]
    Digit {
        /// The file.
        path: PathBuf,
        /// The position of the character, counting from 1.
        place: usize,
    },
    /// One of several lines is not a key.
    #[error("on line {line}, {error}")]
    Line {
        /// The number of the line, counting from 1.
        line: usize,
        /// What is wrong with it.
        error: Box<ClusterKeyError>,
    },
    /// The file holds too many keys.
    #[error(
        "the cluster key file {path} is too long: it may hold at most {MAX_KEYS} keys, one per \
         line; remove those that no node uses any more"
    )]
    TooLong {
        /// The file.
        path: PathBuf,
    },
}

impl ClusterKey {
    /// Reads a key: the first, if the file holds several. Also returns a warning if users other
    /// than the owner can access the file.
    ///
    /// # Errors
    /// The file cannot be read or does not contain a valid key.
    pub fn read(path: &Path) -> Result<(Self, Option<String>), ClusterKeyError> {
        Self::read_all(path).map(|(mut keys, warning)| (keys.swap_remove(0), warning))
    }

    /// As [`Self::read`], for all keys in the file. There is at least one.
    pub(crate) fn read_all(path: &Path) -> Result<(Vec<Self>, Option<String>), ClusterKeyError> {
        let unreadable = |source| ClusterKeyError::Read { path: path.to_owned(), source };
        let mode = std::fs::metadata(path).map_err(unreadable)?.permissions().mode();
        let file = TextFile::open(path, Encoding::Detect).map_err(|error| match error {
            kvorum_textfile::Error::Io(error) => unreadable(error),
            other => unreadable(std::io::Error::other(other)),
        })?;
        let mut text = Vec::new();
        // Limit the read: the wrong file could be of any size.
        file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut text).map_err(unreadable)?;
        let keys = Self::parse_lines(path, &text)?;
        let warning = (mode & 0o077 != 0).then(|| {
            let (path, mode) = (path.display(), mode & 0o777);
            format!(
                "the cluster key {path} is accessible to other users (mode {mode:03o}): chmod 600 \
                 {path}"
            )
        });
        Ok((keys, warning))
    }

    fn parse_lines(path: &Path, text: &[u8]) -> Result<Vec<Self>, ClusterKeyError> {
        let lines = (1..).zip(text.split(|byte| *byte == b'\n'));
        let lines: Vec<_> = lines.filter(|(_, text)| !text.trim_ascii().is_empty()).collect();
        let parse = |(line, text): &(usize, &[u8])| {
            Self::parse(path, text)
                .map_err(|error| ClusterKeyError::Line { line: *line, error: Box::new(error) })
        };
        let keys = match lines.len() {
            0 | 1 => vec![Self::parse(path, text)?],
            _ => lines.iter().take(MAX_KEYS).map(parse).collect::<Result<_, _>>()?,
        };
        if lines.len() > MAX_KEYS || text.len() > MAX_FILE_BYTES {
            return Err(ClusterKeyError::TooLong { path: path.to_owned() });
        }
        Ok(keys)
    }

    fn parse(path: &Path, text: &[u8]) -> Result<Self, ClusterKeyError> {
        let path = || path.to_owned();
        let digits = text.trim_ascii();
        if let Some(at) = digits.iter().position(|digit| !digit.is_ascii_hexdigit()) {
            return Err(ClusterKeyError::Digit { path: path(), place: at + 1 });
        }
        let found = match digits.len() {
            DIGITS => None,
            0 => Some("no digits".to_owned()),
            few if few < DIGITS => Some(format!("only {few} digits")),
            _ => Some("too many digits".to_owned()),
        };
        if let Some(found) = found {
            return Err(ClusterKeyError::Length { path: path(), found });
        }
        let value = |digit: u8| (char::from(digit).to_digit(16).unwrap_or(0)) as u8;
        let mut key = [0; DIGITS / 2];
        for (byte, pair) in key.iter_mut().zip(digits.chunks_exact(2)) {
            *byte = value(pair[0]) << 4 | value(pair[1]);
        }
        Ok(Self(key))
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
        ClusterKey::read(&path).map(|(key, _)| key.0).map_err(message)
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
    fn a_file_holds_up_to_sixteen_keys_and_the_first_is_the_key() {
        let line = |byte: u8| format!("{}\r\n", format!("{byte:02x}").repeat(32));
        let parse = |text: &str| ClusterKey::parse_lines(Path::new("FILE"), text.as_bytes());
        let two = format!("\n{}\n{}", line(2), line(1));
        assert_eq!(parse(&two).unwrap(), [ClusterKey([2; 32]), ClusterKey([1; 32])]);
        assert_eq!(read(two.as_bytes()), Ok([2; 32]));
        let error = parse(&format!("{two}4f4f\n")).unwrap_err().to_string();
        assert!(error.starts_with("on line 5, the cluster key FILE has only 4 digits"), "{error}");
        assert_eq!(parse(&(0..16).map(line).collect::<String>()).unwrap().len(), 16);
        for long in [(0..17).map(line).collect(), line(1) + &"\n".repeat(5000) + &line(2)] {
            assert!(read(long.as_bytes()).unwrap_err().contains("at most 16 keys"));
        }
    }

    #[test]
    fn invalid_keys_are_rejected_with_the_reason() {
        for (text, message) in [
            (vec![], "FILE has no digits"),
            (b"\n".to_vec(), "FILE has no digits"),
            (b"abc123\n".to_vec(), "FILE has only 6 digits"),
            (vec![b'a'; 65], "FILE has too many digits"),
            (vec![b'a'; 100_000], "FILE has too many digits"),
            ([&[b'a'; 63][..], b"x"].concat(), "FILE has an invalid character at position 64"),
            (
                [&[b'a'; 32][..], b"\n", &[b'a'; 32]].concat(),
                "on line 1, the cluster key FILE has only 32 digits",
            ),
            (vec![0xff; 32], "FILE has an invalid character at position 1"),
        ] {
            let error = read(&text).unwrap_err();
            assert!(error.contains(message) && error.contains("64"), "{error}");
        }
        let error = ClusterKey::read(Path::new("/nowhere/key")).unwrap_err().to_string();
        assert!(
            error.starts_with(
                "cannot read the cluster key /nowhere/key (--cluster-key-file): No such"
            ),
            "{error}"
        );
        let error = ClusterKey::read(Path::new("/")).unwrap_err().to_string();
        assert!(error.starts_with("cannot read the cluster key / "), "{error}");
    }

    #[test]
    fn a_key_that_others_may_read_is_warned_of_and_never_shown() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        std::fs::write(&path, "ab".repeat(32)).unwrap();
        let warning = |mode| {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            ClusterKey::read(&path).unwrap().1
        };
        assert_eq!(warning(0o600), None);
        assert!(warning(0o640).unwrap().contains("(mode 640): chmod 600 "));
        assert!(!format!("{:?}", ClusterKey([0xab; 32])).contains("ab"));
    }
}
