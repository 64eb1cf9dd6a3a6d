//! Selects the files of the checkout that may be packed.
//!
//! Terraform leaves its state and the CA's key beside the examples. A clone therefore packs only tracked files, and sources
//! without git rely on the names below.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;

use super::{named, stdout_of};

/// Tests, which need the repository, and generated folders.
const EXCLUDED_NAMES: [&str; 5] = ["tests", "certs", "dist", "node_modules", "__pycache__"];

/// These count anywhere in a name, as in `terraform.tfstate.backup`.
const EXCLUDED_EXTENSIONS: [&str; 5] = ["key", "pem", "tfplan", "tfstate", "tfvars"];

const INCLUDED_HIDDEN: [&str; 4] = [".dockerignore", ".gitignore", ".helmignore", ".npmrc"];

/// The file `source`, or the files below it, sorted and relative to `root`.
pub(crate) fn list(root: &Path, source: &str) -> io::Result<Vec<String>> {
    let mut paths = Vec::new();
    walk(root, source, &mut paths)?;
    if root.join(".git").exists() {
        let mut git = Command::new("git");
        let tracked = stdout_of(git.args(["ls-files", "-z", source]).current_dir(root))?;
        paths.retain(|path| tracked.split('\0').any(|each| each == path));
    }
    paths.sort();
    Ok(paths)
}

fn walk(root: &Path, source: &str, paths: &mut Vec<String>) -> io::Result<()> {
    let path = root.join(source);
    if !path.symlink_metadata().map_err(named("read", &path))?.is_dir() {
        paths.push(source.to_owned());
        return Ok(());
    }
    for entry in fs::read_dir(&path).map_err(named("read", &path))? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if !is_excluded(&name) {
            walk(root, &format!("{source}/{name}"), paths)?;
        }
    }
    Ok(())
}

fn is_excluded(name: &str) -> bool {
    EXCLUDED_NAMES.contains(&name)
        || name.split('.').skip(1).any(|part| EXCLUDED_EXTENSIONS.contains(&part))
        || (name.starts_with('.') && !INCLUDED_HIDDEN.contains(&name))
}
