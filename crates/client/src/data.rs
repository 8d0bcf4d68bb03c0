//! Options and results of reads, writes and scans.

pub(crate) mod consistency;
pub(crate) mod level;
pub(crate) mod options;
pub(crate) mod result;
pub(crate) mod scan;
pub(crate) mod typed;
