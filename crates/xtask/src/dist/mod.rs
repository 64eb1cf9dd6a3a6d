//! `cargo xtask dist`: the server's packages, in `target/dist`. `cargo xtask release` adds the clients and the chart.
//!
//! ```text
//! atoll_VERSION_ARCH.deb       for Debian and Ubuntu: programs, unit, user, directories (`debian.rs`)
//! atoll-VERSION-ARCH.tar.gz    for other Linux systems: programs, manual and deployment files (`archive.rs`)
//! Containerfile                builds an image from the package that lies beside it
//! compose.yaml                 runs three nodes of that image
//! SHA256SUMS                   checksums of all that
//! ```
//!
//! 1. Build the programs, or take those that `--binary` names. `--pgo` builds them twice (`pgo.rs`).
//! 2. Read from them for which processor they are and which C library they need (`program.rs`).
//! 3. Check that Debian 12 can run them (`glibc.rs`), and collect the licence notices (`notices.rs`).
//! 4. Write the files. What is packed is in `packaging/` and in `contents.rs`.
//!
//! Invariants
//! - Without `--pgo`, nothing but Rust and a C compiler is needed, and a sysroot where glibc is newer than Debian 12's.
//! - What an earlier run has made goes, so that the folder has one release.
//! - Equal programs of one commit make equal files: times are the commit's, orders are fixed.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use sha2::{Digest, Sha256};

use crate::{process, say, target_dir};

mod archive;
mod contents;
mod debian;
pub(crate) mod glibc;
pub(crate) mod notices;
mod pgo;
mod program;
pub(crate) mod release;
pub(crate) mod sources;

#[cfg(test)]
mod tests;

use program::Program;
use release::{Release, workspace_version};

/// Where the files go, below the root of the workspace.
const OUT: &str = "target/dist";

/// The file with the checksums of all others.
const SUMS: &str = "SHA256SUMS";

/// Names of the programs, the node's first. The others are packed if they are there.
const PROGRAMS: [&str; 2] = ["atoll", "loadgen"];

/// Selects the Cargo packages of [`PROGRAMS`].
const PACKAGES: [&str; 4] = ["-p", "atolldb", "-p", "atoll-loadgen"];

/// What the command line says.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Options {
    /// A built `atoll`; programs beside it are packed, too. `None` builds them.
    binary: Option<PathBuf>,
    /// Where the files go instead of [`OUT`].
    out: Option<PathBuf>,
    /// Whether to build with profile-guided optimization.
    pgo: bool,
}

impl Options {
    /// The output folder.
    pub(crate) fn out(&self, root: &Path) -> PathBuf {
        self.out.clone().unwrap_or_else(|| root.join(OUT))
    }
}

/// The command; `None` if `arguments` are not understood.
pub(crate) fn run(root: &Path, arguments: &[&str]) -> Option<ExitCode> {
    let options = parse(arguments)?;
    Some(match make(root, &options) {
        Ok(files) => {
            files.iter().for_each(|file| say(&file.display().to_string()));
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("dist: {error}");
            ExitCode::FAILURE
        }
    })
}

pub(crate) fn parse(arguments: &[&str]) -> Option<Options> {
    let mut options = Options::default();
    let mut arguments = arguments.iter();
    while let Some(&argument) = arguments.next() {
        match argument {
            "--binary" => options.binary = Some(arguments.next()?.into()),
            "--out" => options.out = Some(arguments.next()?.into()),
            "--pgo" => options.pgo = true,
            _ => return None,
        }
    }
    (!options.pgo || options.binary.is_none()).then_some(options)
}

/// Makes all files and returns their paths.
pub(crate) fn make(root: &Path, options: &Options) -> io::Result<Vec<PathBuf>> {
    let atoll = match &options.binary {
        Some(path) => path.clone(),
        None if options.pgo => pgo::build(root, |wrapper| build(root, Some(wrapper)))?,
        None => build(root, None)?,
    };
    let programs = read_programs(&atoll)?;
    for program in &programs {
        match glibc::check(&format!("{} needs", program.name), program.glibc) {
            Err(error) if options.binary.is_some() => eprintln!("dist: warning: {error}"),
            checked => checked?,
        }
    }
    let processor = programs.first().map_or("none", |program| program.processor.linux());
    let notices = notices::collect(root, &format!("{processor}-unknown-linux-gnu"))?;
    let release = Release::of(root)?;
    let files = vec![
        debian::package(root, &programs, &notices, &release)?,
        archive::plain(root, &programs, &notices, &release)?,
        ("Containerfile".to_owned(), contents::containerfile(root, &workspace_version(root)?)?),
        ("compose.yaml".to_owned(), contents::read(root, "packaging/compose.yaml")?),
    ];
    store(&options.out(root), files)
}

