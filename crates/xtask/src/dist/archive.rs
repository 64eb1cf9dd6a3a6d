//! Compressed tar archives that depend on their content alone.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{Builder, EntryType, Header};

use super::contents::{self, Entry, PROGRAM};
use super::program::Program;
use super::release::Release;

/// The plain archive: its name and its bytes. Everything is in one folder of the same name.
pub(super) fn plain(
    root: &Path,
    programs: &[Program],
    notices: &[Entry],
    release: &Release,
) -> io::Result<(String, Vec<u8>)> {
    let processor = programs.first().map_or("none", |program| program.processor.linux());
    let folder = format!("atoll-{}-{processor}", release.version);
    let mut entries = contents::unpacked(root, programs, &folder)?;
    entries.extend(notices.iter().map(|notice| notice.below(&folder)));
    Ok((format!("{folder}.tar.gz"), tar_gz("", &entries, release.time)?))
}

/// Packs `entries`, each with `prefix` before its path, and the folders that they are in. All belong to root.
pub(super) fn tar_gz(prefix: &str, entries: &[Entry], time: u64) -> io::Result<Vec<u8>> {
    let mut builder = Builder::new(GzEncoder::new(Vec::new(), Compression::best()));
    let mut folders = BTreeSet::new();
    for Entry { path, mode, bytes } in entries {
        for (at, _) in path.match_indices('/') {
            let folder = path.get(..=at).unwrap_or_default();
            if folders.insert(folder) {
                let mut header = header(EntryType::Directory, PROGRAM, time);
                builder.append_data(&mut header, format!("{prefix}{folder}"), io::empty())?;
            }
        }
        let mut header = header(EntryType::Regular, *mode, time);
        header.set_size(bytes.len() as u64);
        builder.append_data(&mut header, format!("{prefix}{path}"), bytes.as_slice())?;
    }
    builder.into_inner()?.finish()
}

fn header(kind: EntryType, mode: u32, time: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_mtime(time);
    header.set_size(0);
    header.set_uid(0);
    header.set_gid(0);
    header
}
