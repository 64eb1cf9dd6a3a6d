//! The licence notices of the third-party crates that are linked into the programs and the Python wheel.
//!
//! `cargo tree` lists the crates, and `cargo metadata` locates their sources. Licence files are collected at any depth, because
//! some crates bundle C libraries. Identical texts are printed once.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use serde_json::Value;

use super::contents::{self, Entry, FILE};
use super::{PACKAGES, failed, named, stdout_of};
use crate::process::cargo;

const INTRODUCTION: &str = "\
This build of Atoll contains the Rust standard library (MIT OR Apache-2.0) and the crates below, unmodified.
The source code of each crate is published on crates.io under its name and version.
Where a crate offers a choice of licences, all of their texts are reproduced.

";

/// How the names of licence files begin, in lower case.
const PREFIXES: [&str; 6] = ["licence", "license", "unlicense", "copying", "copyright", "notice"];

/// An sdist's notices must cover every platform. This one links all crates that other Linux and macOS targets link.
const SDIST_TARGET: &str = "x86_64-unknown-linux-gnu";

/// A third-party crate.
#[derive(Debug)]
pub(super) struct Crate {
    /// `NAME vVERSION`.
    pub(super) id: String,
    /// Its SPDX licence expression.
    pub(super) licence: String,
    /// The folder with its sources.
    pub(super) folder: PathBuf,
}

/// The notice files for programs built for `target`, with paths relative to the documentation folder.
pub(super) fn collect(root: &Path, target: &str) -> io::Result<Vec<Entry>> {
    let mut crates = third_party_crates(root, target)?;
    let lua_header = folder_of(&crates, "lua-src ")?.join("lua-5.1.5/lua.h");
    let mlua = folder_of(&crates, "mlua ")?;
    let mimalloc = folder_of(&crates, "libmimalloc-sys ")?.join("mimalloc");
    // These are published from the repositories of mlua and mimalloc, without the licence files of those.
    for each in &mut crates {
        match each.id.split(' ').next() {
            Some("mlua-sys") => each.folder.clone_from(&mlua),
            Some("mimalloc" | "libmimalloc-sys") => each.folder.clone_from(&mimalloc),
            _ => {}
        }
    }
    retain_linked(&mut crates, root, target, &PACKAGES)?;
    let mut text = render(root, &crates)? + &lua_notice(&lua_header)?;
    text += "\n\nThe web console contains the npm packages below.\n\n";
    text += &String::from_utf8_lossy(&contents::read(root, "crates/console/dist/NOTICES.txt")?);
    with_standard_library(text)
}

