//! Reads a configuration, topology or profile file with a size limit, for the node and the SDK.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Maximum file size. The largest topology has 1 024 nodes of at most 500 bytes each, which is half of this.
const FILE_MIB_MAX: u64 = 1;

/// Reads a UTF-8 file of at most 1 MiB.
///
/// # Errors
/// The file is unreadable, too large, or not UTF-8.
pub fn read_config_file(path: &Path) -> io::Result<String> {
    read_limited(File::open(path)?)
}

fn read_limited(source: impl Read) -> io::Result<String> {
    let mut limited = source.take((FILE_MIB_MAX << 20) + 1);
    let mut bytes = Vec::new();
    limited.read_to_end(&mut bytes)?;
    if limited.limit() == 0 {
        let message = format!("the file exceeds the limit of {FILE_MIB_MAX} MiB; check the path");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    String::from_utf8(bytes).map_err(|_| {
        io::Error::new(io::ErrorKind::InvalidData, "the file is not UTF-8; save it as UTF-8")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_file_is_refused() {
        assert!(read_limited(io::repeat(b'#').take(FILE_MIB_MAX << 20)).is_ok());
        let error = read_limited(io::repeat(b'#')).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    }
}
