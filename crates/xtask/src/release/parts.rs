//! The parts of a release, each packed by the usual tool of its ecosystem.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::execute;
use crate::dist::{self, failed, glibc, named, sources, stdout_of};
use crate::process::cargo;
use crate::target_dir;

/// The wheel runs with glibc 2.28, which RHEL 8 has.
const WHEEL_GLIBC_MINOR: u32 = 28;

/// Files that are built and checked together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Server,
    Chart,
    Npm,
    Python,
    Crates,
}

impl Part {
    /// The server is first, because the checks of the clients run it.
    pub(super) const ALL: [Self; 5] =
        [Self::Server, Self::Chart, Self::Npm, Self::Python, Self::Crates];

    /// The name of its argument and its folder.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Chart => "chart",
            Self::Npm => "npm",
            Self::Python => "python",
            Self::Crates => "crates",
        }
    }

    /// Fails if this machine cannot build the part.
    pub(super) fn check_tools(self) -> io::Result<()> {
        let fails = |line| stdout_of(Command::new("sh").args(["-c", line])).is_err();
        let missing = match self {
            Self::Chart if fails("helm version") => "Helm".to_owned(),
            Self::Npm if fails("npm --version") => "npm".to_owned(),
            Self::Python if fails("python3 -c 'import ensurepip'") => "Python with venv".to_owned(),
            Self::Python
                if glibc::sysroot().is_none() && glibc::of_host() > Some(WHEEL_GLIBC_MINOR) =>
            {
                format!("a sysroot of glibc 2.{WHEEL_GLIBC_MINOR} in {}", glibc::SYSROOT)
            }
            _ => return Ok(()),
        };
        Err(failed(format!(
            "the part {} needs {missing}: install it (docs/internals/releasing.md), or name only other parts",
            self.name()
        )))
    }

    /// Builds the part, and returns the paths of its files.
    pub(super) fn build(self, root: &Path, options: &dist::Options) -> io::Result<Vec<PathBuf>> {
        // Each function works in an empty folder, and returns the folder with its results.
        let pack = match self {
            Self::Server => return dist::make(root, options),
            Self::Chart => chart,
            Self::Npm => npm,
            Self::Python => python,
            Self::Crates => crates,
        };
        let work = target_dir(root).join("staging").join(self.name());
        if work.exists() {
            fs::remove_dir_all(&work).map_err(named("remove", &work))?;
        }
        fs::create_dir_all(&work).map_err(named("create", &work))?;
        let mut files = Vec::new();
        for path in files_in(&pack(root, &work)?)? {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            files.push((name, fs::read(&path).map_err(named("read", &path))?));
        }
        dist::store(&options.out(root).join(self.name()), files)
    }
}

fn chart(root: &Path, work: &Path) -> io::Result<PathBuf> {
    let chart = copy_sources(root, "packaging/helm/atoll", work)?;
    for name in ["LICENSE-APACHE", "LICENSE-MIT"] {
        fs::copy(root.join(name), chart.join(name)).map_err(named("copy", Path::new(name)))?;
    }
    stdout_of(Command::new("helm").arg("package").arg(chart).current_dir(work))?;
    Ok(work.to_owned())
}

fn npm(root: &Path, work: &Path) -> io::Result<PathBuf> {
    let package = copy_sources(root, "bindings/typescript", work)?;
    stdout_of(Command::new("npm").args(["ci", "--ignore-scripts"]).current_dir(&package))?;
    let mut pack = Command::new("npm");
    execute(pack.args(["pack", "--quiet", "--pack-destination"]).arg(work).current_dir(&package))?;
    Ok(work.to_owned())
}

/// The wheel is built from the sdist, which proves that the sdist is complete.
fn python(root: &Path, work: &Path) -> io::Result<PathBuf> {
    execute(Command::new("python3").args(["-m", "venv", "venv"]).current_dir(work))?;
    let module = |line: &str| {
        let mut python = Command::new(work.join("venv/bin/python"));
        python.arg("-m").args(line.split(' ')).current_dir(work);
        python.env("CARGO_TARGET_DIR", target_dir(root)).env("PIP_DISABLE_PIP_VERSION_CHECK", "1");
        python
    };
    execute(&mut module("pip install --quiet build"))?;
    execute(module("build --sdist --outdir=.").arg(root.join("bindings/python")))?;
    let mut wheel = module("pip wheel --no-deps --no-cache-dir");
    // maturin fails if the library needs a newer glibc than this tag permits.
    let arguments = format!("--locked --compatibility manylinux_2_{WHEEL_GLIBC_MINOR}");
    wheel.args(files_in(work)?).env("MATURIN_PEP517_ARGS", arguments);
    if let Some(sysroot) = glibc::sysroot() {
        glibc::use_sysroot(&mut wheel, &sysroot)?;
    }
    execute(&mut wheel)?;
    Ok(work.to_owned())
}

/// Cargo's own verification would compile dependencies again for each crate's features. The check compiles them once.
fn crates(root: &Path, work: &Path) -> io::Result<PathBuf> {
    let metadata = stdout_of(cargo(root).args(["metadata", "--no-deps", "--format-version=1"]))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let members = metadata.get("packages").and_then(Value::as_array).into_iter().flatten();
    let published = members.filter(|member| member.get("publish").is_some_and(Value::is_null));
    let names = published.filter_map(|member| member.get("name")?.as_str());
    let mut package = cargo(root);
    package.args(["package", "--locked", "--no-verify", "--allow-dirty", "--target-dir"]).arg(work);
    stdout_of(package.args(names.flat_map(|name| ["--package", name])))?;
    Ok(work.join("package"))
}

/// Copies `folder` into `work` without private or generated files, and returns the copy.
fn copy_sources(root: &Path, folder: &str, work: &Path) -> io::Result<PathBuf> {
    for path in sources::list(root, folder)? {
        let copy = work.join(&path);
        fs::create_dir_all(copy.parent().unwrap_or(work)).map_err(named("create", &copy))?;
        fs::copy(root.join(path), &copy).map_err(named("write", &copy))?;
    }
    Ok(work.join(folder))
}

/// The files directly in `folder`, sorted, without hidden ones.
fn files_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder).map_err(named("read", folder))? {
        let entry = entry?;
        if entry.file_type()?.is_file() && !entry.file_name().to_string_lossy().starts_with('.') {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}
