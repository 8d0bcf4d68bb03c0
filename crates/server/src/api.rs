//! The entry point for every protocol. Front ends call it with `kvorum-node` types and a
//! [`Principal`]; requests are authorised here and nowhere else.

pub(crate) mod admin;
pub(crate) mod data;
mod principal;

pub(crate) use principal::Principal;
