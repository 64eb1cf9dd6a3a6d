//! The Debian package.
//!
//! ```text
//! ar archive ── debian-binary    "2.0\n"
//!            ├─ control.tar.gz   control, preinst, postinst, prerm, postrm: `packaging/debian`
//!            └─ data.tar.gz      the files, from `/` on
//! ```
//!
//! It is written here, because the format is small and `dpkg-deb` exists on Debian alone.
//!
//! Source: deb(5), deb-control(5).

use std::io;
use std::path::Path;

use super::archive::tar_gz;
use super::contents::{self, Entry, FILE, PROGRAM};
use super::failed;
use super::program::Program;
use super::release::Release;

/// Scripts that dpkg runs.
const SCRIPTS: [&str; 4] = ["preinst", "postinst", "prerm", "postrm"];

/// The package: its name and its bytes.
pub(super) fn package(
    root: &Path,
    programs: &[Program],
    notices: &[Entry],
    release: &Release,
) -> io::Result<(String, Vec<u8>)> {
    let processor = programs.first().map(|program| program.processor.debian());
    let architecture = processor.ok_or_else(|| failed("there is no program".to_owned()))?;
    let mut files = contents::installed(root, programs)?;
    files.extend(notices.iter().map(|notice| notice.below("usr/share/doc/atoll")));
    let bytes: usize = files.iter().map(|file| file.bytes.len()).sum();
    let template = String::from_utf8_lossy(&contents::read(root, "packaging/debian/control")?)
        .replace("{version}", &release.version)
        .replace("{architecture}", architecture)
        .replace("{kibibytes}", &bytes.div_ceil(1_024).to_string())
        .replace("{depends}", &depends(programs));
    let mut control =
        vec![Entry { path: "control".to_owned(), mode: FILE, bytes: template.into_bytes() }];
    for script in SCRIPTS {
        let bytes = contents::read(root, &format!("packaging/debian/{script}"))?;
        control.push(Entry { path: script.to_owned(), mode: PROGRAM, bytes });
    }
    let members = [
        ("debian-binary", b"2.0\n".to_vec()),
        ("control.tar.gz", tar_gz("./", &control, release.time)?),
        ("data.tar.gz", tar_gz("./", &files, release.time)?),
    ];
    let name = format!("atoll_{}_{architecture}.deb", release.version);
    Ok((name, ar(&members, release.time)))
}

/// `passwd` makes the user. A program without a C library has its own.
fn depends(programs: &[Program]) -> String {
    let newest = programs.iter().filter_map(|program| program.glibc).max();
    let libraries = newest.map(|minor| format!("libc6 (>= 2.{minor}), libgcc-s1, "));
    format!("{}passwd", libraries.unwrap_or_default())
}

/// An ar archive: a header of 60 characters before each member, each member at an even offset.
fn ar(members: &[(&str, Vec<u8>)], time: u64) -> Vec<u8> {
    let mut archive = b"!<arch>\n".to_vec();
    for (name, bytes) in members {
        let size = bytes.len();
        archive.extend(format!("{name:<16}{time:<12}0     0     100644  {size:<10}`\n").bytes());
        archive.extend(bytes);
        if size % 2 == 1 {
            archive.push(b'\n');
        }
    }
    archive
}
