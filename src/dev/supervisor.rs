//! The supervisor: one task that knows which nodes are to run and which do, and starts or ends processes accordingly.
//!
//! ```text
//!  orders (run.rs, control.rs, demo) ─┐               ┌─▶ processes (process.rs)
//!  ends of processes (keepers) ───────┼─▶ supervisor ─┼─▶ nodes.json (roster.rs)
//!  time (rest is over) ───────────────┘   life.rs     └─▶ states (watch), events (for people)
//! ```
//!
//! 1. Take one input, or the end of a rest.
//! 2. Let the node's [`NodeLife`] decide, and carry out the action.
//! 3. Publish the new states; answer the orders that are fulfilled.
//!
//! Invariants
//! - Every order is answered when none of its nodes is leaving any more; the answer has their actual states, which may not be
//!   the ones ordered.
//! - `nodes.json` follows every change once it has been published, and names only processes that were started here.

use std::process::ExitStatus;
use std::sync::Arc;

use atoll_node::runtime::env::Env;
use atoll_node::runtime::tasks::Tasks;
use atoll_protocol::ids::Name;
use tokio::sync::{mpsc, oneshot, watch};

use super::life::{Action, Input, NodeLife, NodeState, Restart, RunState, Verb};
use super::prepare::PlannedNode;
use super::process::{End, Launch, Running, launch};
use super::removed::removed_among;
use super::roster::Roster;

/// Something to print for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The node.
    pub node: Name,
    /// What happened.
    pub text: String,
}

/// A message to the supervisor.
#[derive(Debug)]
pub(super) enum Message {
    /// An order of the user.
    Order { verb: Verb, nodes: Vec<Name>, answer: oneshot::Sender<Vec<NodeState>> },
    /// A node that has joined the cluster: it is down until it is started. One that is known already changes nothing.
    Adopt(PlannedNode, Launch),
    /// From now on `nodes.json` exists.
    Publish(Arc<Roster>),
    /// No node is started again. Autoscaling may still be asking for servers.
    Close,
    /// A process ended.
    Exited { node: usize, status: ExitStatus },
}

/// Asks the supervisor for `verb` on `nodes`, and waits for the effect; `None` if it has stopped.
pub(super) async fn order(
    supervisor: &mpsc::Sender<Message>,
    verb: Verb,
    nodes: Vec<Name>,
) -> Option<Vec<NodeState>> {
    let (answer, states) = oneshot::channel();
    let order = Message::Order { verb, nodes, answer };
    supervisor.send(order).await.ok()?;
    states.await.ok()
}

/// What the supervisor works with.
pub(super) struct Deps {
    pub(super) env: Env,
    pub(super) tasks: Tasks,
    pub(super) inbox: mpsc::Receiver<Message>,
    /// For the keepers of the processes.
    pub(super) outbox: mpsc::Sender<Message>,
    pub(super) states: watch::Sender<Vec<NodeState>>,
    pub(super) events: mpsc::Sender<Event>,
}

/// The supervisor of one local cluster.
pub(super) struct Supervisor {
    deps: Deps,
    nodes: Vec<Managed>,
    restart: Restart,
    roster: Option<Arc<Roster>>,
    /// What `nodes.json` says.
    written: Vec<NodeState>,
    waiting: Vec<Waiting>,
    is_closing: bool,
}

/// A node and its process.
struct Managed {
    planned: PlannedNode,
    launch: Launch,
    life: NodeLife,
    running: Option<Running>,
}

impl Managed {
    /// A node that is down.
    fn new(planned: PlannedNode, launch: Launch, restart: Restart) -> Self {
        Self { planned, launch, life: NodeLife::new(restart), running: None }
    }
}

/// An order that is being carried out.
struct Waiting {
    nodes: Vec<usize>,
    answer: oneshot::Sender<Vec<NodeState>>,
}

impl Supervisor {
    /// A supervisor of `nodes`, all down.
    pub(super) fn new(
        deps: Deps,
        nodes: impl IntoIterator<Item = (PlannedNode, Launch)>,
        restart: Restart,
    ) -> Self {
        let nodes = nodes.into_iter();
        let managed =
            |(planned, launch): (PlannedNode, Launch)| Managed::new(planned, launch, restart);
        let nodes = nodes.map(managed).collect();
        Self {
            deps,
            nodes,
            restart,
            roster: None,
            written: Vec::new(),
            waiting: Vec::new(),
            is_closing: false,
        }
    }

    /// Works until the tasks are stopped, which must not be before the nodes are.
    pub(super) async fn run(mut self) {
        loop {
            let wakes_at = self.nodes.iter().filter_map(|node| node.life.wakes_at()).min();
            let rest = match wakes_at {
                Some(at) => self.deps.env.sleep_until(at),
                None => Box::pin(std::future::pending()),
            };
            tokio::select! {
                biased;
                () = self.deps.tasks.cancelled() => return,
                message = self.deps.inbox.recv() => match message {
                    Some(message) => self.handle_message(message),
                    None => return,
                },
                () = rest => {
                    for node in 0..self.nodes.len() {
                        self.handle_input(node, Input::Tick);
                    }
                }
            }
            self.publish();
            self.answer();
        }
    }

