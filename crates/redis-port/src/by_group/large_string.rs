//! The sender's part in moving a large string, whose pages travel apart from its command.

use bytes::Bytes;
use kvorum_frontend::memory::{Cost, Reservation};
use kvorum_frontend::pages::{MAX_UNSTAGED_BYTES, TRANSFER_BYTES, Transfer};
use kvorum_journal::{Extent, Row};
use kvorum_redis::paged::{Metadata, StringRoot};
use kvorum_redis::{Attribute, Command, Reason};

use crate::db::{Db, sizes, target_of};
use crate::fault::{Fault, malformed};

/// A string as it was, unless its root has changed while its pages were read.
pub(super) struct Unconfirmed {
    root: Box<Row>,
    pub(super) value: Bytes,
    _memory: Reservation,
}

impl Unconfirmed {
    /// Whether `root` is the one that was read, even if a move has given its pages another id.
    pub(super) fn is_of(&self, root: &Row) -> bool {
        let lineage = |root: &Row| root.extent.map(Extent::lineage);
        self.root.version == root.version
            && self.root.value == root.value
            && lineage(&self.root) == lineage(root)
    }
}

/// The position of a value that should be staged.
pub(super) fn position(command: &Command, args: &[Bytes]) -> Option<usize> {
    let position = if command.has(Attribute::StoresSecond) {
        2
    } else if command.has(Attribute::StoresThird) {
        3
    } else {
        return None;
    };
    if args[position].len() > MAX_UNSTAGED_BYTES { Some(position) } else { None }
}

/// Returns the root that the command has to store.
pub(super) async fn stage(db: Db<'_>, key: &Bytes, value: &Bytes) -> Result<Box<Row>, Fault> {
    sizes::check_string(db, key, value).await?;
    let _permit = db.acquire(Cost::Known(TRANSFER_BYTES)).await?;
    let pages: Vec<_> = StringRoot::split(value).collect();
    let mut root = Row::new(StringRoot::paged(value.len(), Metadata::default()).encode());
    root.extent = Some(transfer(db, key).stage(&pages).await?);
    Ok(Box::new(root))
}

/// Returns `None` if the string has been replaced meanwhile.
pub(super) async fn read(
    db: Db<'_>,
    key: &Bytes,
    root: Box<Row>,
) -> Result<Option<Unconfirmed>, Fault> {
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
    Ok(Some(Unconfirmed { root, value, _memory: db.client.account.hold(length) }))
}

fn transfer<'a>(db: Db<'a>, key: &'a Bytes) -> Transfer<'a> {
    Transfer { host: db.host(), link: &db.client.link, target: target_of(db.database), key }
}
