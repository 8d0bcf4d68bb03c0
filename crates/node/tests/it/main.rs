//! The released API, decoder properties, and models of lost disks and partition moves.

mod decoders;
mod lost_disks;
mod moves;
