#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod export;
mod import;
mod in_flight;
mod keys;
mod keyspace;
mod pages;
mod retries;
mod siblings;
mod stop;
mod totals;
mod window;

pub use export::copies::{CopyError, CopySummary, export_copies};
pub use export::rdb::{RedisExportEvent, export_rdb, export_redis};
pub use export::roots::flatten_next;
pub use export::{
    Destination, DumpWriter, Export, ExportError, ExportSummary, Lost, OnLoss, to_record,
};
pub use import::compare::{CompareError, CompareEvent, CompareSummary, Difference, compare};
pub use import::rdb::{
    RdbChoice, RdbDatabases, RdbEvent, RdbImportError, RdbKey, RdbOptions, RdbSummary, check_rdb,
    compare_rdb, import_rdb,
};
pub use import::redis::compare::compare_redis;
pub use import::redis::follow::{
    FollowError, FollowEvent, FollowOptions, FollowStatus, FollowSummary, follow_redis,
};
pub use import::redis::servers::{RedisAddress, RedisDatabases};
pub use import::redis::target::RedisTarget;
pub use import::redis::{
    BadRedisUrl, RedisError, RedisImportError, RedisImportEvent, RedisImportSummary, RedisInfo,
    RedisSource, RedisUrl, SkipReason, import_redis,
};
pub use import::{ImportError, ImportEvent, ImportOptions, ImportSummary, Ttl, import};
pub use in_flight::InFlight;
pub use keys::{DeleteError, count_keys, delete_keys};
pub use keyspace::{find_databases, find_keyspace, find_or_create_database, is_database};
pub use kvorum_rdb::Error as RdbError;
pub use pages::PageFile;
pub use retries::{Retries, is_transient};
pub use siblings::{MAX_SIBLINGS, limit_for_siblings, writable_siblings};
pub use stop::{StopHandle, StopSignal};
pub use totals::Totals;
pub use window::WriteWindow;
