//! What is packed, besides the programs: files of the repository, and where they go.

use std::fs;
use std::io;
use std::path::Path;

use super::named;
use super::program::Program;

/// A file in an archive.
#[derive(Debug)]
pub(super) struct Entry {
    /// Its path in the archive, without a leading `/`.
    pub(super) path: String,
    /// Its permission bits.
    pub(super) mode: u32,
    /// Its content.
    pub(super) bytes: Vec<u8>,
}

impl Entry {
    /// A copy of this file in `folder`.
    pub(super) fn below(&self, folder: &str) -> Self {
        Self { path: format!("{folder}/{}", self.path), mode: self.mode, bytes: self.bytes.clone() }
    }
}

/// Mode of programs and of the package's scripts.
pub(super) const PROGRAM: u32 = 0o755;

/// Mode of all other files.
pub(super) const FILE: u32 = 0o644;

/// The package's files: where they are in the repository, and where they are installed.
const INSTALLED: [(&str, &str); 6] = [
    ("packaging/atoll.service", "usr/lib/systemd/system/atoll.service"),
    ("packaging/atoll-backup.service", "usr/lib/systemd/system/atoll-backup.service"),
    ("packaging/60-atoll.conf", "usr/lib/sysctl.d/60-atoll.conf"),
    ("packaging/debian/copyright", "usr/share/doc/atoll/copyright"),
    ("LICENSE-MIT", "usr/share/doc/atoll/LICENSE-MIT"),
    ("CHANGELOG.md", "usr/share/doc/atoll/CHANGELOG.md"),
];

/// The image's scripts. The package installs them, so that building the image needs no other file.
const CONTAINER_SCRIPTS: [&str; 2] = ["entrypoint", "configure-trial"];

/// Left out of the plain archive: these tests need the repository.
const TESTS: &str = "packaging/tests";

/// What the plain archive has: files, and folders with their pages.
const UNPACKED: [&str; 8] = [
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "docs",
    "loadgen/README.md",
    "packaging",
];

/// Reads a file of the repository.
pub(super) fn read(root: &Path, path: &str) -> io::Result<Vec<u8>> {
    let path = root.join(path);
    fs::read(&path).map_err(named("read", &path))
}

/// The files that the package installs.
pub(super) fn installed(root: &Path, programs: &[Program]) -> io::Result<Vec<Entry>> {
    let mut entries = binaries("usr/bin", programs);
    for (source, path) in INSTALLED {
        entries.push(Entry { path: path.to_owned(), mode: FILE, bytes: read(root, source)? });
    }
    for name in CONTAINER_SCRIPTS {
        let bytes = read(root, &format!("packaging/container/{name}"))?;
        entries.push(Entry { path: format!("usr/lib/atoll/{name}"), mode: PROGRAM, bytes });
    }
    Ok(entries)
}

/// The files of the plain archive, all in `folder`.
pub(super) fn unpacked(root: &Path, programs: &[Program], folder: &str) -> io::Result<Vec<Entry>> {
    let mut entries = binaries(folder, programs);
    for source in UNPACKED {
        collect(root, source, folder, &mut entries)?;
    }
    Ok(entries)
}

fn binaries(folder: &str, programs: &[Program]) -> Vec<Entry> {
    let entry = |program: &Program| Entry {
        path: format!("{folder}/{}", program.name),
        mode: PROGRAM,
        bytes: program.bytes.clone(),
    };
    programs.iter().map(entry).collect()
}

/// Adds the file `source`, or every file below it, ordered by path.
fn collect(root: &Path, source: &str, folder: &str, entries: &mut Vec<Entry>) -> io::Result<()> {
    if source == TESTS {
        return Ok(());
    }
    let path = root.join(source);
    if !path.is_dir() {
        let path = format!("{folder}/{source}");
        entries.push(Entry { path, mode: FILE, bytes: read(root, source)? });
        return Ok(());
    }
    let listed = fs::read_dir(&path).map_err(named("read", &path))?;
    let names = listed.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<String>>>()?;
    names.sort();
    names.iter().try_for_each(|name| collect(root, &format!("{source}/{name}"), folder, entries))
}
