//! The Redis protocol: haproxy.
