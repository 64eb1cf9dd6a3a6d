//! The agent processes of a run, and their protocol with the controller.
//!
//! ```text
//! this process                                  loadgen agent
//!   {"plan": …, "number": 3}      ──stdin──▶    connects
//!                                 ◀──stdout──   "ready"
//!   {"start": {"secs": …}}        ──stdin──▶    waits for the moment, runs
//!                                 ◀──stdout──   {"interval": …}   every second
//!   "stop"                        ──stdin──▶    sends no more requests, if the run is interrupted
//!                                 ◀──stdout──   {"done": …}       or {"failed": …} at any time
//! ```
//!
//! Each line is one JSON document. A single-process run spawns no child, and follows the same steps over channels.
//!
//! Invariants
//! - An agent exits when its controller does, because its stdin closes.
//! - Every agent reports completion or an error. One that exits without either has failed.

use std::io::Write as _;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines, Stdin};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::TaskTracker;

use crate::agent::Agent;
use crate::endpoint::Login;
use crate::error::{AgentFailure, Error};
use crate::interrupt;
use crate::measure::{Interval, Verification};
use crate::plan::Plan;

/// Capacity of the message queue: four seconds of intervals from 64 processes.
const MESSAGES_MAX: usize = 256;

/// The first message to an agent: the plan and the agent's index.
#[derive(Serialize, Deserialize)]
struct Order {
    plan: Plan,
    /// Those of the plan's endpoints, which are serialized without them.
    logins: Vec<Login>,
    number: u64,
}

/// The start message, sent once all agents are ready.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct StartMessage {
    /// The start of the warm-up, as Unix time.
    start: Duration,
}

/// A message from an agent to the controller.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Line {
    Ready,
    Interval(Box<Interval>),
    Done(Option<Verification>),
    Failed(AgentFailure),
}

/// An agent event that the controller must handle.
#[derive(Debug)]
pub(super) enum AgentEvent {
    /// One agent's measurements for one second.
    Interval(Box<Interval>),
    /// An agent has failed.
    Failed { agent: u64, failure: AgentFailure },
}

/// All processes of a run.
pub(super) struct Workers {
    lines: mpsc::Receiver<(u64, Line)>,
    starts: Vec<Start>,
    children: Vec<Child>,
    /// The number of agents that have not finished.
    left: u64,
    verifications: Vec<Verification>,
}

/// The control channel to an agent in this process or in a child.
enum Start {
    InProcess(oneshot::Sender<StartMessage>),
    Subprocess(ChildStdin),
}

impl Workers {
    /// Starts and connects all processes of `plan`.
    pub(super) async fn start(plan: &Arc<Plan>, tasks: &TaskTracker) -> Result<Self, Error> {
        let (sender, lines) = mpsc::channel(MESSAGES_MAX);
        let mut workers = Self {
            lines,
            starts: Vec::new(),
            children: Vec::new(),
            left: plan.processes,
            verifications: Vec::new(),
        };
        if plan.processes == 1 {
            let (start, starts) = oneshot::channel();
            // Connect before spawning the task, so that a failure is returned with the SDK's original error.
            let agent = Agent::connect(Arc::clone(plan), 0).await?;
            tasks.spawn(run_in_process(agent, starts, sender));
            workers.starts.push(Start::InProcess(start));
            return Ok(workers);
        }
        for number in 0..plan.processes {
            let (child, stdin, stdout) = spawn(plan, number).await?;
            workers.children.push(child);
            workers.starts.push(Start::Subprocess(stdin));
            tasks.spawn(read(number, stdout, sender.clone()));
        }
        drop(sender);
        for _ in 0..plan.processes {
            match workers.lines.recv().await {
                Some((_, Line::Ready)) => {}
                Some((agent, Line::Failed(failure))) => {
                    return Err(Error::Agent { agent, failure });
                }
                Some((agent, Line::Interval(_) | Line::Done(_))) => {
                    return Err(Error::Agent { agent, failure: unexpected_exit() });
                }
                None => return Err(Error::Agent { agent: 0, failure: unexpected_exit() }),
            }
        }
        Ok(workers)
    }

