#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod storage;

pub use storage::{
    Credentials, Location, Object, Storage, StorageError, StorageErrorKind, StorageOptions,
};
