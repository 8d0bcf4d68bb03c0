//! The functions of `math` that have state, or any number of arguments.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

use crate::arguments::Arguments;
use crate::fault::Fault;
use crate::host::Module;

pub(super) fn install(module: &Module<'_>) -> mlua::Result<()> {
    module.define("max", |args| extreme(args, f64::gt))?;
    module.define("min", |args| extreme(args, f64::lt))?;
    module.define("random", random)?;
    module.define("randomseed", |args| {
        let seed = args.integer(0)?.cast_unsigned();
        args.host.session.borrow_mut().random = SplitMix64::seed_from_u64(seed);
        Ok(())
    })
}

fn extreme(args: &Arguments<'_>, is_better: fn(&f64, &f64) -> bool) -> Result<f64, Fault> {
    (1..args.len()).try_fold(args.number(0)?, |best, index| {
        let number = args.number(index)?;
        Ok(if is_better(&number, &best) { number } else { best })
    })
}

fn random(args: &Arguments<'_>) -> Result<f64, Fault> {
    let fraction = next_fraction(&mut args.host.session.borrow_mut().random);
    let (low, high) = match args.len() {
        0 => return Ok(fraction),
        1 => (1.0, args.integer(0)? as f64),
        2 => (args.integer(0)? as f64, args.integer(1)? as f64),
        _ => return Err(Fault::message("wrong number of arguments")),
    };
    if low > high {
        return Err(args.bad(args.len() - 1, "interval is empty"));
    }
    Ok((fraction * (high - low + 1.0)).floor() + low)
}

/// A number from 0 up to but excluding 1.
fn next_fraction(random: &mut SplitMix64) -> f64 {
    (random.next_u64() >> 11) as f64 / (1_u64 << 53) as f64
}