    /// Tells all agents to start at the Unix time `start`.
    pub(super) async fn begin(&mut self, start: Duration) -> Result<(), Error> {
        let go = StartMessage { start };
        let mut kept = Vec::new();
        for (number, order) in self.starts.drain(..).enumerate() {
            match order {
                Start::InProcess(start_sender) => {
                    // The send fails only if the task has ended, and then it has already reported why.
                    let _ = start_sender.send(go);
                }
                Start::Subprocess(mut stdin) => {
                    send_to_agent(&mut stdin, &go)
                        .await
                        .map_err(Error::io(format!("start process {number}")))?;
                    kept.push(Start::Subprocess(stdin));
                }
            }
        }
        // Keep the pipes open, because an agent exits when its stdin closes.
        self.starts = kept;
        Ok(())
    }

    /// The next event from any agent; `None` once all have finished.
    pub(super) async fn next(&mut self) -> Option<AgentEvent> {
        while self.left > 0 {
            match self.lines.recv().await {
                Some((_, Line::Interval(interval))) => return Some(AgentEvent::Interval(interval)),
                Some((_, Line::Done(verification))) => {
                    self.verifications.extend(verification);
                    self.left -= 1;
                }
                Some((_, Line::Ready)) => {}
                Some((agent, Line::Failed(failure))) => {
                    return Some(AgentEvent::Failed { agent, failure });
                }
                None => return Some(AgentEvent::Failed { agent: 0, failure: unexpected_exit() }),
            }
        }
        None
    }

    /// Asks all child processes to end the run early.
    pub(super) async fn stop(&mut self) {
        for start in &mut self.starts {
            if let Start::Subprocess(stdin) = start {
                // Ignore a write error, which means that the process has already exited.
                let _ = send_to_agent(stdin, &"stop").await;
            }
        }
    }

    /// Waits until all processes have ended, and returns the result of `--verify`.
    pub(super) async fn end(mut self) -> Result<Option<Verification>, Error> {
        self.starts.clear();
        for mut child in self.children {
            child.wait().await.map_err(Error::io("wait for a process of the run"))?;
        }
        Ok(self.verifications.into_iter().reduce(Verification::plus))
    }
}

/// Runs an agent within this process.
async fn run_in_process(
    agent: Agent,
    starts: oneshot::Receiver<StartMessage>,
    sender: mpsc::Sender<(u64, Line)>,
) {
    let Ok(go) = starts.await else { return };
    let (sink, mut intervals) = mpsc::channel(MESSAGES_MAX);
    let interval_sender = sender.clone();
    let forward = async move {
        while let Some(interval) = intervals.recv().await {
            if interval_sender.send((0, Line::Interval(Box::new(interval)))).await.is_err() {
                return;
            }
        }
    };
    let (ended, ()) = tokio::join!(agent.run(go.start, sink), forward);
    let line = ended.map_or_else(|error| Line::Failed(error.to_failure()), Line::Done);
    // Ignore a failed send, which means that the run was aborted.
    let _ = sender.send((0, line)).await;
}

/// Spawns `loadgen agent` and sends it the plan.
async fn spawn(plan: &Plan, number: u64) -> Result<(Child, ChildStdin, ChildStdout), Error> {
    let failed = || Error::io(format!("start process {number} of the run"));
    let program = std::env::current_exe().map_err(failed())?;
    let mut command = Command::new(program);
    command.arg("agent").stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().map_err(failed())?;
    let (Some(mut stdin), Some(stdout)) = (child.stdin.take(), child.stdout.take()) else {
        return Err(failed()(std::io::Error::other("it has no pipes")));
    };
    let logins = plan.target.endpoints.iter().map(|endpoint| endpoint.login.clone()).collect();
    let order = Order { plan: plan.clone(), logins, number };
    send_to_agent(&mut stdin, &order).await.map_err(failed())?;
    Ok((child, stdin, stdout))
}

