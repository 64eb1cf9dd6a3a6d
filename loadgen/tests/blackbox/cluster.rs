//! Starts a small `atoll dev` cluster, and runs `loadgen` against it.
//!
//! The `atoll` binary belongs to another package, so Cargo does not provide its path. `cargo test --workspace` builds it next to
//! `loadgen`; if it is missing, this module builds it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use atoll_launcher::DevCluster;
use serde_json::Value;
use tempfile::TempDir;

const TOPOLOGY: &str = r#"
cluster = "reef"
partitions = 16
[[dc]]
name = "eu"
[[node]]
id = "eu-1"
dc = "eu"
rack = "a"
"#;

/// A test cluster, stopped on drop.
pub(crate) struct Cluster {
    _cluster: DevCluster,
    folder: TempDir,
}

/// How a run of `loadgen` ended.
#[derive(Debug)]
pub(crate) struct Outcome {
    #[expect(dead_code, reason = "shown when a test fails")]
    arguments: Vec<String>,
    pub(crate) code: Option<i32>,
    stdout: Vec<u8>,
    pub(crate) stderr: String,
}

impl Cluster {
    /// Starts one node and waits until it is ready.
    pub(crate) fn start() -> Self {
        Self::start_with("")
    }

    /// The same with further entries of the topology file.
    pub(crate) fn start_with(more: &str) -> Self {
        let folder = TempDir::new().unwrap();
        let (topology, dir) = (folder.path().join("one.toml"), folder.path().join("dev"));
        fs::write(&topology, [TOPOLOGY, more].concat()).unwrap();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let started = runtime.block_on(DevCluster::start(atoll(), &topology, &dir, &[]));
        Self { _cluster: started.unwrap(), folder }
    }

    /// Runs `atoll` with the cluster's profile, and asserts that it succeeds. Returns its output.
    pub(crate) fn atoll(&self, arguments: &[&str]) -> String {
        let profile = self.folder.path().join("dev/client.toml");
        let output = Command::new(atoll())
            .args(arguments)
            .current_dir(self.folder.path())
            .env("ATOLL_PROFILE", profile)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// A variable of `atoll dev env`.
    pub(crate) fn variable(&self, name: &str) -> String {
        let (exports, start) =
            (self.atoll(&["dev", "env", "--dir", "dev"]), format!("export {name}="));
        exports.lines().find_map(|line| line.strip_prefix(&start)).unwrap().to_owned()
    }

    /// Runs `loadgen` with the cluster's profile and a generous request timeout.
    pub(crate) fn loadgen(&self, arguments: &[&str]) -> Outcome {
        let is_run = matches!(arguments.first(), Some(&("load" | "run" | "sweep")));
        let connect = ["--profile", "dev/client.toml", "--deadline", "30s"];
        let connect = if is_run { &connect[..] } else { &[] };
        loadgen(self.folder.path(), &[arguments, connect].concat())
    }

    /// A file that a run has written.
    pub(crate) fn read(&self, path: &str) -> Vec<u8> {
        fs::read(self.folder.path().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
    }
}

impl Outcome {
    /// Asserts the exit code.
    pub(crate) fn expect(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{self:?}");
        self
    }

    /// Stdout as text.
    pub(crate) fn text(&self) -> String {
        String::from_utf8(self.stdout.clone()).unwrap()
    }

    /// Stdout parsed as JSON.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// Runs `loadgen` in `folder`, with no profile but the one that `arguments` name.
pub(crate) fn loadgen(folder: &Path, arguments: &[&str]) -> Outcome {
    let mut command = Command::new(env!("CARGO_BIN_EXE_loadgen"));
    command.args(arguments).current_dir(folder).stdin(Stdio::null());
    command.env_remove("ATOLL_PROFILE").env("HOME", folder).env("XDG_CONFIG_HOME", folder);
    let output = command.output().unwrap();
    Outcome {
        arguments: arguments.iter().map(|text| (*text).to_owned()).collect(),
        code: output.status.code(),
        stdout: output.stdout,
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// The path of the `atoll` binary, which is built if necessary.
fn atoll() -> &'static Path {
    static PATH: OnceLock<PathBuf> = OnceLock::new();
    PATH.get_or_init(|| {
        let beside = Path::new(env!("CARGO_BIN_EXE_loadgen")).parent().unwrap();
        let path = beside.join("atoll");
        if !path.exists() {
            let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
            let mut build = Command::new(cargo);
            build.args(["build", "--package", "atolldb", "--bin", "atoll", "--target-dir"]);
            build.arg(beside.parent().unwrap()).current_dir(env!("CARGO_MANIFEST_DIR"));
            if beside.ends_with("release") {
                build.arg("--release");
            }
            assert!(build.status().unwrap().success(), "`atoll` was not built");
        }
        path
    })
}
