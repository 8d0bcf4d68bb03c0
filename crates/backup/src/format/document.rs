//! Manifests as stored: a plain header with the format and the key's id, then sealed, compressed
//! JSON. The header has its own checksum, so that corruption does not pass for a wrong key.

use std::io::{self, BufReader, BufWriter, Read};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::key::KeyId;
use super::seal::Seal;
use super::{COMPRESSION_LEVEL, FORMAT};
use crate::storage::MAX_OBJECT_BYTES;

const MAGIC: &[u8; 4] = b"KVBK";
const HEADER_BYTES: usize = 18;
/// The JSON may have this size, or [`MAX_EXPANSION`] times its compressed size. A fixed limit would
/// also limit the data of a backup.
const SMALL_JSON_BYTES: u64 = 32 << 20;
const MAX_EXPANSION: u64 = 100;

/// Why a document cannot be read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Unreadable {
    Corrupt,
    NewerFormat(u16),
    KeyNeeded,
    WrongKey,
    NotEncrypted,
}

pub(crate) fn encode(
    seal: &Seal,
    name: &str,
    format: u16,
    content: &impl Serialize,
) -> io::Result<Vec<u8>> {
    let mut json = BufWriter::new(zstd::Encoder::new(Vec::new(), COMPRESSION_LEVEL)?);
    serde_json::to_writer(&mut json, content)?;
    let mut compressed = json.into_inner().map_err(io::IntoInnerError::into_error)?.finish()?;
    pad(&mut compressed)?;
    let stored = [header(format, seal.key_id()), seal.close(name, compressed)?].concat();
    if stored.len() > MAX_OBJECT_BYTES { Err(too_large()) } else { Ok(stored) }
}

pub(crate) fn decode<T: DeserializeOwned>(
    seal: &Seal,
    name: &str,
    stored: &[u8],
) -> Result<T, Unreadable> {
    let (head, sealed) = stored.split_at_checked(HEADER_BYTES).ok_or(Unreadable::Corrupt)?;
    let format = u16::from_be_bytes([head[4], head[5]]);
    let mut key = KeyId::default();
    key.copy_from_slice(&head[6..14]);
    if head != header(format, key) {
        return Err(Unreadable::Corrupt);
    }
    if format > FORMAT {
        return Err(Unreadable::NewerFormat(format));
    }
    if !seal.adopt(key) {
        return Err(if !seal.is_encrypted() {
            Unreadable::KeyNeeded
        } else if key == KeyId::default() {
            Unreadable::NotEncrypted
        } else {
            Unreadable::WrongKey
        });
    }
    let compressed = seal.open(name, sealed).ok_or(Unreadable::Corrupt)?;
    check_expansion(&compressed).map_err(|_| Unreadable::Corrupt)?;
    let json = zstd::Decoder::with_buffer(&compressed[..]).map_err(|_| Unreadable::Corrupt)?;
    serde_json::from_reader(BufReader::new(json)).map_err(|_| Unreadable::Corrupt)
}

/// Equal values make the block lists of a large backup so regular that readers would refuse them
/// for their expansion. This adds a frame that zstd skips.
fn pad(compressed: &mut Vec<u8>) -> io::Result<()> {
    const SKIPPABLE_FRAME: u32 = 0x184D_2A50;
    let json_bytes = io::copy(&mut zstd::Decoder::with_buffer(&compressed[..])?, &mut io::sink())?;
    let missing = json_bytes.div_ceil(MAX_EXPANSION).saturating_sub(compressed.len() as u64);
    if json_bytes > SMALL_JSON_BYTES && missing > 0 {
        compressed.extend(SKIPPABLE_FRAME.to_le_bytes());
        compressed.extend(u32::try_from(missing).map_err(|_| too_large())?.to_le_bytes());
        compressed.resize(compressed.len() + missing as usize, 0);
    }
    Ok(())
}

