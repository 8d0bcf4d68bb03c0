//! Models of lost disks and partition moves.

mod lost_disks;
mod moves;
