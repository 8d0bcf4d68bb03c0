//! Rebuilds whole pages (*images*) for a watcher, where the log has only [splices](crate::splice).
//!
//! Each such reply needs a replay from the start of a flush, which is expensive. So while pages are
//! being scanned or watched, as by a backup, the journal logs images instead of splices.

use core::time::Duration;

use super::{Journal, Pending};
use crate::feed::Collected;
use crate::format::Kind;
use crate::log::{Logged, Reader};
use crate::table::Table;
use crate::{Corrupt, Cursor, Mutant, Reply};

/// After a scan or a watch of pages, images are logged for the retention period divided by this.
const RETENTION_DIVISOR: u32 = 5;

#[derive(Debug)]
pub(super) struct Images {
    collected: Collected,
    pub(super) reader: Reader,
    /// The images of the spliced events' pages, as of the commits that `reader` has read.
    pages: Table,
}

impl<C> Journal<C> {
    /// Tells the journal that a feed with pages is likely to start at its current position. For a
    /// while from `now`, it logs whole pages instead of splices.
    pub fn expect_page_watcher(&mut self, now: Duration) {
        self.images_until = now + self.config.retention / RETENTION_DIVISOR;
    }

    pub(super) fn send_changes(&mut self, call: C, collected: Collected) {
        let Collected { changes, spliced } = &collected;
        let Some(first) = spliced.front().filter(|_| !self.config.omits(Mutant::FeedShowsSplices))
        else {
            return self.reply(Some(call), Reply::Changes(collected.changes));
        };
        // Replay from the latest flush point before the first splice. No splice refers to an image
        // from before the last flush, so the entries from there on have every base image.
        let marks = self.head.marks.iter().chain([&self.head.trimmed, &self.head.flushed]);
        let first_position = changes.events[*first].cursor.position;
        let earlier = marks.map(|mark| mark.position).filter(|position| *position < first_position);
        let Some(start) = earlier.max() else {
            return self.reply(Some(call), Reply::CursorExpired);
        };
        let mut pages = Table::default();
        for index in spliced {
            pages.insert(Kind::Page.key(&changes.events[*index].key), None);
        }
        // A feed that has stopped at a move ends within a commit, whose last entry is unknown here.
        let last =
            if changes.is_at_move { self.applied.position } else { changes.next.position - 1 };
        let reader = Reader::new(start + 1, last);
        let io = self.read_entries(&reader);
        self.start(io, Pending::Images(call, Box::new(Images { collected, reader, pages })));
    }

    pub(super) fn on_images(&mut self, call: C, mut images: Box<Images>) -> Result<(), Corrupt> {
        let Some(commits) = images.reader.take_commits() else {
            self.reply(Some(call), Reply::CursorExpired);
            return Ok(());
        };
        for logged in &commits {
            if let Err(corrupt) = images.replay(logged) {
                return self.fail(Some(call), corrupt);
            }
        }
        if images.collected.spliced.is_empty() {
            self.reply(Some(call), Reply::Changes(images.collected.changes));
        } else {
            self.start(self.read_entries(&images.reader), Pending::Images(call, images));
        }
        Ok(())
    }
}

impl Images {
    fn replay(&mut self, logged: &Logged) -> Result<(), Corrupt> {
        let Collected { changes, spliced } = &mut self.collected;
        for (change, offset) in logged.commit.changes.iter().zip(1..) {
            if !self.pages.rows().contains_key(&change.key) {
                continue;
            }
            self.pages.apply_copy(change)?;
            let cursor = Cursor::new(logged.first, offset);
            if let Some(index) =
                spliced.pop_front_if(|index| changes.events[*index].cursor == cursor)
            {
                changes.events[index].row = self.pages.rows()[&change.key].as_deref().cloned();
            }
        }
        Ok(())
    }
}
