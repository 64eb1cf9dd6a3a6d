//! Steering a running `atoll dev` from another process: one line of JSON each way over a Unix socket.
//!
//! ```text
//! → {"verb":"kill","target":"eu"}
//! ← {"nodes":[{"id":"eu-1","state":"down","pid":null,"deaths":0}, …]}      the order is carried out
//! ← {"refused":"`eru` is neither a node nor a datacenter; nodes: …"}       nothing was done
//! ```
//!
//! 1. [`serve`] listens in the supervisor's process; the folder's mode keeps others out.
//! 2. [`steer`] asks from another process and waits for the effect.
//!
//! Invariants
//! - A line has at most [`LINE_BYTES_MAX`] bytes, and an exchange takes at most [`EXCHANGE_MAX`].
//! - The socket file is only replaced by the holder of the folder's lock.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use atoll_node::runtime::env::Env;
use atoll_node::runtime::tasks::Tasks;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;

use super::DevError;
use super::layout::{Layout, remove_if_present};
use super::life::{NodeState, Verb};
use super::names::expand;
use super::prepare::{PlannedNode, planned, remembered_topology};
use super::process::{LEAVE_MAX, Launch};
use super::supervisor::{Message, order};

/// Longest line in bytes: 65 536 bytes describe more nodes than one machine can run.
const LINE_BYTES_MAX: u64 = 64 * 1_024;

/// Longest wait for an answer: a stop may take until its kill, and as long again on a busy machine.
const EXCHANGE_MAX: Duration = LEAVE_MAX.saturating_mul(2);

/// Longest path of a socket on every system: macOS has 104 bytes, one of them for the end.
const SOCKET_PATH_MAX: usize = 103;

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Request {
    pub(super) verb: Verb,
    pub(super) target: String,
}

/// What is answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Answer {
    /// How the nodes are now.
    Nodes(Vec<NodeState>),
    /// Why nothing was done.
    Refused(String),
}

/// What serves the socket.
#[derive(Clone)]
pub(super) struct Control {
    pub(super) env: Env,
    pub(super) tasks: Tasks,
    pub(super) layout: Layout,
    /// The command line of a node.
    pub(super) launch: Arc<dyn Fn(&PlannedNode) -> Launch + Send + Sync>,
    pub(super) supervisor: mpsc::Sender<Message>,
}

/// Listens on the socket of the folder until the tasks are stopped.
///
/// # Errors
/// [`DevError::Io`] when the socket cannot be made.
pub(super) fn serve(control: Control) -> Result<(), DevError> {
    let path = control.layout.control_socket();
    remove_if_present(&path)?;
    let bind = || UnixListener::bind(ShortPath::of(&path)?.path());
    let listener = bind().map_err(DevError::io("listen on", &path))?;
    let tasks = control.tasks.clone();
    tasks.spawn("control", async move {
        loop {
            let accepted = tokio::select! {
                biased;
                () = control.tasks.cancelled() => return,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((stream, _)) => {
                    let control = control.clone();
                    let tasks = control.tasks.clone();
                    tasks.spawn("control-exchange", async move { control.exchange(stream).await });
                }
                Err(error) => tracing::warn!(%error, "control socket"),
            }
        }
    });
    Ok(())
}

impl Control {
    /// One request, one answer. The client may leave at any moment.
    async fn exchange(self, stream: UnixStream) {
        let deadline = self.env.mono().after(EXCHANGE_MAX);
        let exchange = async {
            let (reader, mut writer) = stream.into_split();
            let line = read_line(reader).await?;
            let answer = match serde_json::from_str::<Request>(&line) {
                Ok(request) => self.execute(request).await,
                Err(error) => Answer::Refused(format!("not a request: {error}")),
            };
            let mut text = serde_json::to_string(&answer)?;
            text.push('\n');
            writer.write_all(text.as_bytes()).await
        };
        let outcome = tokio::select! {
            biased;
            () = self.tasks.cancelled() => return,
            outcome = self.env.until(deadline, exchange) => outcome,
        };
        if let Some(Err(error)) = outcome {
            tracing::debug!(%error, "control exchange");
        }
    }

