//! End-to-end tests that run `kvnode`, `kvctl` and `kvbench` as real processes, and kill, pause and
//! restart them. They are all in the test binary `processes`. This library only compiles the
//! examples in `docs/applications`.

#[cfg(doctest)]
#[doc = include_str!("../docs/applications/clients.md")]
struct Clients;

#[cfg(doctest)]
#[doc = include_str!("../docs/applications/transactions.md")]
struct Transactions;
