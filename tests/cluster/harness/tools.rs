//! Programs other than Atoll, which a machine may lack.

use std::path::Path;
use std::process::{Command, Stdio};

/// The repository.
pub(crate) const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Succeeds once the package is installed.
pub(crate) const HAS_PYTHON_PACKAGE: &str =
    "python3 -c 'import atoll._native, pytest' # see bindings/python/tests/install";

/// Bash with `atoll` and the Python environment of `bindings/python/tests/install` on its path.
pub(crate) fn shell(script: &str) -> Command {
    let binaries = Path::new(env!("CARGO_BIN_EXE_atoll")).parent().unwrap().display();
    let path = format!("{binaries}:{binaries}/../python/bin:{}", std::env::var("PATH").unwrap());
    let mut command = Command::new("bash");
    // With a socket as its input, Bash would read `~/.bashrc`, which may change the path.
    command.arg("--norc");
    command.args(["-c", script]).env("PATH", path).env("no_proxy", "*").stdin(Stdio::null());
    command.env_remove("ATOLL_BACKUP_REPOSITORY").env_remove("ATOLL_BACKUP_KEY_FILE");
    command.env_remove("ATOLL_PROFILE").env_remove("ATOLL_KEYSPACE").env_remove("XDG_CONFIG_HOME");
    command
}

/// Whether `probe` succeeds. If not, reports that `what` is skipped, which fails the test in CI (see `.ci/skip`).
pub(crate) fn is_available(probe: &str, what: &str) -> bool {
    let succeeds = shell(probe).output().is_ok_and(|output| output.status.success());
    if !succeeds {
        let reason = format!("`{probe}` fails");
        let skip = Command::new(format!("{ROOT}/.ci/skip")).args([what, &reason]).status();
        assert!(skip.unwrap().success(), "cannot run {what}: {reason}");
    }
    succeeds
}
