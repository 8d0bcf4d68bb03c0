//! The Redis protocol: transactions.
