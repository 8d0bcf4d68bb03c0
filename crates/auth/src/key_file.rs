//! The text of a cluster key file: one key of 64 hexadecimal digits on each line. Empty lines, and
//! lines that start with `#`, are skipped. During a rotation the file holds several keys.

/// The length of a key in hexadecimal digits.
const DIGITS: usize = 64;
const MAX_KEYS: usize = 16;

/// Why a text is not a cluster key file. The message follows the file's name, and never quotes the
/// text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyFileError {
    /// The text has no line for a key.
    #[error("has no digits: a key is {DIGITS} hexadecimal digits on one line")]
    Empty,
    /// A key is too short.
    #[error("has only {digits} digits on line {line}: a key is {DIGITS} hexadecimal digits")]
    Short {
        /// The number of the line, counting from 1.
        line: usize,
        /// The number of digits on it.
        digits: usize,
    },
    /// A key is too long.
    #[error("has too many digits on line {line}: a key is {DIGITS} hexadecimal digits")]
    Long {
        /// The number of the line, counting from 1.
        line: usize,
    },
    /// A key has a character that is not a hexadecimal digit.
    #[error(
        "has an invalid character at position {position} on line {line}: a key is {DIGITS} \
         hexadecimal digits"
    )]
    Digit {
        /// The number of the line, counting from 1.
        line: usize,
        /// The position of the character in the key, counting from 1.
        position: usize,
    },
    /// The text has more than 16 keys.
    #[error("may hold at most {MAX_KEYS} keys: remove those that no node uses any more")]
    TooMany,
}

/// The keys in the text of a cluster key file. There is at least one. Nodes use the first, and
/// trust all.
///
/// # Errors
/// A line is not a key, or the text has no key or more than 16.
pub fn parse_cluster_keys(text: &str) -> Result<Vec<[u8; 32]>, KeyFileError> {
    let mut keys = Vec::new();
    for (line, digits) in (1..).zip(text.lines().map(str::trim)) {
        if !digits.is_empty() && !digits.starts_with('#') {
            keys.push(parse_key(line, digits)?);
        }
    }
    match keys.len() {
        0 => Err(KeyFileError::Empty),
        1..=MAX_KEYS => Ok(keys),
        _ => Err(KeyFileError::TooMany),
    }
}

fn parse_key(line: usize, digits: &str) -> Result<[u8; 32], KeyFileError> {
    if let Some(index) = digits.chars().position(|digit| !digit.is_ascii_hexdigit()) {
        return Err(KeyFileError::Digit { line, position: index + 1 });
    }
    // A key has the same text form as a hash.
    match blake3::Hash::from_hex(digits) {
        Ok(key) => Ok(key.into()),
        Err(_) if digits.len() < DIGITS => Err(KeyFileError::Short { line, digits: digits.len() }),
        Err(_) => Err(KeyFileError::Long { line }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(byte: u8) -> String {
        format!("{byte:02x}").repeat(32) + "\r\n"
    }

    #[test]
    fn a_file_holds_up_to_sixteen_keys_between_comments_and_empty_lines() {
        let two = format!("# rotated in May\n\n {}\n{}", line(0xab).to_uppercase(), line(1));
        assert_eq!(parse_cluster_keys(&two), Ok(vec![[0xab; 32], [1; 32]]));
        assert_eq!(parse_cluster_keys(&(0..16).map(line).collect::<String>()).unwrap().len(), 16);
        let seventeen: String = (0..17).map(line).collect();
        assert_eq!(parse_cluster_keys(&seventeen), Err(KeyFileError::TooMany));
    }

    #[test]
    fn an_invalid_line_is_named() {
        for (text, error) in [
            (String::new(), KeyFileError::Empty),
            ("# none\n\n".to_owned(), KeyFileError::Empty),
            (line(1) + "\n4f4f\n", KeyFileError::Short { line: 3, digits: 4 }),
            ("a".repeat(65), KeyFileError::Long { line: 1 }),
            ("a".repeat(63) + "é", KeyFileError::Digit { line: 1, position: 64 }),
        ] {
            assert_eq!(parse_cluster_keys(&text), Err(error));
        }
    }
}
