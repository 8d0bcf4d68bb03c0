//! What each command does to its item.

use std::time::Duration;

use bytes::Bytes;
use kvorum_journal::Miss;
use kvorum_redis::paged::StringRoot;

use super::item::{Item, Items, Pages};
use crate::command::{Call, Command, MAX_JOINED_BYTES, Outcome, Status, Verb};
use crate::parser::parse_number;

/// The sender reads the pages of a larger value itself, so that the journal need not wait.
const MAX_READ_BYTES: usize = 1 << 20;

/// Why a command has no outcome with an item.
pub(super) enum Stop {
    Ended(Status),
    Miss(Miss),
    /// These two have changed nothing, and the command is sent again.
    NeedsWrite,
    NeedsRoom(usize),
}

impl From<Miss> for Stop {
    fn from(miss: Miss) -> Self {
        Self::Miss(miss)
    }
}

impl From<Status> for Stop {
    fn from(status: Status) -> Self {
        Self::Ended(status)
    }
}

pub(super) struct Evaluator<'a, 'b> {
    items: Items<'a, 'b>,
    may_write: bool,
    reads_whole: bool,
    hits: u64,
    misses: u64,
}

impl<'a, 'b> Evaluator<'a, 'b> {
    pub(super) fn new(items: Items<'a, 'b>, call: &Call) -> Self {
        Self { items, may_write: call.may_write, reads_whole: call.reads_whole, hits: 0, misses: 0 }
    }

    pub(super) fn finish(self) {
        self.items.rows.count_lookups(self.hits, self.misses);
    }

    /// `room` is the memory that the sender has for a value.
    pub(super) fn run(&mut self, command: &Command, room: usize) -> Result<Outcome, Stop> {
        let found = self.items.get(&command.key)?;
        let result = match command.verb() {
            Verb::Get => self.get(command, found, room),
            Verb::Set | Verb::Add | Verb::Replace => self.store(command, found.as_ref()),
            Verb::Append | Verb::Prepend => self.join(command, found),
            Verb::Delete => self.delete(command, found),
            Verb::Increment | Verb::Decrement => self.add(command, found),
        };
        if let Some(staged) = command.staged.filter(|_| matches!(result, Err(Stop::Ended(_)))) {
            self.items.rows.stage(staged, &[], 0)?;
        }
        result
    }

    fn get(
        &mut self,
        command: &Command,
        found: Option<Item>,
        room: usize,
    ) -> Result<Outcome, Stop> {
        let Some(mut item) = found else { return self.miss(command) };
        let metadata = item.root.metadata;
        let recache_ms = command.recache.and_then(|seconds| self.items.expiry_ms(seconds));
        let expires_soon = item.expires_at_ms.is_some() && item.expires_at_ms < recache_ms;
        let mut outcome = self.describe(&item);
        outcome.has_lost = metadata.has_winner;
        outcome.has_won =
            command.may_win && !metadata.has_winner && (metadata.is_stale || expires_soon);
        // A call without an id may run twice, and two readers would be told to wait for no one.
        if outcome.has_won && !self.may_write {
            return Err(Stop::NeedsWrite);
        }
        if command.wants_value {
            match item.root.length() {
                length if length > MAX_READ_BYTES && !self.reads_whole => {
                    outcome.root = item.paged_row().map(Box::new);
                }
                length if length > room => return Err(Stop::NeedsRoom(length)),
                _ => outcome.value = self.items.value(&item)?,
            }
        }
        self.note_use(command, &item, &mut outcome);
        if outcome.has_won || command.expiry.is_some() {
            // The value stays, so a client that has read it before may still replace it.
            item.root.metadata.cas = Some(item.cas());
            item.root.metadata.has_winner |= outcome.has_won;
            self.update_expiry(command, &mut item);
            self.items.detach_value(&mut item);
            self.items.put(&command.key, &mut item)?;
            outcome.ttl = self.items.ttl_seconds(&item);
        }
        Ok(outcome)
    }

    fn note_use(&mut self, command: &Command, item: &Item, outcome: &mut Outcome) {
        let Items { rows, input } = &mut self.items;
        if command.wants_last_use {
            outcome.was_used = rows.idle_time(&command.key) != Some(Duration::MAX);
            outcome.idle_seconds = input.idle_time(rows, &command.key, item.version).as_secs();
        }
        if !command.is_no_use {
            rows.touch(&command.key);
            self.hits += 1;
        }
    }

    fn miss(&mut self, command: &Command) -> Result<Outcome, Stop> {
        self.misses += u64::from(!command.is_no_use);
        let expiry = command.vivify.ok_or(Status::NotFound)?;
        let mut item = Item::new(Bytes::new(), 0, self.items.expiry_ms(expiry));
        let old_ttl = self.items.ttl_seconds(&item);
        item.root.metadata.has_winner = true;
        self.update_expiry(command, &mut item);
        Ok(Outcome { has_won: true, is_created: true, old_ttl, ..self.write(command, item)? })
    }