/// Measures the JSON without keeping it.
fn check_expansion(compressed: &[u8]) -> io::Result<()> {
    let limit = SMALL_JSON_BYTES.max(MAX_EXPANSION * compressed.len() as u64);
    let mut json = zstd::Decoder::with_buffer(compressed)?.take(limit + 1);
    if io::copy(&mut json, &mut io::sink())? > limit { Err(too_large()) } else { Ok(()) }
}

fn too_large() -> io::Error {
    io::Error::other("its manifest would be too large to read")
}

fn header(format: u16, key: KeyId) -> Vec<u8> {
    let mut header = [&MAGIC[..], &format.to_be_bytes(), &key].concat();
    let checksum = blake3::hash(&header);
    header.extend(&checksum.as_bytes()[..4]);
    header
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Key;

    fn keyed(byte: u8) -> Seal {
        Seal::new(Some(Key::from_secret(&[byte; 32]).unwrap()))
    }

    #[test]
    fn a_small_document_that_expands_beyond_the_limit_is_corrupt() {
        let json = io::repeat(b' ').take(SMALL_JSON_BYTES).chain(&b"7"[..]);
        let sealed = Seal::new(None).close("name", zstd::encode_all(json, 1).unwrap()).unwrap();
        let stored = [header(FORMAT, KeyId::default()), sealed].concat();
        assert_eq!(decode::<u32>(&Seal::new(None), "name", &stored), Err(Unreadable::Corrupt));
    }

    #[test]
    fn a_large_and_regular_document_is_padded_so_that_it_can_be_read() {
        let mut compressed =
            zstd::encode_all(io::repeat(b' ').take(SMALL_JSON_BYTES + 1), 1).unwrap();
        pad(&mut compressed).unwrap();
        check_expansion(&compressed).unwrap();
    }

    /// A terabyte of small entries has a million value blocks, and as many index blocks.
    #[test]
    fn the_block_lists_of_eight_terabytes_fit() {
        const BLOCKS: usize = 8 * 2_000_000;
        const SAMPLE: usize = 8000;
        let block = |number: usize| {
            let hash = blake3::hash(&number.to_be_bytes());
            let random = |at: usize| u32::from_le_bytes(hash.as_bytes().as_chunks().0[at]);
            let pack = format!("20261226T160103Z-1a2b3c4d-{}", 500_000 + number / 2);
            (pack, random(0) >> 8, 800_000 + (random(1) >> 16), (1 << 20) + (random(2) >> 22))
        };
        let blocks: Vec<_> = (0..SAMPLE).map(block).collect();
        let bytes = encode(&Seal::new(None), "name", 1, &blocks).unwrap().len() * (BLOCKS / SAMPLE);
        assert!(bytes < MAX_OBJECT_BYTES, "{bytes}");
    }

    #[test]
    fn key_mistakes_and_newer_formats_are_told_apart_from_corruption() {
        let read = |seal: &Seal, stored: &[u8]| decode::<u32>(seal, "name", stored);
        let plain = encode(&Seal::new(None), "name", 1, &7).unwrap();
        let encrypted = encode(&keyed(1), "name", FORMAT, &7).unwrap();
        assert_eq!(read(&Seal::new(None), &plain), Ok(7));
        assert_eq!(read(&keyed(1), &encrypted), Ok(7));
        assert_eq!(read(&keyed(1), &plain), Err(Unreadable::NotEncrypted));
        assert_eq!(read(&keyed(2), &encrypted), Err(Unreadable::WrongKey));
        assert_eq!(read(&Seal::new(None), &encrypted), Err(Unreadable::KeyNeeded));
        assert_eq!(read(&keyed(1), &header(5, [0; 8])), Err(Unreadable::NewerFormat(5)));
        for at in 0..encrypted.len() {
            let mut flipped = encrypted.clone();
            flipped[at] ^= 4;
            assert_eq!(read(&keyed(1), &flipped), Err(Unreadable::Corrupt));
            assert_eq!(read(&keyed(1), &encrypted[..at]), Err(Unreadable::Corrupt));
        }
    }
}
