//! Which node a request goes to: the known nodes, the topology, and its refresh.

pub(crate) mod home;
pub(crate) mod mode;
pub(crate) mod node;
pub(crate) mod refresh;
pub(crate) mod route;
pub(crate) mod standing;
pub(crate) mod table;
