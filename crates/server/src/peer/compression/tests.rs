use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;

use tokio_stream::StreamExt;

use super::*;
use crate::peer::centres::SentBytes;

fn message(content: Vec<u8>) -> v1::Frames {
    let batch = v1::frame::Message::Batch(content.into());
    let frame = v1::Frame { message: Some(batch), ..Default::default() };
    v1::Frames { frames: vec![frame], ..Default::default() }
}

fn random(bytes: usize) -> Vec<u8> {
    let mut content = vec![0; bytes];
    blake3::Hasher::new().finalize_xof().fill(&mut content);
    content
}

/// Documents whose values are all random.
fn json(documents: usize) -> Vec<u8> {
    let mut text = Vec::new();
    for bytes in random(16 * documents).chunks(16) {
        let number = u128::from_le_bytes(bytes.try_into().unwrap());
        let document = serde_json::json!({
            "id": format!("{number:032x}"),
            "customer": number % 1_000_003,
            "total": number % 9973,
            "is_paid": number % 2 == 0,
        });
        text.extend(document.to_string().into_bytes());
    }
    text
}

fn remote() -> (RemoteCentre, Arc<SentBytes>) {
    let centre = RemoteCentre::default();
    let counters = Arc::new(SentBytes::default());
    centre.set(Some(Arc::clone(&counters)));
    (centre, counters)
}

async fn send(message: &v1::Frames, centre: &RemoteCentre, is_offered: bool) -> v1::Frames {
    let messages = tokio_stream::iter([message.clone()]);
    Compressing::new(messages, centre.clone(), is_offered).next().await.unwrap()
}

fn receive(message: v1::Frames) -> Result<Vec<v1::Frame>, Status> {
    frames(message, &mut Turn::default())
}

fn packed(content: &[u8]) -> v1::Frames {
    let compressed = zstd::bulk::compress(content, LEVEL).unwrap();
    v1::Frames { frames: Vec::new(), compressed: compressed.into() }
}

#[tokio::test]
async fn json_for_another_centre_is_halved_and_counted() {
    for documents in [64, 2000] {
        let (centre, counters) = remote();
        let original = message(json(documents));
        let sent = send(&original, &centre, true).await;
        assert!(2 * sent.encoded_len() < original.encoded_len(), "{}", sent.encoded_len());
        assert_eq!(counters.sent.load(Ordering::Relaxed), sent.encoded_len() as u64);
        assert_eq!(counters.uncompressed.load(Ordering::Relaxed), original.encoded_len() as u64);
        assert_eq!(receive(sent).unwrap(), original.frames);
    }
}

#[tokio::test]
async fn random_tiny_and_huge_messages_are_sent_unchanged() {
    let (centre, counters) = remote();
    let mut total = 0;
    for content in [random(100_000), vec![0; 100], vec![0; MAX_MESSAGE]] {
        let original = message(content);
        total += original.encoded_len() as u64;
        assert!(send(&original, &centre, true).await == original);
    }
    assert_eq!(counters.sent.load(Ordering::Relaxed), total);
}

#[tokio::test]
async fn a_peer_that_has_not_offered_compression_gets_none() {
    let mut response = MetadataMap::new();
    assert!(!is_offered(&response));
    offer(&mut response);
    assert!(is_offered(&response));

    let (centre, counters) = remote();
    let original = message(json(64));
    assert_eq!(send(&original, &centre, false).await, original);
    assert_eq!(counters.sent.load(Ordering::Relaxed), original.encoded_len() as u64);
}

#[tokio::test]
async fn an_open_connection_follows_a_change_of_centre() {
    let centre = RemoteCentre::default();
    let original = message(json(64));
    let messages = tokio_stream::iter(vec![original.clone(); 3]);
    let mut sent = Compressing::new(messages, centre.clone(), true);
    assert_eq!(sent.next().await.unwrap(), original);
    centre.set(Some(Arc::default()));
    assert!(sent.next().await.unwrap().frames.is_empty());
    centre.set(None);
    assert_eq!(sent.next().await.unwrap(), original);
}

#[test]
fn compressed_content_has_the_limits_of_a_message() {
    let too_large = packed(&message(vec![0; MAX_MESSAGE]).encode_to_vec());
    assert!(receive(too_large).unwrap_err().message().contains("the limit is"));

    let frames = vec![v1::Frame::default(); (1 << 14) + 1];
    let too_many = packed(&v1::Frames { frames, ..Default::default() }.encode_to_vec());
    assert!(receive(too_many).unwrap_err().message().contains("Frames.frames"));
}

#[test]
fn malformed_compressed_messages_are_refused() {
    let original = message(json(64));
    let valid = packed(&original.encode_to_vec());
    let with_bytes = |bytes: Vec<u8>| v1::Frames { frames: Vec::new(), compressed: bytes.into() };
    let cases = [
        ("garbage", with_bytes(random(100))),
        ("truncated", with_bytes(valid.compressed[..100].to_vec())),
        ("longer than stated", with_bytes(valid.compressed.repeat(2))),
        ("nested", packed(&valid.encode_to_vec())),
        ("mixed", v1::Frames { frames: original.frames, ..valid }),
    ];
    for (name, message) in cases {
        assert!(receive(message).is_err(), "{name}");
    }
}

#[test]
fn both_sides_yield_after_a_full_message() {
    let mut cx = Context::from_waker(Waker::noop());
    let messages = tokio_stream::iter(vec![message(vec![0; MESSAGE_BYTES]); 2]);
    let mut sent = Compressing::new(messages, remote().0, true);
    let Poll::Ready(Some(first)) = Pin::new(&mut sent).poll_next(&mut cx) else {
        panic!("the first message is ready");
    };
    assert!(Pin::new(&mut sent).poll_next(&mut cx).is_pending());
    assert!(Pin::new(&mut sent).poll_next(&mut cx).is_ready());

    let mut turn = Turn::default();
    frames(first, &mut turn).unwrap();
    assert!(turn.poll_continue(&mut cx).is_pending());
    assert!(turn.poll_continue(&mut cx).is_ready());
}
