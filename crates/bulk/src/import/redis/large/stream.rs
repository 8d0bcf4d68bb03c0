//! Reads a stream: a small one from one reply, and a large one in parts. `WATCH` covers the entries
//! of that, but misses `XREADGROUP`, `XACK`, `XCLAIM`, `XGROUP` and `XSETID`, so everything else is
//! read twice and compared.

use std::hash::{DefaultHasher, Hash, Hasher};

use kvorum_client::Bytes;
use kvorum_redis::collections::{Collection, StreamId, StreamPart};

use super::{Fault, Reader};
use crate::import::redis::nested::{Malformed, Nested};
use crate::import::redis::value::pairs;
use crate::import::store::unix_ms;

/// Converts the reply to `XINFO STREAM key FULL COUNT 0`.
pub(in crate::import::redis) fn from_full_info(info: &Nested) -> Result<Bytes, Malformed> {
    let mut parts = vec![metadata_of(info)?];
    for entry in info.field("entries")?.items()? {
        let [id, fields] = entry.tuple::<2>()?;
        let fields = pairs(&fields.strings()?, |value| Some(value.clone()))?;
        parts.push(StreamPart::Entry { id: id.id()?, fields });
    }
    for info in info.field("groups")?.items()? {
        let group = info.field("name")?.string()?;
        parts.push(group_of(info)?);
        for consumer in info.field("consumers")?.items()? {
            parts.push(StreamPart::Consumer {
                group: group.clone(),
                name: consumer.field("name")?.string()?,
                seen_at_ms: consumer.field("seen-time")?.number()?,
            });
        }
        for pending in info.field("pending")?.items()? {
            let [id, consumer, delivered_at_ms, deliveries] = pending.tuple::<4>()?;
            parts.push(StreamPart::Pending {
                group: group.clone(),
                id: id.id()?,
                consumer: consumer.string()?,
                delivered_at_ms: delivered_at_ms.number()?,
                deliveries: deliveries.number()?,
            });
        }
    }
    Collection::Stream(parts).encode().map_err(|_| Malformed)
}

pub(super) async fn read(reader: &mut Reader<'_>) -> Result<(), Fault> {
    let metadata = read_metadata(reader).await?;
    let StreamPart::Metadata { last_id, .. } = metadata else { unreachable!("it is metadata") };
    let end = last_id.to_string();
    let mut next = Some("-".to_owned());
    while let Some(start) = next.take() {
        let reply = reader
            .fetch("XRANGE", &[start.as_bytes(), end.as_bytes(), b"COUNT"], |count| count)
            .await?;
        let mut parts = Vec::new();
        for entry in reply.items()? {
            let [id, fields] = entry.tuple::<2>()?;
            let id = id.id()?;
            next = after(id).filter(|_| id < last_id);
            let fields = pairs(&fields.strings()?, |value| Some(value.clone()))?;
            parts.push(StreamPart::Entry { id, fields });
        }
        reader.send(Collection::Stream(parts)).await?;
    }
    let digest = read_groups(reader).await?;
    if read_groups(reader).await? != digest || read_metadata(reader).await? != metadata {
        return Err(Fault::Changed);
    }
    reader.send(Collection::Stream(vec![metadata])).await
}

async fn read_metadata(reader: &mut Reader<'_>) -> Result<StreamPart, Fault> {
    let key = reader.key;
    let info = reader.call("XINFO", &[b"STREAM", key]).await?;
    Ok(metadata_of(&info)?)
}

fn metadata_of(info: &Nested) -> Result<StreamPart, Malformed> {
    Ok(StreamPart::Metadata {
        last_id: info.field("last-generated-id")?.id()?,
        // These two are new in Redis 7.
        max_deleted_id: info.field("max-deleted-entry-id").and_then(Nested::id).unwrap_or_default(),
        entries_added: info.field("entries-added").and_then(Nested::number).unwrap_or_default(),
    })
}

fn group_of(info: &Nested) -> Result<StreamPart, Malformed> {
    Ok(StreamPart::Group {
        name: info.field("name")?.string()?,
        last_delivered_id: info.field("last-delivered-id")?.id()?,
        entries_read: info.field("entries-read").and_then(Nested::number).ok(),
    })
}

/// Sends the groups with their consumers and pending entries. Returns a digest without the times.
async fn read_groups(reader: &mut Reader<'_>) -> Result<u64, Fault> {
    let key = reader.key;
    let groups = reader.call("XINFO", &[b"GROUPS", key]).await?;
    let mut digest = DefaultHasher::new();
    groups.hash(&mut digest);
    for info in groups.items()? {
        let group = info.field("name")?.string()?;
        let mut parts = vec![group_of(info)?];
        for consumer in reader.call("XINFO", &[b"CONSUMERS", key, &group]).await?.items()? {
            let name = consumer.field("name")?.string()?;
            name.hash(&mut digest);
            let seen_at_ms = since(consumer.field("idle")?)?;
            parts.push(StreamPart::Consumer { group: group.clone(), name, seen_at_ms });
        }
        reader.send(Collection::Stream(parts)).await?;
        read_pending(reader, &group, &mut digest).await?;
    }
    Ok(digest.finish())
}

async fn read_pending(
    reader: &mut Reader<'_>,
    group: &Bytes,
    digest: &mut DefaultHasher,
) -> Result<(), Fault> {
    let mut next = Some("-".to_owned());
    while let Some(start) = next.take() {
        let reply =
            reader.fetch("XPENDING", &[group, start.as_bytes(), b"+"], |count| count).await?;
        let mut parts = Vec::new();
        for pending in reply.items()? {
            let [id, consumer, idle_ms, deliveries] = pending.tuple::<4>()?;
            [id, consumer, deliveries].hash(digest);
            next = after(id.id()?);
            parts.push(StreamPart::Pending {
                group: group.clone(),
                id: id.id()?,
                consumer: consumer.string()?,
                delivered_at_ms: since(idle_ms)?,
                deliveries: deliveries.number()?,
            });
        }
        reader.send(Collection::Stream(parts)).await?;
    }
    Ok(())
}

fn since(idle_ms: &Nested) -> Result<u64, Malformed> {
    // `XNACK` has released the entry, which any consumer may now claim, whatever its idle limit.
    if matches!(idle_ms, Nested::Integer(-1)) {
        return Ok(0);
    }
    Ok(unix_ms().saturating_sub(idle_ms.number()?))
}

/// The next possible id. Exclusive ranges would need Redis 6.2.
fn after(id: StreamId) -> Option<String> {
    let text = id.to_string();
    let (ms, sequence) = text.split_once('-')?;
    Some(match sequence.parse::<u64>().ok()?.checked_add(1) {
        Some(sequence) => format!("{ms}-{sequence}"),
        None => format!("{}-0", ms.parse::<u64>().ok()?.checked_add(1)?),
    })
}
