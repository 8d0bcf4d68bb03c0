//! The sender's part in moving [large strings](kvorum_redis_leader::large_string), whose pages
//! travel apart from their commands.

use bytes::Bytes;
use kvorum_frontend::memory::{Cost, Reservation};
use kvorum_frontend::pages::{MAX_UNSTAGED_BYTES, TRANSFER_BYTES, Transfer};
use kvorum_frontend::random;
use kvorum_journal::Row;
use kvorum_redis::paged::{Metadata, StringRoot};
use kvorum_redis::{Attribute, Command, Reason, Reply};
use kvorum_redis_leader::call::{GroupCall, LargeString, Mode, StandIn};
use kvorum_redis_leader::large_string::{allows_stand_in, is_same_root, returned_keys};
use kvorum_redis_leader::{Prepared, declared_keys};

use super::ranges;
use crate::db::{Db, sizes, target_of};
use crate::fault::{Fault, malformed};

/// How often the pages are read before a call. Strings that keep changing are then read within its
/// transaction, which takes more of the leader's memory, but cannot starve.
const MAX_READS: u32 = 8;

/// The large strings of one call's first unit.
#[derive(Default)]
pub(super) struct Strings {
    values: Vec<Value>,
    reads: u32,
}

struct Value {
    stand_in: StandIn,
    bytes: Bytes,
    /// Set for a string that was read. One that is stored is part of its command.
    download: Option<Reservation>,
}

/// The positions of a value that should be staged, and of its key.
pub(super) struct Position {
    key: usize,
    value: usize,
}

pub(super) fn positions(command: &Command, args: &[Bytes]) -> impl Iterator<Item = Position> {
    let (keys, distance) = if command.has(Attribute::StoresSecond) {
        (1..2, 1)
    } else if command.has(Attribute::StoresThird) {
        (1..2, 2)
    } else if command.has(Attribute::StoresPairs) {
        (1..args.len() - 1, 1)
    } else {
        (0..0, 0)
    };
    let all = keys.step_by(2).map(move |key| Position { key, value: key + distance });
    all.filter(|position| args[position.value].len() > MAX_UNSTAGED_BYTES)
}

/// Tells the leader which replies this node can put together itself.
pub(super) fn offer_downloads(db: Db<'_>, steps: &[Prepared], call: &mut GroupCall) {
    if returned_keys(steps).next().is_none() {
        return;
    }
    if ranges::is_upgraded(db.shared()) {
        call.downloads = true;
    } else {
        call.reads_pages = call.mode() == Mode::Pipeline;
    }
}

impl Strings {
    /// Stages the large values of a call that has only one unit, and takes them out of it.
    pub(super) async fn upload(
        &mut self,
        db: Db<'_>,
        unit: &[Prepared],
        call: &mut GroupCall,
    ) -> Result<(), Fault> {
        let is_upgraded = ranges::is_upgraded(db.shared());
        for (index, Prepared { command, args, .. }) in unit.iter().enumerate() {
            // The leader of an earlier version takes only the value of a lone `SET`.
            let is_lone = call.mode() == Mode::Pipeline && !command.has(Attribute::StoresPairs);
            for position in positions(command, args) {
                let (key, bytes) = (&args[position.key], &args[position.value]);
                let argument = &mut call.commands[index].args[position.value];
                if !is_upgraded && is_lone {
                    call.staged = Some(Box::new(stage(db, key, bytes).await?));
                    *argument = Bytes::new();
                } else if is_upgraded && allows_stand_in(unit, key) && has_one_journal(db, unit) {
                    let root = stage(db, key, bytes).await?;
                    let stand_in = stand_in_for(LargeString { key: key.clone(), root });
                    *argument = stand_in.token.clone();
                    call.uploaded.push(stand_in.clone());
                    self.values.push(Value { stand_in, bytes: bytes.clone(), download: None });
                }
            }
        }
        Ok(())
    }

