//! The files in `deploy/`, run as plain processes.

mod kubernetes;
mod machine;
mod systemd;
