//! The messages of an exchange, and their encoding. Framing and authentication are the transport's.

use alloc::vec;
use alloc::vec::Vec;

use crate::encoding::{Reader, put_varint};
use crate::{Answer, DecodeError, FAN_OUT, Listing, Mine, Part, Question};

const VERSION: u8 = 1;

/// A message between two replicas, which identify their trees by numbers.
///
/// # Format
///
/// A message starts with the format version (the byte 1) and a byte for its kind. Later releases
/// will read this version. Hashes, fingerprints and bitmasks are big-endian, and other numbers are
/// unsigned LEB128. A range is its tree, level and index.
///
/// | Kind | Content |
/// |---|---|
/// | 0, `Questions` | salt, count, and for each a range and a tag: 0 and a hash, or 1 and checks |
/// | 1, `Answers` | salt, count, and for each a tag: 0 `Same`, 1 `Differs`, 2 and checks, 3 and a bitmask, 4 `Unknown` |
/// | 2, `Pull` | range, salt, length in bytes, and the bytes of [`Listing::to_bytes`] |
/// | 3, `Push` | range |
/// | 4, `Pull` | as kind 2, with a [wide](Listing::wide) listing |
///
/// Checks are a count, 4 or 16, and that many fingerprints.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Message {
    /// The queries of a [`Step::Ask`](crate::Step::Ask).
    Questions {
        /// The salt that was passed to [`Comparison::next`](crate::Comparison::next).
        salt: u64,
        /// The input for [`answer`](crate::answer).
        questions: Vec<Question<u64>>,
    },
    /// The responses to `Questions`.
    Answers {
        /// The salt of the queries. Drop the message unless that is the latest salt.
        salt: u64,
        /// The input for [`Comparison::answered`](crate::Comparison::answered).
        answers: Vec<Answer>,
    },
    /// Asks for the entries of a range that the sender is missing.
    Pull {
        /// The tree.
        tree: u64,
        /// The range.
        part: Part,
        /// The sender's keys in the range. It is sorted when decoded.
        listing: Listing,
    },
    /// Offers the entries of a range. The receiver responds with a `Pull`.
    Push {
        /// The tree.
        tree: u64,
        /// The range.
        part: Part,
    },
}

impl Message {
    /// Encodes the message.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        let out = &mut bytes;
        match self {
            Self::Questions { salt, questions } => {
                out.push(0);
                put_varint(out, *salt);
                put_list(out, questions, put_question);
            }
            Self::Answers { salt, answers } => {
                out.push(1);
                put_varint(out, *salt);
                put_list(out, answers, put_answer);
            }
            Self::Pull { tree, part, listing } => {
                out.push(if listing.is_wide { 4 } else { 2 });
                put_range(out, *tree, *part);
                let (salt, entries) = listing.to_bytes();
                put_varint(out, salt);
                put_varint(out, entries.len() as u64);
                out.extend(entries);
            }
            Self::Push { tree, part } => {
                out.push(3);
                put_range(out, *tree, *part);
            }
        }
        bytes
    }

    /// Decodes exactly one message, with at most `max` queries or responses: the limit that you
    /// pass to [`Comparison::next`](crate::Comparison::next). It never panics, and time and memory
    /// grow only with the bytes that are present, regardless of the counts that they declare.
    ///
    /// # Errors
    /// Fails if the input is truncated, malformed, too long or of an unknown version. Messages have
    /// no checksum, so a damaged one may decode.
    pub fn from_bytes(bytes: &[u8], max: usize) -> Result<Self, DecodeError> {
        let input = &mut Reader(bytes);
        let version = input.byte()?;
        if version != VERSION {
            return Err(DecodeError::Version(version));
        }
        let message = match input.byte()? {
            0 => Self::Questions { salt: input.varint()?, questions: list(input, max, question)? },
            1 => Self::Answers { salt: input.varint()?, answers: list(input, max, answer)? },
            kind @ (2 | 4) => {
                let (tree, part) = range(input)?;
                let (salt, len) = (input.varint()?, input.varint()?);
                let listing = Listing::decode(salt, input.take(len)?, kind == 4)
                    .ok_or(DecodeError::Invalid("listing"))?;
                Self::Pull { tree, part, listing }
            }
            3 => range(input).map(|(tree, part)| Self::Push { tree, part })?,
            _ => return Err(DecodeError::Invalid("message kind")),
        };
        if input.0.is_empty() { Ok(message) } else { Err(DecodeError::Invalid("message length")) }
    }
}

fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&mut Vec<u8>, &T)) {
    put_varint(out, items.len() as u64);
    for item in items {
        put(out, item);
    }
}

fn list<T>(
    input: &mut Reader<'_>,
    max: usize,
    read: impl Fn(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = input.varint()?;
    if count > max as u64 {
        return Err(DecodeError::TooMany(max));
    }
    // The count is untrusted, so nothing is reserved for it.
    let mut items = Vec::new();
    for _ in 0..count {
        items.push(read(input)?);
    }
    Ok(items)
}

fn put_range(out: &mut Vec<u8>, tree: u64, part: Part) {
    put_varint(out, tree);
    out.push(part.level());
    put_varint(out, part.index().into());
}

fn range(input: &mut Reader<'_>) -> Result<(u64, Part), DecodeError> {
    let (tree, level, index) = (input.varint()?, input.byte()?, input.varint()?);
    let part = u32::try_from(index).ok().and_then(|index| Part::new(level, index));
    Ok((tree, part.ok_or(DecodeError::Invalid("hash range"))?))
}

fn put_checks(out: &mut Vec<u8>, checks: &[u16]) {
    put_list(out, checks, |out, check| out.extend(check.to_be_bytes()));
}

fn checks(input: &mut Reader<'_>) -> Result<Vec<u16>, DecodeError> {
    let count = input.varint()?;
    if count != FAN_OUT as u64 && count != FAN_OUT.pow(2) as u64 {
        return Err(DecodeError::Invalid("number of fingerprints"));
    }
    (0..count).map(|_| input.array().map(u16::from_be_bytes)).collect()
}

fn put_question(out: &mut Vec<u8>, question: &Question<u64>) {
    put_range(out, question.tree, question.part);
    match &question.mine {
        Mine::Sum(sum) => {
            out.push(0);
            out.extend(sum.to_be_bytes());
        }
        Mine::Checks(checks) => {
            out.push(1);
            put_checks(out, checks);
        }
    }
}

fn question(input: &mut Reader<'_>) -> Result<Question<u64>, DecodeError> {
    let (tree, part) = range(input)?;
    let mine = match input.byte()? {
        0 => Mine::Sum(u64::from_be_bytes(input.array()?)),
        1 => Mine::Checks(checks(input)?),
        _ => return Err(DecodeError::Invalid("query tag")),
    };
    Ok(Question { tree, part, mine })
}

fn put_answer(out: &mut Vec<u8>, answer: &Answer) {
    match answer {
        Answer::Same => out.push(0),
        Answer::Differs => out.push(1),
        Answer::Checks(checks) => {
            out.push(2);
            put_checks(out, checks);
        }
        Answer::Parts(parts) => {
            out.push(3);
            out.extend(parts.to_be_bytes());
        }
        Answer::Unknown => out.push(4),
    }
}

fn answer(input: &mut Reader<'_>) -> Result<Answer, DecodeError> {
    Ok(match input.byte()? {
        0 => Answer::Same,
        1 => Answer::Differs,
        2 => Answer::Checks(checks(input)?),
        3 => Answer::Parts(u16::from_be_bytes(input.array()?)),
        4 => Answer::Unknown,
        _ => return Err(DecodeError::Invalid("response tag")),
    })
}