/// `cargo xtask wheel-notices`: writes the files that the Python package's `license-files` selects.
pub(crate) fn run_for_wheel(root: &Path) -> ExitCode {
    if let Err(error) = write_for_wheel(root) {
        eprintln!("wheel-notices: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn write_for_wheel(root: &Path) -> io::Result<()> {
    let package = root.join("bindings/python");
    let host = stdout_of(Command::new("rustc").args(["--print", "host-tuple"]))?;
    let mut crates = Vec::new();
    for target in BTreeSet::from([host.trim(), SDIST_TARGET]) {
        let mut linked = third_party_crates(&package, target)?;
        retain_linked(&mut linked, &package, target, &[])?;
        crates.extend(linked);
    }
    crates.sort_by(|a, b| a.id.cmp(&b.id));
    crates.dedup_by(|a, b| a.id == b.id);
    for entry in with_standard_library(render(root, &crates)?)? {
        let path = package.join(format!("LICENSE-{}", entry.path));
        fs::write(&path, entry.bytes).map_err(named("write", &path))?;
    }
    Ok(())
}

/// A file with `text`, and one with the notices of the Rust standard library.
fn with_standard_library(text: String) -> io::Result<Vec<Entry>> {
    let entry = |name: &str, bytes| Entry { path: name.to_owned(), mode: FILE, bytes };
    let mut entries = vec![entry("THIRD-PARTY-NOTICES", text.into_bytes())];
    let toolchain = stdout_of(Command::new("rustc").args(["--print", "sysroot"]))?;
    match contents::read(Path::new(toolchain.trim()), "share/doc/rust/COPYRIGHT-library.html") {
        Ok(bytes) => entries.push(entry("THIRD-PARTY-NOTICES-rust.html", bytes)),
        Err(error) => eprintln!(
            "dist: warning: {error}; use a rustup toolchain to include the standard library's notices"
        ),
    }
    Ok(entries)
}

/// The list of `crates`, followed by their licence texts.
pub(super) fn render(root: &Path, crates: &[Crate]) -> io::Result<String> {
    let mut parts = vec![INTRODUCTION.to_owned()];
    let mut sources = BTreeMap::<String, Vec<String>>::new();
    for Crate { id, licence, folder } in crates {
        parts.push(format!("{id}: {licence}\n"));
        let mut add = |path: &Path, name: &Path| -> io::Result<()> {
            let bytes = fs::read(path).map_err(named("read", path))?;
            let text = String::from_utf8_lossy(&bytes).replace('\r', "").trim().to_owned();
            sources.entry(text).or_default().push(format!("{id}: {}\n", name.display()));
            Ok(())
        };
        let files = licence_files(folder)?;
        for path in &files {
            add(path, path.strip_prefix(folder).unwrap_or(path))?;
        }
        if files.iter().any(|path| path.parent() == Some(folder)) {
            continue;
        }
        // The Apache licence names no copyright holder, so any copy of it will do.
        if licence.contains(" AND ") || !licence.split([' ', '/']).any(|id| id == "Apache-2.0") {
            return Err(failed(format!(
                "{id} ({licence}) has no licence file in {}: use a version that includes one",
                folder.display()
            )));
        }
        add(&root.join("LICENSE-APACHE"), Path::new("Apache-2.0"))?;
    }
    let rule = "=".repeat(80);
    parts.extend(
        sources.iter().map(|(text, crates)| format!("\n{rule}\n{}\n{text}\n", crates.concat())),
    );
    Ok(parts.concat())
}

/// The interpreter is compiled by a build script, and its licence is the last comment of its header.
fn lua_notice(header: &Path) -> io::Result<String> {
    let text = fs::read_to_string(header).map_err(named("read", header))?;
    let notice = text
        .rsplit_once("/*")
        .and_then(|(_, comment)| comment.split_once("*/"))
        .filter(|(notice, _)| notice.contains("Copyright"));
    notice
        .map(|(notice, _)| format!("\nLua 5.1: lua.h\n\n{notice}\n"))
        .ok_or_else(|| failed(format!("{} does not end with its licence", header.display())))
}

/// Keeps the crates that are linked into the packages that the cargo options `packages` select.
fn retain_linked(
    crates: &mut Vec<Crate>,
    root: &Path,
    target: &str,
    packages: &[&str],
) -> io::Result<()> {
    let mut tree = cargo(root);
    tree.args([
        "tree",
        "--locked",
        "--edges=normal,no-proc-macro",
        "--prefix=none",
        "--color=never",
    ]);
    let tree = stdout_of(tree.args(["--target", target]).args(packages))?;
    let linked: BTreeSet<&str> = tree.lines().filter_map(|line| line.split(" (").next()).collect();
    crates.retain(|each| linked.contains(each.id.as_str()));
    Ok(())
}

/// All dependencies of the workspace at `root`, sorted.
fn third_party_crates(root: &Path, target: &str) -> io::Result<Vec<Crate>> {
    let arguments = ["metadata", "--locked", "--format-version=1", "--filter-platform", target];
    let metadata: Value = serde_json::from_str(&stdout_of(cargo(root).args(arguments))?)?;
    let third_party = |package: &Value| {
        let field = |name: &str| package.get(name)?.as_str();
        // Members of the workspace have no source.
        field("source")?;
        Some(Crate {
            id: format!("{} v{}", field("name")?, field("version")?),
            licence: field("license").unwrap_or("no SPDX expression").to_owned(),
            folder: Path::new(field("manifest_path")?).parent()?.to_owned(),
        })
    };
    let packages = metadata.get("packages").and_then(Value::as_array).into_iter().flatten();
    let mut crates: Vec<Crate> = packages.filter_map(third_party).collect();
    crates.sort_by(|a, b| a.id.cmp(&b.id));
    Ok(crates)
}

fn folder_of(crates: &[Crate], prefix: &str) -> io::Result<PathBuf> {
    let found = crates.iter().find(|each| each.id.starts_with(prefix));
    found
        .map(|each| each.folder.clone())
        .ok_or_else(|| failed(format!("no crate is named {prefix}")))
}

fn licence_files(folder: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    for entry in fs::read_dir(folder).map_err(named("read", folder))? {
        let entry = entry?;
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().to_lowercase());
        if entry.file_type()?.is_dir() {
            files.extend(licence_files(&path)?);
        } else if PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            && path.extension().is_none_or(|extension| extension != "rs")
        {
            files.insert(path);
        }
    }
    Ok(files)
}
