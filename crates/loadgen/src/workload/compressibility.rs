//! How much of a value a compressor can remove.

use std::str::FromStr;

use crate::Error;

/// The share of zero bytes in a value, in whole percent. Parse it from `50%`. The default is 0%,
/// which leaves values incompressible.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Compressibility {
    pub(crate) percent: u8,
}

impl Compressibility {
    /// Zeroes the end of every 100 bytes. Both kinds of bytes come in runs, so even a compressor
    /// without entropy coding, such as LZ4, removes most of the zeros.
    pub(super) fn apply(self, bytes: &mut [u8]) {
        for block in bytes.as_chunks_mut::<100>().0 {
            block[usize::from(100 - self.percent)..].fill(0);
        }
    }
}

impl FromStr for Compressibility {
    type Err = Error;

    fn from_str(text: &str) -> Result<Compressibility, Error> {
        match text.trim().strip_suffix('%').map(str::parse) {
            Some(Ok(percent @ 0..=100)) => Ok(Compressibility { percent }),
            _ => Err(Error::Invalid("expected a share from 0% to 100%, such as 50%".into())),
        }
    }
}
