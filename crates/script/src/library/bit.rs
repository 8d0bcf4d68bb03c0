//! The library `bit`: operations on signed 32-bit integers, with the interface of LuaBitOp.

use crate::arguments::Arguments;
use crate::fault::Fault;
use crate::host::Module;

pub(super) fn install(module: &Module<'_>) -> mlua::Result<()> {
    module.define("tobit", |args| bits(args, 0))?;
    module.define("bnot", |args| Ok(!bits(args, 0)?))?;
    module.define("bswap", |args| Ok(bits(args, 0)?.swap_bytes()))?;
    module.define("band", |args| fold(args, |left, right| left & right))?;
    module.define("bor", |args| fold(args, |left, right| left | right))?;
    module.define("bxor", |args| fold(args, |left, right| left ^ right))?;
    module.define("lshift", |args| shift(args, i32::wrapping_shl))?;
    module.define("arshift", |args| shift(args, i32::wrapping_shr))?;
    module.define("rshift", |args| {
        shift(args, |bits, count| bits.cast_unsigned().wrapping_shr(count).cast_signed())
    })?;
    module.define("rol", |args| shift(args, i32::rotate_left))?;
    module.define("ror", |args| shift(args, i32::rotate_right))?;
    module.define("tohex", to_hex)
}

/// An argument, rounded and reduced modulo 2^32.
fn bits(args: &Arguments<'_>, index: usize) -> Result<i32, Fault> {
    Ok(args.number(index)?.round_ties_even().rem_euclid(4_294_967_296.0) as i64 as i32)
}

fn fold(args: &Arguments<'_>, combine: fn(i32, i32) -> i32) -> Result<i32, Fault> {
    (1..args.len())
        .try_fold(bits(args, 0)?, |result, index| Ok(combine(result, bits(args, index)?)))
}

fn shift(args: &Arguments<'_>, apply: fn(i32, u32) -> i32) -> Result<i32, Fault> {
    Ok(apply(bits(args, 0)?, bits(args, 1)?.cast_unsigned() % 32))
}

/// The second argument is the number of digits; a negative one selects upper case.
fn to_hex(args: &Arguments<'_>) -> Result<String, Fault> {
    let number = bits(args, 0)?;
    let width = if args.len() > 1 { bits(args, 1)? } else { 8 };
    let digits = if width < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
    Ok(digits[8 - width.unsigned_abs().min(8) as usize..].to_owned())
}