    /// Reads the strings that the leader has named, in place of earlier ones of the same keys.
    pub(super) async fn download(
        &mut self,
        db: Db<'_>,
        unread: Vec<LargeString>,
        call: &mut GroupCall,
    ) -> Result<(), Fault> {
        self.values.retain(|value| {
            value.download.is_none()
                || unread.iter().all(|string| string.key != value.stand_in.string.key)
        });
        self.reads += 1;
        if self.reads > MAX_READS {
            call.downloads = false;
            call.reads_pages = false;
            return Ok(());
        }
        for string in unread {
            let Some((bytes, memory)) = read(db, &string).await? else { continue };
            let stand_in = stand_in_for(string);
            self.values.push(Value { stand_in, bytes, download: Some(memory) });
        }
        if call.downloads {
            let downloads = self.values.iter().filter(|value| value.download.is_some());
            call.downloaded = downloads.map(|value| value.stand_in.clone()).collect();
        }
        Ok(())
    }

    /// The string with this root, if it has been read.
    pub(super) fn with_root(&self, root: &Row) -> Option<&Bytes> {
        let is_same = |value: &&Value| is_same_root(&value.stand_in.string.root, root);
        self.values.iter().find(is_same).map(|value| &value.bytes)
    }

    /// The most that these strings add to a unit's replies.
    pub(super) fn reply_bytes(&self, unit: &[Prepared]) -> usize {
        let longest = |key: &Bytes| {
            let values = self.values.iter().filter(|value| value.stand_in.string.key == *key);
            values.map(|value| value.bytes.len()).max().unwrap_or(0)
        };
        if self.values.is_empty() { 0 } else { returned_keys(unit).map(longest).sum() }
    }

    /// Puts the strings in place of their tokens.
    pub(super) fn fill_in(&self, replies: &mut [Reply]) {
        if self.values.is_empty() {
            return;
        }
        for reply in replies {
            match reply {
                Reply::Array(elements) => self.fill_in(elements),
                Reply::Bulk(bytes) => {
                    let value = self.values.iter().find(|value| value.stand_in.token == *bytes);
                    if let Some(value) = value {
                        *bytes = value.bytes.clone();
                    }
                }
                _ => {}
            }
        }
    }
}

/// A journal adopts only the pages that were staged with it.
fn has_one_journal(db: Db<'_>, unit: &[Prepared]) -> bool {
    let Some(ranges) = db.shared().ranges(db.database) else { return true };
    let journals = || declared_keys(unit).map(|key| ranges.owner(key));
    journals().min() == journals().max()
}

fn stand_in_for(string: LargeString) -> StandIn {
    let token = [random().to_be_bytes(), random().to_be_bytes()].concat().into();
    StandIn { token, string }
}

/// Returns the root that the command has to store.
async fn stage(db: Db<'_>, key: &Bytes, value: &Bytes) -> Result<Row, Fault> {
    sizes::check_string(db, key, value).await?;
    let _permit = db.acquire(Cost::Known(TRANSFER_BYTES)).await?;
    let pages: Vec<_> = StringRoot::split(value).collect();
    let mut root = Row::new(StringRoot::paged(value.len(), Metadata::default()).encode());
    root.extent = Some(transfer(db, key).stage(&pages).await?);
    Ok(root)
}

/// Returns `None` if the string has been replaced meanwhile.
async fn read(
    db: Db<'_>,
    LargeString { key, root }: &LargeString,
) -> Result<Option<(Bytes, Reservation)>, Fault> {
    let extent = root.extent.ok_or_else(malformed)?;
    let Some(string) = StringRoot::decode(root.value.clone(), extent.count) else {
        return Ok(None);
    };
    let length = string.length();
    if length > db.client.account.limits().value {
        let why = format!(
            "the value has {length} bytes, which exceeds a sixteenth of this node's --memory; \
             read it in parts with GETRANGE, or raise that"
        );
        return Err(Fault::limit(Reason::Memory, why));
    }
    let _permit = db.acquire(Cost::Known(2 * length)).await?;
    let Some(mut pages) = transfer(db, key).read(extent).await? else { return Ok(None) };
    let take = |number| Ok::<_, Fault>(std::mem::take(&mut pages[number as usize]));
    let value = string.read(0..length, take)?;
    Ok(Some((value, db.client.account.hold(length))))
}

fn transfer<'a>(db: Db<'a>, key: &'a Bytes) -> Transfer<'a> {
    Transfer { host: db.host(), link: &db.client.link, target: target_of(db.database), key }
}
