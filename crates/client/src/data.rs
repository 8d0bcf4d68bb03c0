//! Batches, scans and ranges, and the options and results of reads and writes.

pub(crate) mod batch;
pub(crate) mod consistency;
pub(crate) mod level;
pub(crate) mod merge;
pub(crate) mod options;
pub(crate) mod paged;
pub(crate) mod range;
pub(crate) mod result;
pub(crate) mod rows;
pub(crate) mod scan;
pub(crate) mod siblings;
pub(crate) mod typed;
