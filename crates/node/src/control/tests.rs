//! How the control part behaves: several of them in virtual time, with a network and a disk that
//! the test governs.

mod bench;
mod bootstrap;
mod changes;
mod clock;
mod data_loss;
mod health;
mod incarnation;
mod joining;
mod layout_requests;
mod membership;
mod restart;
mod saving;
mod status;
