//! One module per command. Each turns arguments into a library call and prints the result.

pub(crate) mod check;
pub(crate) mod compare;
pub(crate) mod load;
pub(crate) mod merge;
pub(crate) mod plot;
pub(crate) mod run;
pub(crate) mod verify;
