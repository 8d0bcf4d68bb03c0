//! Reclaims disk space without waiting for writes to trigger regular compactions.
//!
//! Each table has an in-memory [`profile`] that estimates its garbage. A table with enough garbage
//! is rewritten within its level, where it is compared with the newer and older tables that overlap
//! it ([`neighbors`]). The cost is therefore proportional to the garbage, and the scratch space is
//! at most the size of one table. [`policy`] decides when that is worthwhile, and [`space`] tracks
//! how much of the disk compactions may use. The `db` module runs the jobs.
//!
//! Profiles know of deletes and expiries. The [`census`] finds overwritten values too, and is the
//! only estimate for value tables.

pub(crate) mod census;
pub(crate) mod neighbors;
pub(crate) mod policy;
pub(crate) mod profile;
pub(crate) mod space;
