//! Watches as server-sent events. A change is a block of the lines `id` and `data`. A heartbeat is
//! an event named `cursor`. It has data too, because some clients ignore the `id` of a block
//! without data.

use std::iter;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use http::header::ACCEPT;
use http::request::Parts as RequestHead;
use kvorum_frontend::watch::{Batch, Chunks, Keys, Parts, WatchRequest};
use kvorum_journal::Event;

use super::call::Call;
use super::json::{cursor_text, journal_row, parse_cursor};
use crate::error::ApiError;
use crate::request::parameters::exclusive;
use crate::response::{Answer, EVENTS};
use crate::routes::parameter::{CURSOR, EVENT_LIMIT, KEY, KEYS_ONLY, LAST_EVENT_ID, PREFIX};
use crate::routes::{self, Endpoint};

/// Each event repeats the cursor, which can have kilobytes, so a batch is encoded bit by bit.
const PART_BYTES: usize = 8 << 10;
/// The lines in the block of a change. A heartbeat has one more, with its name.
const CHANGE_LINES: usize = 2;

pub(crate) async fn start(call: &Call<'_>) -> Result<Answer, ApiError> {
    let parameters = &call.parameters;
    let keys = match (parameters.key(&KEY)?, parameters.key(&PREFIX)?) {
        (Some(_), Some(_)) => return Err(exclusive(&KEY, &PREFIX)),
        (Some(key), None) if key.is_empty() => {
            return Err(ApiError::invalid("the key is empty; omit it to watch all keys"));
        }
        (Some(key), None) => Keys::One(key),
        (None, prefix) => Keys::Prefix(prefix.unwrap_or_default()),
    };
    // A client that reconnects repeats its first URL, so the header is the later of the two.
    let source = if parameters.get(&LAST_EVENT_ID).is_some() { LAST_EVENT_ID } else { CURSOR };
    let from = parameters.parse_with(&source, |text| {
        parse_cursor(text).ok_or("use the cursor of an event, a page or a transaction")
    })?;
    let keys_only = parameters.flag(&KEYS_ONLY)?;
    let limit = parameters.parsed(&EVENT_LIMIT)?;
    let request = WatchRequest {
        keyspace: call.keyspace.clone(),
        keys,
        from,
        from_cut: false,
        until: None,
        is_partial: false,
        keys_only,
        pages: None,
        by_lineage: false,
        encode: Arc::new(move |batch| encode(batch, keys_only)),
    };
    let events = EventStream::new(call.principal.watch(request).await?, limit);
    let chunks =
        stream::unfold(events, |mut events| async { Some((events.next().await?, events)) });
    Ok(Answer::events(chunks.boxed()))
}

/// The response to an `EventSource` whose watch cannot start now, but may later. Any status other
/// than 200 would close it permanently, whereas it reconnects after the end of a stream.
pub(crate) fn passing_failure(head: &RequestHead, error: &ApiError) -> Option<Answer> {
    let seconds = error.retry_after()?;
    let route = routes::find(&head.method, head.uri.path()).ok()?.route;
    let mut accepted = head.headers.get_all(ACCEPT).iter().filter_map(|it| it.to_str().ok());
    if route.endpoint != Endpoint::Watch || !accepted.any(|types| types.contains(EVENTS)) {
        return None;
    }
    let block = format!("retry: {}\n{}", u64::from(seconds) * 1000, error_block(error));
    Some(Answer::events(stream::iter([Bytes::from(block)]).boxed()))
}

fn error_block(error: &ApiError) -> String {
    format!("event: error\ndata: {}\n\n", error.to_json())
}

fn encode(Batch { events, cursor: end }: Batch, keys_only: bool) -> Parts {
    if events.is_empty() {
        let cursor = cursor_text(&end);
        let data = serde_json::json!({"type": "cursor", "cursor": cursor});
        let block = format!("event: cursor\nid: {cursor}\ndata: {data}\n\n");
        return Box::new(iter::once(block.into_bytes()));
    }
    let mut within = end.clone();
    let mut events = events.into_iter().peekable();
    Box::new(iter::from_fn(move || {
        events.peek()?;
        let mut part = String::new();
        while part.len() < PART_BYTES
            && let Some((partition, event)) = events.next()
        {
            within.positions.insert(partition, event.cursor);
            let cursor = if events.peek().is_some() { &within } else { &end };
            part += &block(&event, &cursor_text(cursor), keys_only);
        }
        Some(part.into_bytes())
    }))
}

