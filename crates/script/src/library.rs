//! The library functions that are written in Rust.

mod bit;
mod json;
mod math;
mod msgpack;
mod records;
mod redis;
mod strings;

use crate::host::Module;

type Install = fn(&Module<'_>) -> mlua::Result<()>;

const LIBRARIES: &[(&str, Install)] = &[
    ("bit", bit::install),
    ("cjson", json::install),
    ("cmsgpack", msgpack::install),
    ("math", math::install),
    ("redis", redis::install),
    ("string", strings::install),
    ("struct", records::install),
];

/// Adds the table `libraries`, which `sandbox.lua` completes, and the functions that it needs.
pub(crate) fn install(native: &Module<'_>) -> mlua::Result<()> {
    let libraries = native.lua.create_table()?;
    for (name, install) in LIBRARIES {
        let library = Module { table: native.lua.create_table()?, ..*native };
        install(&library)?;
        libraries.raw_set(*name, library.table)?;
    }
    strings::install_internals(native)?;
    native.table.raw_set("libraries", libraries)
}
