//! Gives a watcher whole pages where the entries have splices.
//!
//! That takes a replay from the start of a flush for each reply. So while pages are being scanned
//! or watched, as by a backup, the journal logs their images.

use core::time::Duration;

use super::{Journal, Pending};
use crate::feed::Collected;
use crate::format::Kind;
use crate::log::{Logged, Reader};
use crate::table::Table;
use crate::{Corrupt, Cursor, Found, Mutant, Reply};

/// Images are logged for this part of the retention after the last such request.
const RETENTION_DIVISOR: u32 = 5;

#[derive(Debug)]
pub(super) struct Images {
    collected: Collected,
    reader: Reader,
    /// The pages of the spliced events, as far as the reader has come.
    pages: Table,
}

impl<C> Journal<C> {
    /// Logs pages whole for a while from `now`, because a feed with pages is likely to start here.
    pub fn expect_page_watcher(&mut self, now: Duration) {
        self.log_images(now);
        self.hold_moves(now);
    }

    pub(super) fn log_images(&mut self, now: Duration) {
        self.images_until = now + self.config.retention / RETENTION_DIVISOR;
    }

    pub(super) fn send_changes(&mut self, call: C, collected: Collected) {
        let Collected { changes, spliced } = &collected;
        let Some(first) = spliced.front().filter(|_| !self.config.omits(Mutant::FeedShowsSplices))
        else {
            return self.reply(Some(call), Reply::Changes(collected.changes));
        };
        // These marks are where flushes began, so no later splice refers to an earlier image.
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
        let reader = Reader::new(start + 1, changes.next.position - 1);
        let io = self.read_entries(&reader);
        self.start(io, Pending::Images(call, Box::new(Images { collected, reader, pages })));
    }

    pub(super) fn on_images(
        &mut self,
        call: C,
        mut images: Box<Images>,
        found: Found,
    ) -> Result<(), Corrupt> {
        let commits = match images.reader.read(found, &self.config) {
            Ok(Some(commits)) => commits,
            Ok(None) => {
                self.reply(Some(call), Reply::CursorExpired);
                return Ok(());
            }
            Err(corrupt) => return self.fail(Some(call), corrupt),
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
