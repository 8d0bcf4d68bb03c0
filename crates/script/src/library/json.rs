//! The library `cjson`, with its default settings.

mod decode;
mod encode;

use kvorum_redis::Reason;
use mlua::Value;

use crate::host::Module;

/// The deepest nesting, as in Redis.
const MAX_DEPTH: usize = 1000;
/// The functions that change settings, which would outlive the script.
const SETTINGS: [&str; 8] = [
    "decode_invalid_numbers",
    "decode_max_depth",
    "encode_invalid_numbers",
    "encode_keep_buffer",
    "encode_max_depth",
    "encode_number_precision",
    "encode_sparse_array",
    "new",
];

pub(super) fn install(module: &Module<'_>) -> mlua::Result<()> {
    module.table.raw_set("null", Value::NULL)?;
    module.define("encode", encode::encode)?;
    module.define("decode", decode::decode)?;
    SETTINGS.into_iter().try_for_each(|name| {
        module.define::<()>(name, |args| {
            let name = args.name;
            let message = format!("cjson.{name} is not supported; use the default settings");
            Err(args.meter().refuse(Reason::UnsupportedInScript, &message))
        })
    })
}
