//! How the control part behaves: several of them in virtual time, with a network and a disk that
//! the test governs.

mod bench;
mod changes;
mod clock;
mod founding;
mod health;
mod joining;
mod losses;
mod members;
mod nodes;
mod restart;
mod saving;
mod status;
mod tenure;
