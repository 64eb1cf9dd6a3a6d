//! `cargo xtask upgrade-test`: builds the programs, and passes the arguments to `crates/compat`.

use std::path::Path;
use std::process::Command;

use crate::process::{cargo, exit_code};
use crate::target_dir;

/// Selecting the workspace gives dependencies the features of the test build, so that they are not compiled again.
const BUILD: [&str; 5] =
    ["build", "--workspace", "--bin=atoll", "--bin=loadgen", "--bin=atoll-compat"];

/// Returns the exit code.
pub(crate) fn run(root: &Path, arguments: &[&str]) -> u8 {
    let mut test = Command::new(target_dir(root).join("debug/atoll-compat"));
    match exit_code(cargo(root).args(BUILD)) {
        0 => exit_code(test.args(arguments).current_dir(root)),
        code => code,
    }
}