/// Replaces the files of an earlier run in `out` with `files` and their checksums, and returns the paths.
pub(crate) fn store(out: &Path, mut files: Vec<(String, Vec<u8>)>) -> io::Result<Vec<PathBuf>> {
    let sums = files.iter().map(|(name, bytes)| format!("{}  {name}\n", sha256(bytes)));
    files.push((SUMS.to_owned(), sums.collect::<String>().into_bytes()));
    fs::create_dir_all(out).map_err(named("create", out))?;
    remove_earlier(out)?;
    let write = |(name, bytes): (String, Vec<u8>)| {
        let path = out.join(name);
        fs::write(&path, bytes).map_err(named("write", &path))?;
        Ok(path)
    };
    files.into_iter().map(write).collect()
}

/// Removes the files that the checksums in `out` name.
fn remove_earlier(out: &Path) -> io::Result<()> {
    let sums = fs::read_to_string(out.join(SUMS)).unwrap_or_default();
    for name in sums.lines().filter_map(|line| Some(line.split_once("  ")?.1)) {
        let path = out.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(named("remove", &path)(error));
            }
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}

/// Builds the programs for release and returns the path of the node's. A `wrapper` of rustc compiles the workspace's crates anew.
fn build(root: &Path, wrapper: Option<&Path>) -> io::Result<PathBuf> {
    let mut cargo = process::cargo(root);
    cargo.args(["build", "--profile", "shipped", "--locked", "--bins"]).args(PACKAGES);
    let mut target: Option<String> = None;
    match glibc::sysroot() {
        Some(sysroot) => target = Some(glibc::use_sysroot(&mut cargo, &sysroot)?),
        None => glibc::check("this machine has", glibc::of_host())?,
    }
    if let Some(wrapper) = wrapper {
        // Cargo does not notice that a wrapper has changed.
        let mut clean = process::cargo(root);
        clean.args(["clean", "--workspace", "--profile", "shipped"]);
        stdout_of(clean.args(target.iter().flat_map(|target| ["--target", target])))?;
        cargo.env("RUSTC_WORKSPACE_WRAPPER", wrapper);
    }
    let status = cargo.status().map_err(|error| failed(format!("cannot start cargo: {error}")))?;
    if !status.success() {
        return Err(failed("the programs cannot be built: see above".to_owned()));
    }
    Ok(target_dir(root).join(target.unwrap_or_default()).join("shipped/atoll"))
}

/// Reads `atoll` and the programs that lie beside it.
fn read_programs(atoll: &Path) -> io::Result<Vec<Program>> {
    let mut programs = Vec::new();
    for name in PROGRAMS {
        let path =
            if programs.is_empty() { atoll.to_path_buf() } else { atoll.with_file_name(name) };
        match fs::read(&path) {
            Ok(bytes) => programs.push(Program::new(name, &path, bytes)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound && !programs.is_empty() => {}
            Err(error) => return Err(named("read", &path)(error)),
        }
    }
    Ok(programs)
}

/// Runs `command`, and returns its output. The error of a failure contains its stderr.
pub(crate) fn stdout_of(command: &mut Command) -> io::Result<String> {
    let output = command.output().map_err(named("start", Path::new(command.get_program())))?;
    if !output.status.success() {
        let reason = String::from_utf8_lossy(&output.stderr);
        return Err(failed(format!("{command:?} failed: {}", reason.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Adds to an error what was done with which file.
pub(crate) fn named(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    let shown = path.display().to_string();
    move |error| io::Error::new(error.kind(), format!("cannot {verb} {shown}: {error}"))
}

pub(crate) fn failed(text: String) -> io::Error {
    io::Error::other(text)
}