async fn send_to_agent(stdin: &mut ChildStdin, document: &impl Serialize) -> std::io::Result<()> {
    let mut line = serde_json::to_vec(document)?;
    line.push(b'\n');
    stdin.write_all(&line).await?;
    stdin.flush().await
}

/// Forwards the messages of agent `number` until it finishes, fails or closes its stdout.
async fn read(number: u64, stdout: ChildStdout, sender: mpsc::Sender<(u64, Line)>) {
    let mut lines = BufReader::new(stdout).lines();
    loop {
        let read = lines.next_line().await;
        let text = read.ok().flatten();
        let line = text.and_then(|text| serde_json::from_str(&text).ok());
        let line = line.unwrap_or_else(|| Line::Failed(unexpected_exit()));
        let is_last = matches!(line, Line::Done(_) | Line::Failed(_));
        if sender.send((number, line)).await.is_err() || is_last {
            return;
        }
    }
}

fn unexpected_exit() -> AgentFailure {
    AgentFailure { code: 1, words: "it ended without a word; stderr may have more".to_owned() }
}

/// The hidden `agent` command: runs this process as one agent of a run.
///
/// # Errors
/// Any error from the run. It is also sent to the controller on stdout.
pub(crate) async fn serve_as_agent() -> Result<(), Error> {
    let ended = serve().await;
    let line = match &ended {
        Ok(verification) => Line::Done(verification.clone()),
        Err(error) => Line::Failed(error.to_failure()),
    };
    send_to_controller(&line)?;
    ended.map(drop)
}

async fn serve() -> Result<Option<Verification>, Error> {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let mut order: Order = read_message(&mut lines).await?;
    for (endpoint, login) in order.plan.target.endpoints.iter_mut().zip(order.logins) {
        endpoint.login = login;
    }
    let agent = Agent::connect(Arc::new(order.plan), order.number).await?;
    send_to_controller(&Line::Ready)?;
    let go: StartMessage = read_message(&mut lines).await?;
    let (sink, mut intervals) = mpsc::channel(MESSAGES_MAX);
    let forward = async move {
        while let Some(interval) = intervals.recv().await {
            send_to_controller(&Line::Interval(Box::new(interval)))?;
        }
        Ok::<(), Error>(())
    };
    let run = async {
        let (ended, forwarded) = tokio::join!(agent.run(go.start, sink), forward);
        forwarded.and(ended)
    };
    tokio::select! {
        biased;
        ended = run => ended,
        () = listen_for_stop(&mut lines) => Err(Error::io("go on")(std::io::Error::other("the run was given up"))),
    }
}

/// Interrupts the run on any line from the controller. Returns when stdin closes.
async fn listen_for_stop(lines: &mut Lines<BufReader<Stdin>>) {
    while let Ok(Some(_)) = lines.next_line().await {
        interrupt::ask();
    }
}

async fn read_message<T: for<'a> Deserialize<'a>>(
    lines: &mut Lines<BufReader<Stdin>>,
) -> Result<T, Error> {
    let line = lines.next_line().await.map_err(Error::io("read an order"))?;
    let line = line.ok_or_else(|| {
        Error::usage("`agent` is how loadgen starts copies of itself; use `run` or `load`")
    })?;
    serde_json::from_str(&line).map_err(|error| Error::io("read an order")(error.into()))
}

fn send_to_controller(line: &Line) -> Result<(), Error> {
    let mut bytes = serde_json::to_vec(line).map_err(|error| Error::Output(error.into()))?;
    bytes.push(b'\n');
    let mut out = std::io::stdout().lock();
    out.write_all(&bytes).and_then(|()| out.flush()).map_err(Error::Output)
}