    fn store(&mut self, command: &Command, found: Option<&Item>) -> Result<Outcome, Stop> {
        let expires_at_ms = self.items.expiry_ms(command.expiry.unwrap_or(0));
        let mut item = Item::new(command.value.clone(), command.flags, expires_at_ms);
        if let Some(extent) = command.staged {
            item.root = StringRoot::paged(command.staged_bytes as usize, item.root.metadata);
            item.pages = Pages::Staged(extent);
        }
        if !self.items.fits(&command.key, item.root.length()) {
            // Clients rely on a failed `set` leaving no outdated value in a cache.
            if found.is_some() && command.verb() == Verb::Set && command.expected_cas.is_none() {
                self.items.delete(&command.key);
            }
            return Err(Status::TooLarge.into());
        }
        match (command.verb(), found, command.expected_cas) {
            (Verb::Add, Some(_), _) => {
                // Clients renew a lock or a marker with `add`, so it must delay the eviction.
                self.items.rows.touch(&command.key);
                return Err(Status::NotStored.into());
            }
            (Verb::Replace, None, None) => return Err(Status::NotStored.into()),
            (Verb::Add, None, _) | (_, _, None) => {}
            (_, None, Some(_)) => return Err(Status::NotFound.into()),
            (_, Some(old), Some(cas)) if cas == old.cas() => {}
            (_, Some(old), Some(cas)) if cas < old.cas() && command.invalidates => {
                item.expires_at_ms = old.expires_at_ms;
                item.root.metadata.is_stale = true;
                item.root.metadata.has_winner = old.root.metadata.has_winner;
            }
            _ => return Err(Status::Exists.into()),
        }
        self.write(command, item)
    }

    fn join(&mut self, command: &Command, found: Option<Item>) -> Result<Outcome, Stop> {
        let old = match (found, command.vivify) {
            (Some(old), _) => expect_cas(command, old)?,
            (None, Some(expiry)) => {
                Item::new(Bytes::new(), command.flags, self.items.expiry_ms(expiry))
            }
            (None, None) => return Err(Status::NotStored.into()),
        };
        let length = old.root.length() + command.value.len();
        if command.staged.is_some()
            || length > MAX_JOINED_BYTES
            || !self.items.fits(&command.key, length)
        {
            return Err(Status::TooLarge.into());
        }
        let item = if command.verb() == Verb::Append {
            self.items.append(&old, &command.value)?
        } else {
            let value = [command.value.clone(), self.items.value(&old)?].concat();
            Item::new(value.into(), old.root.metadata.flags, old.expires_at_ms)
        };
        self.write(command, item)
    }

    fn delete(&mut self, command: &Command, found: Option<Item>) -> Result<Outcome, Stop> {
        let mut item = expect_cas(command, found.ok_or(Status::NotFound)?)?;
        if command.keeps_item {
            item = Item::new(Bytes::new(), 0, item.expires_at_ms);
        } else if !command.invalidates {
            self.items.delete(&command.key);
            return Ok(Status::Done.into());
        }
        if command.invalidates {
            item.root.metadata.is_stale = true;
            item.root.metadata.has_winner = false;
            self.update_expiry(command, &mut item);
            self.items.detach_value(&mut item);
        }
        self.write(command, item)
    }

    fn add(&mut self, command: &Command, found: Option<Item>) -> Result<Outcome, Stop> {
        let is_created = found.is_none();
        let mut item = match (found, command.vivify) {
            (Some(old), _) if old.root.length() == 0 => return Err(Status::NotANumber.into()),
            (Some(old), _) => {
                let old = expect_cas(command, old)?;
                let digits = old.root.value().ok_or(Status::NotANumber)?.trim_ascii();
                let number: u64 = parse_number(digits).ok_or(Status::NotANumber)?;
                let result = match command.verb() {
                    Verb::Increment => number.wrapping_add(command.delta),
                    _ => number.saturating_sub(command.delta),
                };
                Item::new(result.to_string().into(), old.root.metadata.flags, old.expires_at_ms)
            }
            (None, Some(expiry)) => {
                Item::new(command.initial.to_string().into(), 0, self.items.expiry_ms(expiry))
            }
            (None, None) => return Err(Status::NotFound.into()),
        };
        let old_ttl = self.items.ttl_seconds(&item);
        self.update_expiry(command, &mut item);
        let value = self.items.value(&item)?;
        Ok(Outcome { value, old_ttl, is_created, ..self.write(command, item)? })
    }

    fn update_expiry(&self, command: &Command, item: &mut Item) {
        if let Some(seconds) = command.expiry {
            item.expires_at_ms = self.items.expiry_ms(seconds);
        }
    }

    /// Stores an item under a new cas value.
    fn write(&mut self, command: &Command, mut item: Item) -> Result<Outcome, Stop> {
        item.root.metadata.cas = command.new_cas;
        self.items.put(&command.key, &mut item)?;
        Ok(self.describe(&item))
    }

    fn describe(&self, item: &Item) -> Outcome {
        let ttl = self.items.ttl_seconds(item);
        Outcome {
            length: item.root.length() as u32,
            flags: item.root.metadata.flags,
            cas: item.cas(),
            ttl,
            old_ttl: ttl,
            is_stale: item.root.metadata.is_stale,
            ..Outcome::default()
        }
    }
}

fn expect_cas(command: &Command, item: Item) -> Result<Item, Status> {
    match command.expected_cas {
        Some(cas) if cas != item.cas() => Err(Status::Exists),
        _ => Ok(item),
    }
}
