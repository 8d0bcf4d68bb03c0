#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod export;
mod import;
mod keys;
mod keyspace;
mod rate_limit;
mod stop;
mod totals;

pub use export::{Destination, Export, ExportError, ExportSummary, to_record};
pub use import::redis::{
    BadRedisUrl, RedisError, RedisImportError, RedisImportEvent, RedisImportSummary, RedisInfo,
    RedisSource, RedisUrl, SkipReason, import_redis,
};
pub use import::{ImportError, ImportEvent, ImportOptions, ImportSummary, Ttl, import};
pub use keys::{DeleteError, count_keys, delete_keys};
pub use keyspace::{find_keyspace, find_or_create_database, is_database};
pub use stop::{StopHandle, StopSignal};
pub use totals::Totals;
