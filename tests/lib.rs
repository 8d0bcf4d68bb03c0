//! End-to-end tests that run `kvnode`, `kvctl` and `kvbench` as real processes, and kill, pause and
//! restart them. They are all in the test binary `processes`. This library only compiles the
//! example in `docs/applications/clients.md`.

#[cfg(doctest)]
#[doc = include_str!("../docs/applications/clients.md")]
struct Clients;
