//! Linearizability tests: explicit cases, random comparison with a naive oracle, and large
//! histories.

mod generate;
mod histories;
mod large;
mod oracle;
mod rules;
