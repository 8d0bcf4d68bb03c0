//! Reads a whole file, unless it is larger than any that the node writes.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

pub(crate) fn read(path: &Path, limit_bytes: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut bytes = Vec::new();
    // A device reports no length, so the read is bounded too.
    if file.metadata()?.len() > limit_bytes
        || file.take(limit_bytes + 1).read_to_end(&mut bytes)? as u64 > limit_bytes
    {
        let message =
            format!("it is larger than {limit_bytes} bytes, which is more than a node ever writes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_over_the_limit_is_rejected_even_if_endless() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "four").unwrap();
        assert_eq!(read(file.path(), 4).unwrap(), b"four");
        for path in [file.path(), Path::new("/dev/zero")] {
            assert_eq!(read(path, 3).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
        }
    }
}
