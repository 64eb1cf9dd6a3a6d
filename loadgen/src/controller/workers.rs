//! The agent processes of a run, and their protocol with the controller.
//!
//! ```text
//! this process                                  loadgen agent
//!   {"plan": …, "number": 3}      ──stdin──▶    connects
//!                                 ◀──stdout──   "ready"
//!   {"start": {"secs": …}}        ──stdin──▶    waits for the moment, runs
//!                                 ◀──stdout──   {"interval": …}   every second
//!   "stop"                        ──stdin──▶    sends no more requests, if the run is interrupted
//!                                 ◀──stdout──   "sent"            after the last interval
//!   "finish"                      ──stdin──▶    reads the writes back, now that the events have ended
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
use tokio::sync::{Notify, mpsc, oneshot};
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

/// A message to a running agent.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Signal {
    Stop,
    Finish,
}

/// A message from an agent to the controller.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Line {
    Ready,
    Interval(Box<Interval>),
    Sent,
    Done(Option<Verification>),
    Failed(AgentFailure),
}

/// All processes of a run.
pub(super) struct Workers {
    lines: mpsc::Receiver<(u64, Line)>,
    starts: Vec<Start>,
    children: Vec<Child>,
    count: u64,
    /// The number of agents that still send requests.
    sending: u64,
    /// [`Signal::Finish`] for an agent in this process.
    finish: Arc<Notify>,
    is_stopped: bool,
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
            count: plan.processes,
            sending: plan.processes,
            finish: Arc::default(),
            is_stopped: false,
        };
        if plan.processes == 1 {
            let (start, starts) = oneshot::channel();
            // Connect before spawning the task, so that a failure is returned with the SDK's original error.
            let agent = Agent::connect(Arc::clone(plan), 0).await?;
            tasks.spawn(run_in_process(agent, starts, sender, workers.finish.clone()));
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
                Some((agent, Line::Interval(_) | Line::Sent | Line::Done(_))) => {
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

    /// The next second of any agent; `None` once all have sent their last request.
    pub(super) async fn next(&mut self) -> Result<Option<Interval>, Error> {
        while self.sending > 0 {
            match self.receive().await? {
                Line::Interval(interval) => return Ok(Some(*interval)),
                line => self.sending -= u64::from(matches!(line, Line::Sent)),
            }
        }
        Ok(None)
    }

    /// Starts the read-back of `--verify`, and returns its result when all processes have ended.
    pub(super) async fn finish(mut self) -> Result<Option<Verification>, Error> {
        self.finish.notify_one();
        self.signal(Signal::Finish).await;
        let mut verifications = Vec::new();
        for _ in 0..self.count {
            if let Line::Done(verification) = self.receive().await? {
                verifications.extend(verification);
            }
        }
        self.starts.clear();
        for mut child in self.children {
            child.wait().await.map_err(Error::io("wait for a process of the run"))?;
        }
        Ok(verifications.into_iter().reduce(Verification::plus))
    }

    /// Waits for a message, and passes an interrupt on meanwhile.
    async fn receive(&mut self) -> Result<Line, Error> {
        loop {
            tokio::select! {
                line = self.lines.recv() => return match line {
                    Some((agent, Line::Failed(failure))) => Err(Error::Agent { agent, failure }),
                    Some((_, line)) => Ok(line),
                    None => Err(Error::Agent { agent: 0, failure: unexpected_exit() }),
                },
                () = interrupt::asked(), if !self.is_stopped => {
                    self.is_stopped = true;
                    self.signal(Signal::Stop).await;
                }
            }
        }
    }

    async fn signal(&mut self, signal: Signal) {
        for start in &mut self.starts {
            if let Start::Subprocess(stdin) = start {
                // Ignore a write error, which means that the process has already exited.
                let _ = send_to_agent(stdin, &signal).await;
            }
        }
    }
}

/// Runs an agent within this process.
async fn run_in_process(
    agent: Agent,
    starts: oneshot::Receiver<StartMessage>,
    sender: mpsc::Sender<(u64, Line)>,
    finish: Arc<Notify>,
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
        let _ = interval_sender.send((0, Line::Sent)).await;
    };
    let (ended, ()) = tokio::join!(agent.run(go.start, sink, finish.notified()), forward);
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
        send_to_controller(&Line::Sent)
    };
    let finish = Notify::new();
    let run = async {
        let (ended, forwarded) =
            tokio::join!(agent.run(go.start, sink, finish.notified()), forward);
        forwarded.and(ended)
    };
    tokio::select! {
        biased;
        ended = run => ended,
        () = listen(&mut lines, &finish) => Err(Error::io("go on")(std::io::Error::other("the run was given up"))),
    }
}

/// Follows the controller's signals. Returns when stdin closes.
async fn listen(lines: &mut Lines<BufReader<Stdin>>, finish: &Notify) {
    while let Ok(signal) = read_message(lines).await {
        match signal {
            Signal::Stop => interrupt::ask(),
            Signal::Finish => finish.notify_one(),
        }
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
