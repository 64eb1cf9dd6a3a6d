//! `cargo xtask features`: fails if a dependency of the program, the simulator or the node's tests has other features than in
//! `cargo test --workspace`. Each set of features compiles the node again.

use std::collections::BTreeSet;
use std::path::Path;

use crate::process::cargo;
use crate::say;

/// Returns the exit code.
pub(crate) fn check(root: &Path) -> u8 {
    let tree = |selection: &[&str]| -> Option<BTreeSet<String>> {
        let mut tree = cargo(root);
        // Without a target, cargo shows a dependency of both the program and a macro only once.
        tree.args(["tree", "--target", "host-tuple", "--prefix", "none", "--format", "{p} {f}"])
            .args(selection);
        let text = String::from_utf8(tree.output().ok()?.stdout).ok()?;
        Some(text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
    };
    let Some(tests) = tree(&["--workspace"]) else { return 1 };
    let mut differing = BTreeSet::new();
    for (package, edges) in
        [("atolldb", "no-dev"), ("atoll-sim", "no-dev"), ("atoll-node", "normal,build,dev")]
    {
        let Some(alone) = tree(&["--edges", edges, "-p", package]) else { return 1 };
        differing.extend(alone.difference(&tests).cloned());
    }
    for line in &differing {
        say(&format!("{line}: tests enable more features; add them in [workspace.dependencies]"));
    }
    u8::from(!differing.is_empty())
}
