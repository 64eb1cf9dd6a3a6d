//! Runs build tools, and the programs of one build of Atoll.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use atoll_launcher::PATIENCE;

use crate::Result;

/// A directory with `atoll` and `loadgen`.
#[derive(Clone, Debug)]
pub(crate) struct Programs(PathBuf);

/// The result of a command.
#[derive(Debug)]
pub(crate) struct Output {
    /// The exit code.
    pub(crate) code: i32,
    pub(crate) body: String,
    pub(crate) stderr: String,
}

impl Programs {
    /// The programs in `directory`, by default those that were built together with this one.
    pub(crate) fn find(directory: Option<PathBuf>) -> Result<Self> {
        let directory = directory.unwrap_or(std::env::current_exe()?.with_file_name(""));
        if !["atoll", "loadgen"].iter().all(|name| directory.join(name).is_file()) {
            let directory = directory.display();
            return Err(format!("{directory} must be a directory with atoll and loadgen").into());
        }
        Ok(Self(directory.canonicalize()?))
    }

    pub(crate) fn path(&self, program: &str) -> PathBuf {
        self.0.join(program)
    }

    /// The command `line`, split at spaces. It runs in `home` with the profile `.atoll/client.toml`, and inherits no settings.
    pub(crate) fn command(&self, home: &Path, line: &str) -> Command {
        let mut words = line.split_whitespace();
        let mut command = Command::new(self.path(words.next().unwrap_or_default()));
        command.args(words).current_dir(home).env_clear().env("HOME", home).stdin(Stdio::null());
        command
    }

    /// Runs `line` to its end.
    pub(crate) async fn run(&self, home: &Path, line: &str) -> Result<Output> {
        let mut command = tokio::process::Command::from(self.command(home, line));
        let output = tokio::time::timeout(PATIENCE, command.kill_on_drop(true).output()).await;
        let output = output.map_err(|_| format!("`{line}` timed out"))??;
        Ok(Output {
            code: output.status.code().ok_or_else(|| format!("`{line}`: {}", output.status))?,
            body: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }

    /// Runs `line`, which must succeed, and returns its stdout.
    pub(crate) async fn stdout(&self, home: &Path, line: &str) -> Result<String> {
        let Output { code, body, stderr } = self.run(home, line).await?;
        if code != 0 {
            let directory = self.0.display();
            return Err(
                format!("`{line}` of {directory} exited with {code}:\n{body}{stderr}").into()
            );
        }
        Ok(body)
    }
}

pub(crate) fn cargo() -> Command {
    Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// Cargo's target directory.
pub(crate) fn target_directory(root: &Path) -> Result<PathBuf> {
    let text =
        run_tool(cargo().args(["metadata", "--no-deps", "--format-version=1"]).current_dir(root))?;
    let metadata: serde_json::Value = serde_json::from_str(&text)?;
    let directory = metadata.get("target_directory").and_then(|path| path.as_str());
    Ok(directory.ok_or("`cargo metadata` names no target directory")?.into())
}

/// Runs a build tool, which must succeed, and returns its stdout.
pub(crate) fn run_tool(command: &mut Command) -> Result<String> {
    match command.stderr(Stdio::inherit()).output() {
        Ok(output) if output.status.success() => Ok(String::from_utf8(output.stdout)?),
        Ok(output) => Err(format!("{command:?} failed with {}", output.status).into()),
        Err(error) => Err(format!("cannot start {command:?}: {error}").into()),
    }
}
