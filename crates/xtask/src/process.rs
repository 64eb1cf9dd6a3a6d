//! Runs other programs.

use std::path::Path;
use std::process::{Command, Stdio};

/// The option of cargo that optimizes the node and the simulator.
pub(crate) fn optimized(root: &Path) -> String {
    format!("--config={}", root.join(".cargo/optimized.toml").display())
}

/// Cargo, in the folder `root`.
pub(crate) fn cargo(root: &Path) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root);
    command
}

/// Runs `command` to its end. A command that cannot start or dies from a signal counts as 1.
pub(crate) fn exit_code(command: &mut Command) -> u8 {
    match command.status() {
        Ok(status) => status.code().map_or(1, |code| u8::try_from(code).unwrap_or(1)),
        Err(error) => {
            eprintln!("ci: cannot start {:?}: {error}", command.get_program());
            1
        }
    }
}

/// Whether `command --version` succeeds.
pub(crate) fn is_installed(command: &mut Command) -> bool {
    let version = command.arg("--version").stdout(Stdio::null()).stderr(Stdio::null());
    version.status().is_ok_and(|status| status.success())
}

/// Reports that `check` cannot run on this machine. Returns a failing exit code if the skip is not permitted, as in CI.
pub(crate) fn skip(root: &Path, check: &str, reason: &str) -> u8 {
    exit_code(Command::new(root.join(".ci/skip")).args([check, reason]))
}