    fn handle_message(&mut self, message: Message) {
        match message {
            Message::Order { verb, nodes, answer } => {
                let named = |(index, node): (usize, &Managed)| {
                    nodes.contains(&node.planned.name).then_some(index)
                };
                let nodes: Vec<usize> = self.nodes.iter().enumerate().filter_map(named).collect();
                let is_ignored = self.is_closing && verb == Verb::Start;
                for &node in nodes.iter().filter(|_| !is_ignored) {
                    self.handle_input(node, Input::Order(verb));
                }
                self.waiting.push(Waiting { nodes, answer });
            }
            Message::Adopt(planned, launch) => {
                if self.nodes.iter().all(|node| node.planned.name != planned.name) {
                    self.nodes.push(Managed::new(planned.clone(), launch, self.restart));
                    self.roster = self.roster.as_ref().map(|roster| Arc::new(roster.with(planned)));
                }
            }
            Message::Close => self.is_closing = true,
            Message::Publish(roster) => self.roster = Some(roster),
            Message::Exited { node, status } => self.handle_exit(node, status),
        }
    }

    fn handle_exit(&mut self, index: usize, status: ExitStatus) {
        node_at(&mut self.nodes, index).running = None;
        self.handle_input(index, Input::Exited);
        let Managed { planned, life, .. } = node_at(&mut self.nodes, index);
        let state = life.shown();
        let is_removed = state == RunState::Restarting
            && status.code().is_some()
            && !removed_among(std::slice::from_ref(planned)).is_empty();
        let text = match state {
            _ if is_removed => {
                self.handle_input(index, Input::Order(Verb::Stop));
                "was removed from the cluster, and stays down".to_owned()
            }
            RunState::Restarting => format!("died ({status}); starts again in two seconds"),
            _ => format!("ended ({status})"),
        };
        self.tell(index, text);
    }

    /// Lets the node's life decide, and carries out what it decided.
    fn handle_input(&mut self, index: usize, input: Input) {
        let now = self.deps.env.mono();
        let node = node_at(&mut self.nodes, index);
        let Some(action) = node.life.handle(now, input) else {
            return;
        };
        match (action, &node.running) {
            (Action::Spawn, _) => self.spawn(index),
            (Action::Terminate, Some(running)) => running.end(End::Ask),
            (Action::Kill, Some(running)) => running.end(End::Force),
            (Action::Terminate | Action::Kill, None) => {
                debug_assert!(false, "a node that is up has a process");
            }
        }
    }

    fn spawn(&mut self, index: usize) {
        let Deps { env, tasks, outbox, .. } = &self.deps;
        let node = node_at(&mut self.nodes, index);
        debug_assert!(node.running.is_none(), "one process per node");
        let outbox = outbox.clone();
        let report = move |status| async move {
            // The supervisor is gone only when its process ends.
            let _ = outbox.send(Message::Exited { node: index, status }).await;
        };
        match launch(env, tasks, &node.launch, report) {
            Ok(running) => {
                let text = format!("started (pid {})", running.pid);
                node.running = Some(running);
                self.tell(index, text);
            }
            Err(error) => {
                let now = env.mono();
                // Exited never asks for an immediate spawn of a node that is up, so this does not recur.
                let action = node.life.handle(now, Input::Exited);
                debug_assert_eq!(action, None);
                self.tell(index, format!("cannot be started: {error}"));
            }
        }
    }

    fn tell(&mut self, index: usize, text: String) {
        let node = node_at(&mut self.nodes, index).planned.name.clone();
        // Dropped if nothing reads the events, or not fast enough: they are for people.
        let _ = self.deps.events.try_send(Event { node, text });
    }

    fn state_of(node: &Managed) -> NodeState {
        NodeState {
            id: node.planned.name.clone(),
            state: node.life.shown(),
            pid: node.running.as_ref().map(|running| running.pid),
            deaths: node.life.deaths(),
        }
    }

    fn publish(&mut self) {
        let states: Vec<NodeState> = self.nodes.iter().map(Self::state_of).collect();
        if let Some(roster) = &self.roster
            && self.written != states
        {
            match roster.write(&states) {
                Ok(()) => self.written.clone_from(&states),
                Err(error) => tracing::warn!(%error, "nodes.json is not up to date"),
            }
        }
        self.deps.states.send_replace(states);
    }

    fn answer(&mut self) {
        let is_settled =
            |index: &usize| self.nodes.get(*index).is_none_or(|node| node.life.is_settled());
        let (done, waiting): (Vec<_>, Vec<_>) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition(|order| order.nodes.iter().all(is_settled));
        self.waiting = waiting;
        for order in done {
            let nodes = order.nodes.iter().filter_map(|&index| self.nodes.get(index));
            // The client may have left.
            let _ = order.answer.send(nodes.map(Self::state_of).collect());
        }
    }
}

/// The node at `index`, which comes from the supervisor itself: names are resolved when an order arrives.
fn node_at(nodes: &mut [Managed], index: usize) -> &mut Managed {
    nodes.get_mut(index).expect("the supervisor keeps every node from its start on")
}
