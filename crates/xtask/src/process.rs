//! Runs other programs.

use std::path::Path;
use std::process::{Command, Stdio};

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
