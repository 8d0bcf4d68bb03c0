//! The encodings of strings, lists, sets, sorted sets and hashes.

use std::io::Read;

use super::input::Input;
use super::node::{self, Layout, Packed};
use super::output::Output;
use super::stream;
use super::text::Text;
use crate::format::{FIRST_VALKEY_VERSION, code};
use crate::{Element, Error, Kind};

const PIECE_BYTES: u64 = 256 << 10;
/// The containers of a list's nodes: one large element, or a listpack.
const PLAIN_NODE: u64 = 1;
const PACKED_NODE: u64 = 2;
const BAD_SCORE: Error = Error::Corrupt("a score is not a number");

/// The code of a value that can be read, and its type.
#[derive(Clone, Copy, Debug)]
pub(super) struct Encoding {
    code: u8,
    kind: Kind,
}

impl Encoding {
    pub(super) fn of(code: u8, version: u16) -> Option<Self> {
        let is_valkey = version >= FIRST_VALKEY_VERSION;
        let kind = match code {
            code::STRING => Kind::String,
            code::LIST | code::LIST_ZIPLIST => Kind::List,
            code::LIST_OF_ZIPLISTS | code::LIST_OF_LISTPACKS => Kind::List,
            code::SET | code::SET_INTSET | code::SET_LISTPACK => Kind::Set,
            code::SORTED_SET | code::SORTED_SET_TEXT => Kind::SortedSet,
            code::SORTED_SET_ZIPLIST | code::SORTED_SET_LISTPACK => Kind::SortedSet,
            code::HASH | code::HASH_ZIPLIST | code::HASH_LISTPACK => Kind::Hash,
            code::STREAM | code::STREAM_COUNTERS | code::STREAM_ACTIVE_TIMES => Kind::Stream,
            code::VALKEY_HASH_TTLS if is_valkey => Kind::Hash,
            code::HASH_TTLS | code::HASH_LISTPACK_TTLS if !is_valkey => Kind::Hash,
            code::STREAM_PRODUCERS | code::STREAM_RELEASED if !is_valkey => Kind::Stream,
            _ => return None,
        };
        Some(Self { code, kind })
    }

    pub(super) fn kind(self) -> Kind {
        self.kind
    }

    /// Reads a whole value, even if the output is closed.
    pub(super) fn read(
        self,
        input: &mut Input<impl Read>,
        output: &mut Output<'_>,
    ) -> Result<(), Error> {
        match self.code {
            code::STRING => read_string(input, output),
            _ if self.kind == Kind::Stream => stream::read(input, output, self.code),
            code::SET_INTSET => self.read_node(input, output, Layout::Intset),
            code::LIST_ZIPLIST | code::SORTED_SET_ZIPLIST | code::HASH_ZIPLIST => {
                self.read_node(input, output, Layout::Ziplist)
            }
            code::SET_LISTPACK | code::SORTED_SET_LISTPACK | code::HASH_LISTPACK => {
                self.read_node(input, output, Layout::Listpack)
            }
            code::HASH_LISTPACK_TTLS => {
                // The earliest expiry.
                input.time()?;
                self.read_node(input, output, Layout::Listpack)
            }
            code::HASH_TTLS => read_hash_with_ttls(input, output),
            _ => {
                for _ in 0..input.length()? {
                    self.read_counted(input, output)?;
                }
                Ok(())
            }
        }
    }

    /// Reads one element or node of a value that starts with their number.
    fn read_counted(
        self,
        input: &mut Input<impl Read>,
        output: &mut Output<'_>,
    ) -> Result<(), Error> {
        if self.code == code::LIST_OF_ZIPLISTS {
            return self.read_node(input, output, Layout::Ziplist);
        }
        if self.code == code::LIST_OF_LISTPACKS {
            match input.length()? {
                PACKED_NODE => return self.read_node(input, output, Layout::Listpack),
                PLAIN_NODE => {}
                _ => return Err(Error::Corrupt("a node of a list has an unknown container")),
            }
        }
        let name = output.string(input)?;
        let element = match self.code {
            code::SORTED_SET => {
                let score = checked_score(f64::from_le_bytes(input.array()?))?;
                Element::Scored { member: name, score }
            }
            code::SORTED_SET_TEXT => Element::Scored { member: name, score: text_score(input)? },
            code::HASH => {
                Element::Field { name, value: output.string(input)?, expires_at_ms: None }
            }
            code::VALKEY_HASH_TTLS => {
                let value = output.string(input)?;
                // A field without a TTL has -1.
                let expires_at_ms = u64::try_from(i64::from_le_bytes(input.array()?)).ok();
                Element::Field { name, value, expires_at_ms }
            }
            _ => Element::Member(name),
        };
        output.emit(element);
        Ok(())
    }

    fn read_node(
        self,
        input: &mut Input<impl Read>,
        output: &mut Output<'_>,
        layout: Layout,
    ) -> Result<(), Error> {
        node::read(input, output, layout, |node| {
            while let Some(first) = node.next()? {
                let name = first.into_bytes();
                let element = match self.kind {
                    Kind::SortedSet => {
                        let score = match node.item()? {
                            Packed::Integer(number) => number as f64,
                            Packed::String(text) => parse_score(&text)?,
                        };
                        Element::Scored { member: name, score }
                    }
                    Kind::Hash => {
                        let value = node.item()?.into_bytes();
                        let mut expires_at_ms = None;
                        if self.code == code::HASH_LISTPACK_TTLS {
                            // A field without a TTL has 0.
                            expires_at_ms =
                                u64::try_from(node.integer()?).ok().filter(|ms| *ms > 0);
                        }
                        Element::Field { name, value, expires_at_ms }
                    }
                    _ => Element::Member(name),
                };
                node.emit(element)?;
            }
            Ok(())
        })
    }
}

fn read_string(input: &mut Input<impl Read>, output: &mut Output<'_>) -> Result<(), Error> {
    let mut text = Text::open(input)?;
    while output.is_open() {
        output.emit(Element::Piece(text.bytes(text.remaining().min(PIECE_BYTES) as usize)?));
        if text.remaining() == 0 {
            return text.finish();
        }
    }
    text.skip_rest()
}

/// Each field starts with 0, or with one more than the distance of its expiry from the earliest.
fn read_hash_with_ttls(input: &mut Input<impl Read>, output: &mut Output<'_>) -> Result<(), Error> {
    let earliest_ms = input.time()?;
    for _ in 0..input.length()? {
        let distance_ms = input.length()?.checked_sub(1);
        let expires_at_ms = distance_ms.map(|distance_ms| earliest_ms.saturating_add(distance_ms));
        let name = output.string(input)?;
        let value = output.string(input)?;
        output.emit(Element::Field { name, value, expires_at_ms });
    }
    Ok(())
}

/// A score as Redis wrote it before version 4: one byte of length, and decimal text.
fn text_score(input: &mut Input<impl Read>) -> Result<f64, Error> {
    match input.byte()? {
        253 => Err(BAD_SCORE),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        length => {
            let mut text = vec![0; length.into()];
            input.fill(&mut text)?;
            parse_score(&text)
        }
    }
}

fn parse_score(text: &[u8]) -> Result<f64, Error> {
    let score = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    checked_score(score.ok_or(BAD_SCORE)?)
}

fn checked_score(score: f64) -> Result<f64, Error> {
    if score.is_nan() { Err(BAD_SCORE) } else { Ok(score) }
}
