//! Tests of the control plane: several nodes in virtual time, with a simulated network and disk.

mod bench;
mod bootstrap;
mod changes;
mod clock;
mod conditions;
mod data_loss;
mod defaults;
mod gc;
mod health;
mod incarnation;
mod joining;
mod layout_requests;
mod membership;
mod peer_tls;
mod restart;
mod saving;
mod security;
mod status;
mod turns;
mod upgrade;