fn block(event: &Event, cursor: &str, keys_only: bool) -> String {
    let kind = match event.row {
        Some(_) => "put",
        None if event.is_expiry => "expire",
        None => "delete",
    };
    let row = if keys_only { None } else { event.row.as_ref() };
    let mut data = journal_row(&event.key, row);
    data["type"] = kind.into();
    if event.is_eviction {
        data["evicted"] = true.into();
    }
    data["version"] = event.version.to_string().into();
    data["cursor"] = cursor.into();
    // JSON escapes line breaks, so no key or value can end the line.
    format!("id: {cursor}\ndata: {data}\n\n")
}

/// Follows the blocks through the chunks, which end anywhere, to end the stream between two.
struct EventStream {
    chunks: Chunks,
    changes_left: Option<u32>,
    /// The complete lines of the current block.
    lines: usize,
    is_within_line: bool,
    has_ended: bool,
}

impl EventStream {
    fn new(chunks: Chunks, limit: Option<u32>) -> Self {
        Self { chunks, changes_left: limit, lines: 0, is_within_line: false, has_ended: false }
    }

    async fn next(&mut self) -> Option<Bytes> {
        if self.has_ended {
            return None;
        }
        match self.chunks.recv().await? {
            Ok(chunk) => Some(self.up_to_limit(chunk)),
            // A client discards an unfinished block. Any further line break could finish it, and
            // move the cursor past a change that the client has not got.
            Err(_) if self.is_within_line || self.lines > 0 => None,
            Err(error) => Some(error_block(&error.into()).into()),
        }
    }

    fn up_to_limit(&mut self, chunk: Bytes) -> Bytes {
        for (index, byte) in chunk.iter().enumerate() {
            if *byte != b'\n' {
                self.is_within_line = true;
            } else if self.is_within_line {
                self.is_within_line = false;
                self.lines += 1;
            } else {
                self.end_block();
                if self.has_ended {
                    return chunk.slice(..=index);
                }
            }
        }
        chunk
    }

    fn end_block(&mut self) {
        let is_change = self.lines == CHANGE_LINES;
        if is_change && let Some(left) = &mut self.changes_left {
            *left = left.saturating_sub(1);
        }
        self.lines = 0;
        self.has_ended = self.changes_left == Some(0);
    }
}

#[cfg(test)]
mod tests {
    use kvorum_frontend::watch::WatchError;
    use tokio::sync::mpsc;

    use super::*;

    const BLOCKS: &str = "event: cursor\nid: 1\ndata: {}\n\nid: 2\ndata: {}\n\n\
        event: cursor\nid: 3\ndata: {}\n\nid: 4\ndata: {}\n\n";

    fn before(text: &str) -> &str {
        &BLOCKS[..BLOCKS.find(text).unwrap()]
    }

    /// What a client gets of these chunks, which an error follows.
    async fn received(chunks: &[&'static str], limit: Option<u32>) -> String {
        let (sender, receiver) = mpsc::channel(chunks.len() + 1);
        for chunk in chunks {
            sender.try_send(Ok(Bytes::from(*chunk))).unwrap();
        }
        sender.try_send(Err(WatchError::Expired)).unwrap();
        drop(sender);
        let mut stream = EventStream::new(receiver, limit);
        let mut text = String::new();
        while let Some(chunk) = stream.next().await {
            text += str::from_utf8(&chunk).unwrap();
        }
        text
    }

    #[tokio::test]
    async fn a_limit_counts_changes_wherever_the_chunks_end() {
        for cut in 0..BLOCKS.len() {
            let chunks = [&BLOCKS[..cut], &BLOCKS[cut..]];
            assert_eq!(received(&chunks, Some(0)).await, before("id: 2"));
            assert_eq!(received(&chunks, Some(1)).await, before("event: cursor\nid: 3"));
            assert_eq!(received(&chunks, Some(2)).await, BLOCKS);
        }
    }

    #[tokio::test]
    async fn an_error_never_finishes_a_block() {
        for cut in 1..=BLOCKS.len() {
            let sent = &BLOCKS[..cut];
            let text = received(&[sent], None).await;
            assert_eq!(text[cut..].contains("cursor_expired"), sent.ends_with("\n\n"), "{text}");
        }
    }
}
