//! What is packed, besides the programs: files of the repository, and where they go.

use std::fs;
use std::io;
use std::path::Path;

use super::program::Program;
use super::{named, sources};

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
const CONTAINER_SCRIPTS: &str = "packaging/container";

/// What the plain archive has: files, and folders with their pages.
const UNPACKED: [&str; 11] = [
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "docs",
    "loadgen/README.md",
    "monitoring",
    "packaging",
    "terraform",
    "topology",
];

/// A page that has another path in the plain archive, where `loadgen` is the program. Links to it are rewritten.
const MOVED: (&str, &str) = ("loadgen/README.md", "loadgen-docs/README.md");

/// Reads a file of the repository.
pub(super) fn read(root: &Path, path: &str) -> io::Result<Vec<u8>> {
    let path = root.join(path);
    fs::read(&path).map_err(named("read", &path))
}

/// The Containerfile, with `version` for the image's label.
pub(super) fn containerfile(root: &Path, version: &str) -> io::Result<Vec<u8>> {
    let template = read(root, "packaging/Containerfile")?;
    let line = format!("\nARG VERSION={version}\n");
    Ok(String::from_utf8_lossy(&template).replace("\nARG VERSION\n", &line).into_bytes())
}

/// The files that the package installs.
pub(super) fn installed(root: &Path, programs: &[Program]) -> io::Result<Vec<Entry>> {
    let mut entries = binaries("usr/bin", programs);
    for (source, path) in INSTALLED {
        entries.push(Entry { path: path.to_owned(), mode: FILE, bytes: read(root, source)? });
    }
    for source in sources::list(root, CONTAINER_SCRIPTS)? {
        let path = source.replacen(CONTAINER_SCRIPTS, "usr/lib/atoll", 1);
        entries.push(Entry { path, mode: PROGRAM, bytes: read(root, &source)? });
    }
    Ok(entries)
}

/// The files of the plain archive, all in `folder`.
pub(super) fn unpacked(root: &Path, programs: &[Program], folder: &str) -> io::Result<Vec<Entry>> {
    let mut entries = binaries(folder, programs);
    for source in UNPACKED {
        for path in sources::list(root, source)? {
            let mut bytes = read(root, &path)?;
            let path = path.replace(MOVED.0, MOVED.1);
            if path.ends_with(".md") {
                bytes = String::from_utf8_lossy(&bytes).replace(MOVED.0, MOVED.1).into_bytes();
            }
            let mode = if bytes.starts_with(b"#!") { PROGRAM } else { FILE };
            entries.push(Entry { path: format!("{folder}/{path}"), mode, bytes });
        }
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
