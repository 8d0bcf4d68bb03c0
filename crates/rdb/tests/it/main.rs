//! The codec on values that are built here. Kvorum's process tests compare it with real servers.

mod hostile;
mod laws;
mod reading;
mod samples;
mod writing;
