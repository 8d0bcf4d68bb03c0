//! The screens of the commands that show or change a whole cluster.

pub mod autoscale;
pub mod centres;
pub mod compact;
pub mod hints;
pub mod history;
pub mod layout;
pub mod metadata;
pub mod repair;
pub mod upgrade;
pub mod verify;
pub mod version;
