//! The text of a watch's cursor: the storage id, and `_PARTITION:ENTRY.OFFSET` for each position,
//! without consecutive partitions and zero offsets. The partitions are in ascending order.

use core::fmt;

use crate::v1::{WatchCursor, WatchPosition};

impl WatchCursor {
    pub fn parse(text: &str) -> Option<WatchCursor> {
        let (storage_id, parts) = text.split_once('_')?;
        let mut positions = Vec::new();
        let mut partition = 0_u32;
        for mut part in parts.split('_') {
            if let Some((number, rest)) = part.split_once(':') {
                partition = number.parse::<u32>().ok().filter(|number| *number >= partition)?;
                part = rest;
            }
            let (entry, offset) = part.split_once('.').unwrap_or((part, "0"));
            positions.push(WatchPosition {
                partition,
                entry: entry.parse().ok()?,
                offset: offset.parse().ok()?,
            });
            partition = partition.checked_add(1)?;
        }
        Some(WatchCursor { storage_id: storage_id.parse().ok()?, positions })
    }
}

impl fmt::Display for WatchCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.storage_id)?;
        let mut next = 0;
        for &WatchPosition { partition, entry, offset } in &self.positions {
            if partition == next {
                write!(f, "_{entry}")?;
            } else {
                write!(f, "_{partition}:{entry}")?;
            }
            if offset > 0 {
                write!(f, ".{offset}")?;
            }
            next = partition.saturating_add(1);
        }
        Ok(())
    }
}
