//! The libraries under test. Each module implements [`Peer`](crate::peer::Peer) for one of them.

pub(crate) mod chitchat;
pub(crate) mod foca;
pub(crate) mod kvorum;
mod port;
