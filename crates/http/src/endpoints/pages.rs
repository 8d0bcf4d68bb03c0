//! Ranges and scans. The node reads one partition at a time, and may find nothing there, so a page
//! joins as many of its reads as the limits allow.

use std::fmt;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::Bytes;
use http::StatusCode;
use kvorum_frontend::coverage::Coverage;
use kvorum_frontend::watch::WatchCursor;
use kvorum_frontend::{ApiRequest, MAX_SCAN_BOUND, Reply, RequestKind, scan_in};
use kvorum_node::{ClientOperation, ClientResponse, RangeRead, Replicas, request};
use kvorum_ring::{PartitionId, Placement};
use kvorum_wire::v1::ValueType;
use serde::Serialize;
use serde_json::Value;

use super::call::Call;
use super::json::{self, Entry, cursor_text, parse_cursor};
use crate::error::{ApiError, Code};
use crate::response::Answer;
use crate::routes::parameter::{AFTER, END, KEYS_ONLY, NEXT, PREFIX, REVERSE, ROW_LIMIT, START};

const DEFAULT_ROWS: u32 = 1000;
/// A page ends with the read that reaches one of these limits.
const MAX_ROWS: u32 = 10_000;
const PAGE_BYTES: usize = 1 << 20;

pub(crate) async fn range(call: &Call<'_>) -> Result<Answer, ApiError> {
    let range = RangeRead {
        prefix: call.parameters.key(&PREFIX)?.unwrap_or_default(),
        start: call.parameters.key(&START)?.unwrap_or_default(),
        end: call.parameters.key(&END)?,
        // No key is empty, so that is the first round of a loop.
        after: call.parameters.key(&AFTER)?.filter(|key| !key.is_empty()),
        reverse: call.parameters.flag(&REVERSE)?,
        keys_only: call.parameters.flag(&KEYS_ONLY)?,
        level: call.read_level,
        ..RangeRead::default()
    };
    let request = |from: Option<&Position>, rows| {
        let mut read = Box::new(range.clone());
        read.limit_rows = Some(rows);
        if let Some(from) = from {
            read.after.clone_from(&from.after);
        }
        call.request(ClientOperation::Range(read))
    };
    read_page(call, RequestKind::Range, request).await
}

pub(crate) async fn scan(call: &Call<'_>) -> Result<Answer, ApiError> {
    let prefix = call.parameters.key(&PREFIX)?.unwrap_or_default();
    let keys_only = call.parameters.flag(&KEYS_ONLY)?;
    let request = |from: Option<&Position>, rows| {
        let scan = request::Scan {
            partition: from.map_or(PartitionId(0), |from| from.partition),
            prefix: prefix.clone(),
            after: from.and_then(|from| from.after.clone()),
            limit_bytes: u32::MAX,
            limit_rows: Some(rows),
            keys_only,
            level: call.read_level,
        };
        match from {
            Some(from) => call.request(scan_in(from.placement, scan)),
            None => ApiRequest { any_placement: true, ..call.request(ClientOperation::Scan(scan)) },
        }
    };
    read_page(call, RequestKind::Scan, request).await
}

/// `request` makes the read from a position, or from the start, for at most a number of rows.
async fn read_page(
    call: &Call<'_>,
    kind: RequestKind,
    request: impl Fn(Option<&Position>, u32) -> ApiRequest,
) -> Result<Answer, ApiError> {
    let limit = call.parameters.parsed(&ROW_LIMIT)?.unwrap_or(DEFAULT_ROWS).min(MAX_ROWS);
    if limit == 0 {
        return Err(ApiError::invalid("invalid `limit`: a page needs at least 1"));
    }
    let mut page = Page { keys_only: call.parameters.flag(&KEYS_ONLY)?, ..Page::default() };
    call.parameters.parse_with(&NEXT, |token| {
        page.resume(token).ok_or("pass the `next` of the previous page, unless that is null")
    })?;
    loop {
        let wanted = limit - page.rows.len() as u32;
        let mut read = request(page.next.as_ref(), wanted);
        let coverage = call.attach_coverage(&mut read);
        let mut reply = call.run(kind, read).await;
        if !page.keys_only && reply.as_ref().is_err_and(|error| *error.code == Code::CONFLICT) {
            let again = request(page.next.as_ref(), wanted);
            reply = Box::pin(read_around_large_values(call, kind, again)).await;
        }
        match reply {
            Ok(reply) => page.add(reply, coverage),
            // Each read counts towards these limits, so starting over might never get further.
            Err(error)
                if page.replicas.is_some()
                    && matches!(*error.code, Code::RATE_LIMITED | Code::OVERLOADED) =>
            {
                break;
            }
            Err(error) => return Err(error),
        }
        let is_full = page.rows.len() >= limit as usize || page.bytes >= PAGE_BYTES;
        if page.next.is_none() || is_full || call.arrived.elapsed() >= call.timeout / 2 {
            break;
        }
    }
    Ok(page.into_answer())
}

