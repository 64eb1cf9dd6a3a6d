//! Keeps the packages installable on Debian 12.
//!
//! A program needs the symbol versions of the glibc that it was linked against. With glibc 2.39, Rust's standard library alone
//! needs 2.39, for `pidfd_spawnp`. Newer systems must therefore build against the sysroot of an older glibc.

use std::env::consts::ARCH;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{failed, named, stdout_of};

/// The environment variable that names a sysroot.
pub(crate) const SYSROOT: &str = "ATOLL_SYSROOT";

/// Debian 12 has glibc 2.36.
const MINOR_MAX: u32 = 36;

/// The sysroot that the environment names.
pub(crate) fn sysroot() -> Option<PathBuf> {
    std::env::var_os(SYSROOT).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// The minor version of this machine's glibc, if it has one.
pub(crate) fn of_host() -> Option<u32> {
    let version = stdout_of(Command::new("getconf").arg("GNU_LIBC_VERSION")).ok()?;
    version.trim().split('.').nth(1)?.parse().ok()
}

/// Fails if glibc 2.`minor` is too new. `subject` starts the message, such as "atoll needs".
pub(super) fn check(subject: &str, minor: Option<u32>) -> io::Result<()> {
    let Some(minor) = minor.filter(|minor| *minor > MINOR_MAX) else { return Ok(()) };
    Err(failed(format!(
        "{subject} glibc 2.{minor}, so the package would not install on Debian 12 (2.{MINOR_MAX}): build on Debian 12, or set \
         {SYSROOT} to the sysroot of an older glibc (docs/deploy/packages.md has the commands)"
    )))
}

/// Makes `cargo`, or a program that runs it, compile C and link against `sysroot`. Returns the target, which is part of the output path.
pub(crate) fn use_sysroot(cargo: &mut Command, sysroot: &Path) -> io::Result<String> {
    let sysroot = std::path::absolute(sysroot).map_err(named("resolve", sysroot))?;
    let folders = ["usr/lib64".to_owned(), format!("usr/lib/{ARCH}-linux-gnu")];
    let mut folders = folders.iter().map(|folder| sysroot.join(folder));
    let shown = sysroot.display().to_string();
    let Some(libraries) = folders.find(|folder| folder.join("libc.so").exists()) else {
        return Err(failed(format!(
            "{SYSROOT}: {shown} has no libc.so for {ARCH}: name the folder that contains usr/include and usr/lib64"
        )));
    };
    if shown.contains(char::is_whitespace) {
        return Err(failed(format!("{SYSROOT}: move {shown} to a path without spaces")));
    }
    // A native GCC searches the host's libraries and start files before those of a sysroot, unless -B names them.
    // The host's libgcc_s refers to the host's glibc. That is harmless: each system loads its own libgcc_s.
    let link = format!(
        "-Clink-arg=--sysroot={shown} -Clink-arg=-B{} -Clink-arg=-Wl,--allow-shlib-undefined",
        libraries.display()
    );
    for (name, flags) in [("RUSTFLAGS", link), ("CFLAGS", format!("--sysroot={shown}"))] {
        cargo.env(name, format!("{} {flags}", std::env::var(name).unwrap_or_default()));
    }
    // With an explicit target, RUSTFLAGS does not apply to build scripts and macros.
    let target = format!("{ARCH}-unknown-linux-gnu");
    cargo.env("CARGO_BUILD_TARGET", &target);
    Ok(target)
}
