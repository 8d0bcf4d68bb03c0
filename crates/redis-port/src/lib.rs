//! The Redis port. The commands themselves, the codec and the ordering rules are in `kvorum-redis`.
//!
//! | part | job |
//! |---|---|
//! | `listener` | starts a task for each connection of a shard thread |
//! | `connection` | moves requests and replies, with back-pressure |
//! | `dispatch` | keeps a connection's login, database and transaction, and routes its commands |
//! | `store` | runs the commands on data against the cluster |
//! | `channels` | delivers messages to the node's subscribers |
//! | `discovery` | tells Sentinel and Cluster clients which node to use |
//! | `memory` | keeps all of them within the port's part of `--memory` |
//! | `server` | runs the commands about the node and its clients |

mod channels;
mod connection;
mod counting;
pub(crate) mod discovery;
mod dispatch;
pub(crate) mod listener;
pub(crate) mod memory;
pub(crate) mod server;
mod store;

pub(crate) use store::{Interpreter, Runtime, evaluate};