/// Repeats a read that may have failed on a value above 1 MiB. It asks for roots, which stand for
/// the values that have pages, and then reads those values whole that are small enough.
async fn read_around_large_values(
    call: &Call<'_>,
    kind: RequestKind,
    request: ApiRequest,
) -> Result<Reply, ApiError> {
    let mut reply = call.run(kind, ApiRequest { with_roots: true, ..request }).await?;
    let ClientResponse::Page { rows, next, .. } = &mut reply.response else {
        unreachable!("a range or scan returns a page");
    };
    let mut bytes = 0;
    for (key, listed) in std::mem::take(rows) {
        if bytes >= PAGE_BYTES {
            *next = rows.last().map(|(key, _)| key.clone());
            break;
        }
        let mut record = Some(listed.clone());
        if listed.tag() & ValueType::Root as u8 != 0 {
            match call.get_record(key.clone()).await {
                Ok(whole) => record = whole,
                Err(error) if *error.code == Code::CONFLICT => {}
                // A shorter page lets the client get further, even under a rate limit.
                Err(_) if !rows.is_empty() => {
                    *next = rows.last().map(|(key, _)| key.clone());
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(record) = record {
            bytes += record.as_bytes().len();
            rows.push((key, record));
        }
    }
    Ok(reply)
}

#[derive(Default)]
struct Page {
    keys_only: bool,
    rows: Vec<Entry>,
    bytes: usize,
    next: Option<Position>,
    /// The instant of the first read of each partition, on this page or an earlier one. A watch
    /// from there misses no change of the listed keys.
    cursor: Option<WatchCursor>,
    /// Those of the read with the fewest responses.
    replicas: Option<Replicas>,
}

impl Page {
    /// Continues from a token of [`Page::into_answer`]. An empty one stands for the start.
    fn resume(&mut self, token: &str) -> Option<()> {
        if token.is_empty() {
            return Some(());
        }
        let (position, cursor) = token.split_once('~')?;
        self.next = Some(Position::parse(position)?);
        if !cursor.is_empty() {
            self.cursor = Some(parse_cursor(cursor)?);
        }
        Some(())
    }

    fn add(&mut self, reply: Reply, coverage: Option<Coverage>) {
        let ClientResponse::Page { partition, rows, as_of_ms, next, replicas, position, .. } =
            reply.response
        else {
            unreachable!("a range or scan returns a page");
        };
        for (key, record) in rows {
            let values =
                if self.keys_only { None } else { Some(json::live_values(&record, as_of_ms)) };
            let entry = Entry { key, values, context: None };
            self.bytes += entry.bytes();
            self.rows.push(entry);
        }
        if self.replicas.is_none_or(|fewest| replicas.answered < fewest.answered) {
            self.replicas = Some(replicas);
        }
        if let Some(position) = position.as_deref() {
            let cursor = self.cursor.get_or_insert_with(|| position.into());
            cursor.positions.entry(position.partition).or_insert(position.cursor);
            if let Some(coverage) = coverage {
                coverage.widen(cursor);
            }
        }
        let placement = reply.placement;
        let has_more_partitions = reply.kind == RequestKind::Scan
            && placement.first_partition().is_none()
            && u32::from(partition.0) + 1 < reply.partitions;
        self.next = match next {
            Some(_) => Some(Position { placement, partition, after: next }),
            None if has_more_partitions => {
                Some(Position { placement, partition: PartitionId(partition.0 + 1), after: None })
            }
            None => None,
        };
    }

    fn into_answer(self) -> Answer {
        #[derive(Serialize)]
        struct Document {
            rows: Vec<Entry>,
            next: Option<String>,
            replicas: Value,
            #[serde(skip_serializing_if = "Option::is_none")]
            cursor: Option<String>,
        }
        let cursor = self.cursor.as_ref().map(cursor_text);
        let next =
            self.next.map(|next| format!("{next}~{}", cursor.as_deref().unwrap_or_default()));
        let replicas = json::replicas(self.replicas.unwrap_or_default());
        Answer::json(StatusCode::OK, &Document { rows: self.rows, next, replicas, cursor })
    }
}

/// Where the next read starts. Its text needs no percent-encoding.
struct Position {
    placement: Placement,
    partition: PartitionId,
    after: Option<Bytes>,
}

impl Position {
    fn parse(text: &str) -> Option<Self> {
        let mut fields = text.splitn(3, '.');
        let placement = Placement::from_number(fields.next()?.parse().ok()?)?;
        let partition = PartitionId(fields.next()?.parse().ok()?);
        let key = BASE64_URL_SAFE_NO_PAD.decode(fields.next()?).ok()?;
        if key.len() > MAX_SCAN_BOUND
            || matches!(placement, Placement::Single(only) if only != partition)
        {
            return None;
        }
        let after = if key.is_empty() { None } else { Some(key.into()) };
        Some(Self { placement, partition, after })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = BASE64_URL_SAFE_NO_PAD.encode(self.after.as_deref().unwrap_or_default());
        write!(f, "{}.{}.{key}", self.placement.to_number(), self.partition.0)
    }
}
