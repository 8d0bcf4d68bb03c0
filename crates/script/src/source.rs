//! What is known about a script before it is compiled: its name, its flags and its cost.

use kvorum_redis::{Error, Reason};
use memchr::memmem;

/// The maximum size of a script's source.
pub const MAX_SOURCE_BYTES: usize = 256 << 10;

/// The name of a script: the SHA-1 digest of its source, as 40 lowercase digits.
#[must_use]
pub fn sha1_hex(source: &[u8]) -> String {
    sha1_smol::Sha1::from(source).digest().to_string()
}

/// Whether the script declares the flag `no-writes`.
#[must_use]
pub fn is_read_only(source: &[u8]) -> bool {
    Source::parse(source).is_ok_and(|source| source.access == Access::ReadOnly)
}

/// What a script's `#!` line says about writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Undeclared,
    ReadOnly,
    ReadWrite,
}

/// A source of acceptable size, split after its `#!` line.
pub(crate) struct Source<'a> {
    pub(crate) access: Access,
    /// The Lua code. It keeps the break of the first line, so that line numbers are unchanged.
    pub(crate) body: &'a [u8],
}

impl<'a> Source<'a> {
    pub(crate) fn parse(source: &'a [u8]) -> Result<Self, Error> {
        if source.len() > MAX_SOURCE_BYTES {
            return Err(Error::new(format!(
                "ERR the script has {} bytes, but the limit is {MAX_SOURCE_BYTES}; pass data as \
                 arguments instead",
                source.len()
            ))
            .with_reason(Reason::ScriptLimit));
        }
        if !source.starts_with(b"#!") {
            return Ok(Self { access: Access::Undeclared, body: source });
        }
        let end = memchr::memchr(b'\n', source);
        let (line, body) = source.split_at(end.ok_or(Error::fixed("ERR Invalid script shebang"))?);
        Ok(Self { access: parse_shebang(&String::from_utf8_lossy(line))?, body })
    }

    /// The steps to compile it, which are paid in advance because the compiler cannot be stopped.
    /// Its time is quadratic in the length of a chain of jumps, such as `a or b or c`.
    pub(crate) fn compile_steps(&self) -> u64 {
        let words = ["and", "or", "elseif", "break"];
        let jumps: u64 =
            words.iter().map(|word| memmem::find_iter(self.body, word).count() as u64).sum();
        2 * self.body.len() as u64 + jumps * jumps / 4
    }
}

fn parse_shebang(line: &str) -> Result<Access, Error> {
    let refuse = |what: &str, word: &str| Err(Error::new(format!("ERR {what}: {word:.128}")));
    let mut words = line.split_ascii_whitespace();
    match words.next().unwrap_or_default() {
        "#!lua" => {}
        engine => return refuse("Unexpected engine in script shebang", engine),
    }
    let mut access = Access::ReadWrite;
    for word in words {
        let Some(flags) = word.strip_prefix("flags=") else {
            return refuse("Unknown lua shebang option", word);
        };
        for flag in flags.split(',').filter(|_| !flags.is_empty()) {
            match flag {
                "no-writes" => access = Access::ReadOnly,
                "allow-oom" | "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                _ => return refuse("Unexpected flag in script shebang", flag),
            }
        }
    }
    Ok(access)
}
