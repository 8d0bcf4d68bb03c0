//! Reads the stored rows of a range for a job. That usually happens beside the batches, before the
//! job is queued. If an evaluator asks for the range, the batch waits.

use super::load::MAX_LOADS;
use super::{BatchJob, Journal, Pending};
use crate::scan::Scan;
use crate::{Corrupt, Found, Io, Range, Ticket};

/// The most range reads whose page of rows is being read, or is read and waits for a batch.
const MAX_PAGES: usize = 32;

impl<C> Journal<C> {
    pub(super) fn start_ranges(&mut self) {
        if self.range_reads.is_empty() {
            return;
        }
        let reading = self.pending.values().filter(|pending| matches!(pending, Pending::Page(_)));
        let read = self.queue.iter().chain(&self.deferred).filter(|job| job.scan.is_some());
        for _ in reading.count() + read.count()..MAX_PAGES {
            let Some((job, range)) = self.range_reads.pop_front() else { return };
            if range.of_pages && job.peer.is_none() {
                self.expect_page_watcher(self.conditions.now);
            }
            self.start_scan(job, self.scan_of(range));
        }
    }

    pub(super) fn start_scan(&mut self, job: BatchJob<C>, mut scan: Scan) {
        let io = Io::Scan(scan.first_read([&self.flushing, &self.dirty], &self.gaps));
        self.start(io, Pending::Page(BatchJob { scan: Some(Box::new(scan)), ..job }));
    }

    pub(super) fn on_page(&mut self, mut job: BatchJob<C>, found: Found) -> Result<(), Corrupt> {
        let result = self.continue_scan(&mut job, found);
        if let Ok(Some(registers)) = result {
            self.start(Io::Scan(registers), Pending::Page(job));
            return Ok(());
        }
        self.queue.push_back(job);
        result.map(drop)
    }

    /// Starts a scan for the first job of the queue.
    pub(super) fn load_page(&mut self, job: BatchJob<C>, range: Range) {
        if self.batch.has_jobs && self.batch.loads >= MAX_LOADS {
            self.queue.push_front(job);
            self.batch.is_closed = true;
            return;
        }
        self.batch.loads += 1;
        let mut scan = self.scan_of(range);
        let registers = scan.first_read([&self.flushing, &self.dirty], &self.gaps);
        self.start(Io::Scan(registers), Pending::PageOfQueued);
        self.queue.push_front(BatchJob {
            scan: Some(Box::new(scan)),
            ticket: Some(self.last_ticket),
            ..job
        });
        self.batch.is_loading = true;
    }

    pub(super) fn on_page_of_queued(
        &mut self,
        ticket: Ticket,
        found: Found,
    ) -> Result<(), Corrupt> {
        self.batch.is_loading = false;
        // The job may have been withdrawn.
        let Some(index) = self.queue.iter().position(|job| job.ticket == Some(ticket)) else {
            return Ok(());
        };
        let mut job = self.queue.remove(index).expect("the job has this index");
        let result = self.continue_scan(&mut job, found);
        if let Ok(Some(registers)) = &result {
            self.start(Io::Scan(registers.clone()), Pending::PageOfQueued);
            job.ticket = Some(self.last_ticket);
            self.batch.is_loading = true;
        }
        self.queue.insert(index, job);
        result.map(drop)
    }

    fn scan_of(&self, range: Range) -> Scan {
        Scan::of_request(range, self.across.as_ref().map(|across| &*across.site.ranges))
    }

    /// Takes the result of a read, and returns the registers that the scan has to read next.
    fn continue_scan(
        &mut self,
        job: &mut BatchJob<C>,
        found: Found,
    ) -> Result<Option<Range>, Corrupt> {
        let Some(scan) = &mut job.scan else { return Ok(None) };
        // A flush that has ended during the read may have put rows where the read saw none.
        if scan.evicted.is_empty() {
            self.gaps.learn(&scan.reading, &found, &self.flushing, &self.config);
        }
        scan.fill(found)?;
        Ok(scan.next_read(&self.gaps, self.config.entry_bytes))
    }
}
