//! Every released package has the version of the workspace.

use super::Problem;
use crate::repository::{File, Repository};

const CARGO: &str = "version = ";

/// Files that repeat the version, and how that line starts.
const COPIES: [(&str, &str); 6] = [
    ("bindings/python/Cargo.toml", CARGO),
    ("bindings/typescript/package.json", "  \"version\": "),
    ("bindings/typescript/package-lock.json", "  \"version\": "),
    ("packaging/helm/atoll/Chart.yaml", "version: "),
    ("packaging/helm/atoll/Chart.yaml", "appVersion: "),
    ("packaging/helm/atoll/values.yaml", "image: "),
];

pub(super) fn check(repository: &Repository) -> Vec<Problem> {
    let manifest = repository.text("Cargo.toml").unwrap_or_default();
    let Some(version) = manifest.lines().find_map(|line| line.strip_prefix(CARGO)) else {
        return Vec::new();
    };
    let version = version.trim_matches('"');
    let fix = format!("state the workspace's version, {version}");
    let mut problems = Vec::new();
    for file in repository.files() {
        for (index, line) in version_lines(file) {
            if !line.split(['"', ':', ' ']).any(|word| word == version) {
                problems.push(Problem::new(
                    &file.path,
                    index + 1,
                    format!("`{}` must {fix}", line.trim()),
                ));
            }
        }
    }
    problems
}

/// The lines that must contain the version, with their indexes. A missing line is represented by its start.
fn version_lines(file: &File) -> Vec<(usize, &str)> {
    let lines = || file.text.lines().enumerate();
    let is_member = matches!(file.path.as_str(), "Cargo.toml" | "loadgen/Cargo.toml")
        || (file.path.starts_with("crates/") && file.path.ends_with("/Cargo.toml"));
    if is_member {
        let is_dependency = |line: &str| line.starts_with("atoll") && line.contains(CARGO);
        return lines()
            .filter(|(_, line)| line.starts_with(CARGO) || is_dependency(line))
            .collect();
    }
    let find = |start| lines().find(|(_, line)| line.starts_with(start)).unwrap_or((0, start));
    COPIES.iter().filter(|(path, _)| *path == file.path).map(|(_, start)| find(*start)).collect()
}