    async fn execute(&self, request: Request) -> Answer {
        let topology = match remembered_topology(&self.layout) {
            Ok(Some(topology)) => topology,
            Ok(None) => return Answer::Refused("the folder has no topology.toml".to_owned()),
            Err(error) => return Answer::Refused(error.to_string()),
        };
        // Nodes that have joined since the start.
        for node in planned(&self.layout, &topology) {
            let launch = (self.launch)(&node);
            if self.supervisor.send(Message::Adopt(node, launch)).await.is_err() {
                return Answer::Refused("the supervisor is stopping".to_owned());
            }
        }
        match expand(&topology, &request.target) {
            Ok(nodes) => match order(&self.supervisor, request.verb, nodes).await {
                Some(states) => Answer::Nodes(states),
                None => Answer::Refused("the supervisor is stopping".to_owned()),
            },
            Err(unknown) => Answer::Refused(unknown.to_string()),
        }
    }
}

/// Asks the supervisor in `layout` to kill, stop or start a node or a datacenter, and waits for the effect.
///
/// # Errors
/// [`DevError::NotRunning`], [`DevError::Control`].
pub(super) async fn steer(
    env: &Env,
    layout: &Layout,
    verb: Verb,
    target: &str,
) -> Result<Vec<NodeState>, DevError> {
    let failed = |detail: String| DevError::Control { dir: layout.root().to_path_buf(), detail };
    let stream = connect(layout).await?;
    let request = Request { verb, target: target.to_owned() };
    let deadline = env.mono().after(EXCHANGE_MAX);
    let answer = match env.until(deadline, ask(stream, &request)).await {
        Some(Ok(line)) => serde_json::from_str::<Answer>(&line)
            .map_err(|error| failed(format!("its answer is not one: {error}")))?,
        Some(Err(error)) => return Err(failed(error.to_string())),
        None => return Err(failed(format!("no answer within {EXCHANGE_MAX:?}"))),
    };
    match answer {
        Answer::Nodes(states) => Ok(states),
        Answer::Refused(reason) => Err(failed(reason)),
    }
}

/// Connects to the supervisor in `layout`.
///
/// # Errors
/// [`DevError::NotRunning`], [`DevError::Control`].
pub(super) async fn connect(layout: &Layout) -> Result<UnixStream, DevError> {
    let dir = layout.root().to_path_buf();
    let connect = async || {
        let socket = ShortPath::of(&layout.control_socket())?;
        UnixStream::connect(socket.path()).await
    };
    connect().await.map_err(|error| {
        let detail = error.to_string();
        if is_gone(&error) {
            DevError::NotRunning { dir }
        } else {
            DevError::Control { dir, detail }
        }
    })
}

/// The path of a socket, whose length the system limits: a longer one goes through a temporary link to its folder.
struct ShortPath {
    path: PathBuf,
    _folder: Option<tempfile::TempDir>,
}

impl ShortPath {
    fn of(socket: &Path) -> io::Result<Self> {
        let (Some(folder), Some(name)) = (socket.parent(), socket.file_name()) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        if socket.as_os_str().len() <= SOCKET_PATH_MAX {
            return Ok(Self { path: socket.to_owned(), _folder: None });
        }
        // `TMPDIR` may be too long itself.
        let temporary = tempfile::tempdir_in("/tmp")?;
        let link = temporary.path().join("dev");
        std::os::unix::fs::symlink(folder.canonicalize()?, &link)?;
        Ok(Self { path: link.join(name), _folder: Some(temporary) })
    }

    fn path(&self) -> &Path {
        &self.path
    }
}

async fn ask(stream: UnixStream, request: &Request) -> io::Result<String> {
    let (reader, mut writer) = stream.into_split();
    let mut text = serde_json::to_string(request)?;
    text.push('\n');
    writer.write_all(text.as_bytes()).await?;
    read_line(reader).await
}

async fn read_line(reader: impl AsyncRead + Unpin) -> io::Result<String> {
    let mut line = String::new();
    BufReader::new(reader.take(LINE_BYTES_MAX)).read_line(&mut line).await?;
    if line.ends_with('\n') { Ok(line) } else { Err(io::Error::from(io::ErrorKind::UnexpectedEof)) }
}

/// No socket, or one that a dead supervisor left behind.
fn is_gone(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused)
}
