//! The provider: an operator's command that starts and terminates servers.
//!
//! ```text
//! stdin   {"version":1,"cluster":"shop","dc":"eu","servers":[{"request":7,"rack":"a","wanted":true,"node":null}]}
//! stdout  {"servers":[{"request":7,"node":"eu-s7","address":"10.0.1.7:7411","ending":false}]}
//! ```
//!
//! 1. Its input lists the servers that should run and those to terminate. It starts the missing ones, terminates the unwanted
//!    ones, and prints those that exist, even if they are still starting. It must not touch unlisted servers.
//! 2. It must be idempotent. It may fail or be killed at any time, and is then called with the same input. It must never start
//!    two servers for one request.
//!
//! Invariant: a call takes at most [`CALL_MAX`]; its answer has at most [`ANSWER_BYTES_MAX`] bytes.

use std::path::PathBuf;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use atoll_format::escape;
use atoll_protocol::ids::Name;
use futures_util::future::join3;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

use crate::runtime::env::BoxFuture;

/// The version of the command's input format.
pub const PROVIDER_VERSION: u32 = 1;

/// The timeout of one call.
const CALL_MAX: Duration = Duration::from_secs(60);

/// The time allowed for reading a command's remaining output after it exits.
const DRAIN_MAX: Duration = Duration::from_secs(1);

/// The maximum bytes read from each of stdout and stderr.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

/// Starts and terminates servers.
pub trait Provider: Send + Sync + 'static {
    /// Reconciles the servers with `orders`, and returns those that exist.
    ///
    /// # Errors
    /// An error message. The orders may have been partly applied.
    fn apply(&self, orders: Orders) -> BoxFuture<'static, Result<ProviderAnswer, String>>;
}

/// The input of a provider: the desired state of a datacenter's servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Orders {
    /// The version of this input format, which is always [`PROVIDER_VERSION`].
    pub version: u32,
    /// The cluster.
    pub cluster: Name,
    /// The datacenter.
    pub dc: Name,
    /// The servers.
    pub servers: Vec<Order>,
}

/// The desired state of one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The request ID, which is never reused within the datacenter.
    pub request: u64,
    /// The server's rack; `None` if the topology no longer lists the server.
    pub rack: Option<Name>,
    /// Whether the server should run or be terminated.
    pub wanted: WantedMachine,
    /// The name of the server's node, once it has joined the cluster.
    pub node: Option<Name>,
}

/// Whether a machine should run. Serialized as a boolean.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "bool", into = "bool")]
pub enum WantedMachine {
    /// Start it, or keep it running.
    Runs,
    /// Terminate it.
    Ends,
}

/// The output of a provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProviderAnswer {
    /// The existing servers.
    pub servers: Vec<Machine>,
}

/// An existing server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// The ID of the request that it was started for.
    pub request: u64,
    /// The name of the server's node, as given in its certificate.
    pub node: Name,
    /// Where the other nodes reach it, `host:port`.
    pub address: String,
    /// Whether the provider is reclaiming the machine, and waiting for its node to hand over its data.
    #[serde(default, rename = "ending")]
    pub is_ending: bool,
}

/// A command of the operator: a program and its arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The program.
    pub program: PathBuf,
    /// The program's arguments.
    pub arguments: Vec<String>,
}

impl From<bool> for WantedMachine {
    fn from(is_wanted: bool) -> Self {
        if is_wanted { Self::Runs } else { Self::Ends }
    }
}

impl From<WantedMachine> for bool {
    fn from(wanted: WantedMachine) -> Self {
        wanted == WantedMachine::Runs
    }
}

impl Provider for Command {
    fn apply(&self, orders: Orders) -> BoxFuture<'static, Result<ProviderAnswer, String>> {
        let command = self.clone();
        Box::pin(async move {
            let name = command.program.display().to_string();
            match tokio::time::timeout(CALL_MAX, command.call(&orders)).await {
                Ok(answer) => answer.map_err(|error| format!("`{name}` {error}")),
                Err(_) => Err(format!("`{name}` did not end within {} s", CALL_MAX.as_secs())),
            }
        })
    }
}

