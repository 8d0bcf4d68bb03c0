//! Properties of the frame parser that hold for any input, for fuzz targets and seeded tests.

use bytes::{Bytes, BytesMut};
use prost::Message;

use super::frame;
use crate::limits::Limited;
use crate::v1;

const LIMIT: usize = 1 << 10;

/// Parses the input as the frames of a raw TCP stream.
///
/// # Panics
/// If a property does not hold.
pub fn frames(input: &[u8]) {
    let whole = parse(input, input.len().max(1));
    assert_eq!(parse(input, 1 + input.len() % 7), whole, "the result must not depend on chunking");
    let mut written = Vec::new();
    for (kind, content) in whole.0 {
        frame::put(&mut written, kind, |buffer| buffer.extend_from_slice(&content));
        match kind {
            frame::MESSAGE => {
                assert!(content.len() <= LIMIT);
                message::<v1::SessionRequest>(&content);
                message::<v1::Frames>(&content);
                message::<v1::ControlFrame>(&content);
            }
            frame::METADATA => drop(frame::metadata(&content)),
            _ => drop(frame::status(&content)),
        }
    }
    assert!(input.starts_with(&written), "frames must re-encode to the same bytes");
}

/// Parses input that arrives in chunks. Returns the frames, and whether one was rejected.
fn parse(input: &[u8], piece: usize) -> (Vec<(u8, Bytes)>, bool) {
    let (mut buffer, mut frames) = (BytesMut::new(), Vec::new());
    for piece in input.chunks(piece) {
        buffer.extend_from_slice(piece);
        loop {
            match frame::take(&mut buffer, LIMIT) {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(_) => return (frames, true),
            }
        }
    }
    (frames, false)
}

/// A message this short exceeds no limit, so the check may only reject input that does not decode.
fn message<M: Limited>(content: &Bytes) {
    assert!(M::LIMITS.check(content).is_ok() || <M as Message>::decode(&content[..]).is_err());
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::Index;
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;

    use super::*;

    fn content() -> impl Strategy<Value = Vec<u8>> {
        let lane = (any::<u64>(), vec(any::<u32>(), 0..9)).prop_map(|(op, parts)| {
            let message =
                v1::frame::Message::Fetch(Box::new(v1::Fetch { parts, ..Default::default() }));
            let frame = v1::Frame { op, message: Some(message), ..Default::default() };
            v1::Frames { frames: vec![frame; 2], ..Default::default() }.encode_to_vec()
        });
        prop_oneof![lane, vec(any::<u8>(), 0..40), Just(b"name:value\nother:a:b\n".to_vec())]
    }

    #[test]
    fn valid_and_corrupt_streams_are_parsed_consistently() {
        let streams = (vec((0..5u8, content()), 1..8), vec(any::<(Index, u8)>(), 0..3));
        let mut runner = TestRunner::deterministic();
        for _ in 0..3000 {
            let (sent, damage) = streams.new_tree(&mut runner).unwrap().current();
            let mut input = Vec::new();
            for (kind, content) in &sent {
                frame::put(&mut input, *kind, |buffer| buffer.extend_from_slice(content));
            }
            let sent = sent.into_iter().map(|(kind, content)| (kind, content.into())).collect();
            assert_eq!(parse(&input, 3), (sent, false));
            for (at, byte) in damage {
                *at.get_mut(&mut input) = byte;
            }
            frames(&input);
        }
    }
}
