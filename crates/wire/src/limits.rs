//! Checks the fields of a request against their limits before it is decoded. Two bytes on the wire
//! can decode to hundreds in memory, so the size of a message alone is no bound.
//!
//! The check walks the encoded bytes and allocates nothing. `build/limits.rs` has the limits.

pub(crate) mod codec;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost::{DecodeError, Message};
use tonic::Status;
use tonic::metadata::MetadataValue;

use crate::OUTCOME_HEADER;

include!(concat!(env!("OUT_DIR"), "/limits.rs"));

/// A message of the protocol.
pub trait Limited: Message + Default {
    /// The limits of its fields. Only requests have any.
    const LIMITS: Limits;

    /// Decodes a message that is within its limits.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if it exceeds a limit, `INTERNAL` if it is malformed.
    fn decode_limited(bytes: Bytes) -> Result<Self, Status> {
        Self::LIMITS.decode(bytes)
    }
}

/// The limits of the fields of one type of message.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    fields: &'static [Field],
    /// A message of up to this length cannot exceed a limit, so most need no check.
    safe_bytes: usize,
}

#[derive(Debug)]
struct Field {
    number: u32,
    name: &'static str,
    /// For a repeated field, the index of its counter and the maximum number of elements.
    elements: Option<(usize, usize)>,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Message(&'static [Field]),
    /// A string or bytes, of at most this length.
    Bytes(usize),
    /// Numbers of this width, which may be packed.
    Fixed(usize),
    /// Numbers of variable width, which may be packed.
    Varint,
}

impl Limits {
    pub(crate) const NONE: Self = Self::new(&[]);

    const fn new(fields: &'static [Field]) -> Self {
        Self { fields, safe_bytes: lowest_limit(fields) }
    }

    pub(crate) fn check(self, bytes: &[u8]) -> Result<(), Status> {
        check(self.fields, bytes, &mut [0; COUNTERS])
    }

    pub(crate) fn decode<M: Message + Default>(self, bytes: Bytes) -> Result<M, Status> {
        if bytes.len() > self.safe_bytes {
            self.check(&bytes)?;
        }
        M::decode(bytes).map_err(malformed)
    }
}

/// The lowest limit of elements or bytes. Each element takes at least one byte.
const fn lowest_limit(fields: &[Field]) -> usize {
    const fn min(a: usize, b: usize) -> usize {
        if a < b { a } else { b }
    }
    let [field, rest @ ..] = fields else { return usize::MAX };
    let elements = if let Some((_, max)) = field.elements { max } else { usize::MAX };
    let content = match field.content {
        Content::Message(fields) => lowest_limit(fields),
        Content::Bytes(max) => max,
        Content::Fixed(_) | Content::Varint => usize::MAX,
    };
    min(min(elements, content), lowest_limit(rest))
}

/// Recurses only as deep as the message types nest, whatever the input.
fn check(fields: &[Field], mut bytes: &[u8], counts: &mut [usize; COUNTERS]) -> Result<(), Status> {
    while !fields.is_empty() && !bytes.is_empty() {
        let (number, wire_type) = decode_key(&mut bytes).map_err(malformed)?;
        let mut value = bytes;
        skip_field(wire_type, number, &mut bytes, DecodeContext::default()).map_err(malformed)?;
        let Some(field) = fields.iter().find(|field| field.number == number) else { continue };
        let mut elements = 1;
        if wire_type == WireType::LengthDelimited {
            decode_varint(&mut value).map_err(malformed)?;
            let value = &value[..value.len() - bytes.len()];
            match field.content {
                Content::Message(fields) => check(fields, value, counts)?,
                Content::Bytes(max) if value.len() > max => {
                    let (name, length) = (field.name, value.len());
                    return Err(rejected(Status::invalid_argument(format!(
                        "{name} may have at most {max} bytes, not {length}"
                    ))));
                }
                Content::Bytes(_) => {}
                Content::Fixed(width) => elements = value.len() / width,
                Content::Varint => elements = value.iter().filter(|byte| **byte < 0x80).count(),
            }
        }
        if let Some((counter, max)) = field.elements {
            counts[counter] += elements;
            if counts[counter] > max {
                return Err(rejected(Status::invalid_argument(format!(
                    "a message may have at most {max} elements in {}; send fewer at a time",
                    field.name
                ))));
            }
        }
    }
    Ok(())
}

fn malformed(error: DecodeError) -> Status {
    rejected(Status::internal(error.to_string()))
}

/// Marks a status with [`OUTCOME_HEADER`], which tells the client that nothing has been applied.
#[must_use]
pub fn rejected(mut status: Status) -> Status {
    status.metadata_mut().insert(OUTCOME_HEADER, MetadataValue::from_static("rejected"));
    status
}