impl Command {
    /// Splits `words` into a program and its arguments; `None` if `words` is empty.
    pub fn of(words: &[String]) -> Option<Self> {
        let (program, arguments) = words.split_first()?;
        Some(Self { program: program.into(), arguments: arguments.to_vec() })
    }

    async fn call(&self, orders: &Orders) -> Result<ProviderAnswer, String> {
        let mut child = tokio::process::Command::new(&self.program)
            .args(&self.arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| format!("cannot be started: {error}"))?;
        let (stdin, stdout, stderr) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let question = serde_json::to_vec(orders).map_err(|error| error.to_string())?;
        let ask = async {
            if let Some(mut stdin) = stdin {
                // Ignore write errors: if the command does not read its input, its output or exit status shows that.
                let _ = stdin.write_all(&question).await;
            }
        };
        let (mut answer, mut complaint) = (Vec::new(), Vec::new());
        let status = {
            let mut pipes =
                pin!(join3(ask, read(stdout, &mut answer), read(stderr, &mut complaint)));
            tokio::select! {
                _ = &mut pipes => child.wait().await,
                status = child.wait() => {
                    // A child of the command may keep the pipes open. The command's own output is already buffered in them.
                    let _ = tokio::time::timeout(DRAIN_MAX, pipes).await;
                    status
                }
            }
        };
        let status = status.map_err(|error| error.to_string())?;
        let (answer, complaint) =
            (String::from_utf8_lossy(&answer), String::from_utf8_lossy(&complaint));
        if !status.success() {
            let last = complaint.lines().rev().find(|line| !line.trim().is_empty());
            return Err(format!(
                "failed ({status}): {}",
                escape(last.unwrap_or("it said nothing"))
            ));
        }
        serde_json::from_str(&answer)
            .map_err(|error| format!("answered no list of servers: {error}"))
    }
}

/// Appends the stream to `bytes`, up to [`ANSWER_BYTES_MAX`].
async fn read(from: Option<impl AsyncRead + Unpin>, bytes: &mut Vec<u8>) {
    if let Some(from) = from {
        // After a read error, use the output received so far.
        let _ = from.take(ANSWER_BYTES_MAX).read_to_end(bytes).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let arguments = vec!["-c".to_owned(), script.to_owned()];
        Command { program: "/bin/sh".into(), arguments }
    }

    fn orders() -> Orders {
        let name = |text| Name::new(text).unwrap();
        let server = |request, wanted| Order { request, rack: Some(name("a")), wanted, node: None };
        let servers = vec![server(7, WantedMachine::Runs), server(6, WantedMachine::Ends)];
        Orders { version: PROVIDER_VERSION, cluster: name("shop"), dc: name("eu"), servers }
    }

    #[tokio::test]
    async fn a_command_reads_orders_and_says_what_there_is() {
        let wanted = r#"{"request":7,"rack":"a","wanted":true,"node":null}"#;
        let script = format!(
            "grep -qF '{wanted}' && echo '{{\"servers\":[{{\"request\":7,\"node\":\"eu-s7\",\"address\":\"h:1\"}}]}}'"
        );
        let answer = shell(&script).apply(orders()).await.unwrap();
        let node = Name::new("eu-s7").unwrap();
        assert_eq!(
            answer.servers,
            [Machine { request: 7, node, address: "h:1".to_owned(), is_ending: false }]
        );
    }

    #[tokio::test]
    async fn one_that_fails_is_quoted() {
        let failure = async |script: &str| shell(script).apply(orders()).await.unwrap_err();
        let refused = failure("echo trying; echo 'no quota left' >&2; exit 3").await;
        assert!(
            refused.contains("exit status: 3") && refused.ends_with("no quota left"),
            "{refused}"
        );
        assert!(failure("echo fine").await.contains("no list of servers"));
        let missing = Command { program: "/nonexistent/hook".into(), arguments: Vec::new() };
        let missing = missing.apply(orders()).await.unwrap_err();
        assert!(missing.contains("`/nonexistent/hook` cannot be started"), "{missing}");
    }
}
