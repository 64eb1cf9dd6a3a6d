//! The append-only directory of Redis 7 and later: a manifest that lists a base file and incremental logs.

use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::Path;

use super::commands::Commands;
use crate::error::Stop;

/// Maximum size of a manifest, which has one short line per file.
const MANIFEST_BYTES_MAX: usize = 64 * 1_024;

/// True if `path` is named like a file of an append-only directory.
pub(crate) fn is_part(path: &Path) -> bool {
    [".incr.aof", ".base.aof", ".base.rdb"].iter().any(|end| path.to_string_lossy().ends_with(end))
}

/// Opens the base file and the logs in replay order.
pub(crate) fn open_directory(directory: &Path) -> Result<Vec<File>, Stop> {
    let mut manifests = Vec::new();
    for entry in fs::read_dir(directory)? {
        manifests.extend(
            Some(entry?.path())
                .filter(|path| path.extension().is_some_and(|extension| extension == "manifest")),
        );
    }
    let [manifest] = manifests.as_slice() else {
        return Err(Stop::refused(
            "is a directory",
            "name a file, or a Redis append-only directory with one manifest",
        ));
    };
    let damaged = |what: String| {
        Stop::refused(what, "copy the directory again while Redis is not rewriting it")
    };
    let invalid = || damaged("has an invalid Redis manifest".to_owned());
    let mut text = BufReader::new(File::open(manifest)?).take(MANIFEST_BYTES_MAX as u64);
    let mut lines = Commands::new(&mut text, MANIFEST_BYTES_MAX);
    let mut parts = Vec::new();
    while let Some((_, words)) = lines.next()? {
        let field = |name: &str| {
            let [_, value] = words.as_chunks().0.iter().find(|[key, _]| key == name)?;
            std::str::from_utf8(value).ok()
        };
        let (name, position) =
            match (field("file").filter(|name| !name.contains('/')), field("type")) {
                (Some(name), Some("b")) => (name, 0),
                (Some(name), Some("i")) => (name, parts.len()),
                // History files are left over from before the last rewrite.
                (Some(_), Some("h")) => continue,
                _ if words.is_empty() => continue,
                _ => return Err(invalid()),
            };
        let file = File::open(directory.join(name));
        parts.insert(
            position,
            file.map_err(|error| damaged(format!("is incomplete: {name}: {error}")))?,
        );
    }
    if parts.is_empty() || text.limit() == 0 { Err(invalid()) } else { Ok(parts) }
}
