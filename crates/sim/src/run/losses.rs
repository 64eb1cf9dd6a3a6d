//! Permanently lost machines, and an administrator that replaces them while clients write and other nodes fail.
//!
//! 1. [`lose_machines`] powers off founders (initial nodes). If too few voters remain, the administrator forces a new voter set.
//! 2. One change adds a new node for each, and declares the old ones lost. They are removed as soon as they own nothing.
//!    If the empty serial keyspace of an upgrade loses its majority, that change is refused, and the administrator accepts the loss.
//! 3. A machine may come back with its old disk: while its partitions move, or after its removal. It must learn that it was removed.
//! 4. [`check_losses`] checks that the replacement completes after healing. Then the founders' names are added again, with empty
//!    disks, and the nodes that replaced them leave with all others that were added.
//!
//! Reports
//! - `I18 a lost machine is replaced`: Once everything has healed, the successor of a lost machine
//!   has all its partitions, and the machine can be removed.
//! - `I9 a removed node learns that it was removed`: It does so even if it was down at the time,
//!   and the other nodes refuse it.

use std::sync::Arc;
use std::time::Duration;

use atoll_prng::Prng;
use atoll_protocol::change::{Change, NewNode, Removal};
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::topology::{Edit, Topology};
use parking_lot::Mutex;

use super::epochs::{Applied, Changes, Fate, RETRY_DELAY};
use super::recovery::{Doing, Operator};
use super::status::check_status_of_reads;
use super::visitor::{PATIENCE, time_for_moves};
use crate::clients::Control;
use crate::exec::Owner;
use crate::history::LossKind;
use crate::world::{Newcomer, World};

/// Longest pause before each step of the administrator, and between two losses.
const PAUSE_MS_MAX: u64 = 2_000;

/// The interval between attempts to remove the lost nodes.
const REMOVE_EVERY: Duration = Duration::from_secs(1);

/// A callback that queues a command for the world.
type Order = Box<dyn Fn() + Send + Sync>;

/// When a lost machine comes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Return {
    Never,
    /// The machine returns while its partitions move. This is skipped if the voters were replaced by force, because the returning
    /// voters could still decide changes.
    WhileMoving,
    AfterRemoval,
}

/// A founder whose machine is lost.
#[derive(Clone)]
struct Lost {
    /// The node's index in the plan.
    number: usize,
    name: Name,
    capacity: u32,
    /// The node that replaces it.
    successor: Newcomer,
    add_successor: Edit,
    add_again: Edit,
}

/// The lost machines of a run.
#[derive(Default)]
pub(super) struct Losses {
    /// The lost nodes. The list is emptied when they are added to the cluster again.
    lost: Mutex<Vec<Lost>>,
    /// A description of what the administrator is waiting for; `None` once the nodes are removed.
    waits_for: Doing,
}

/// The administrator that replaces the lost machines.
struct Replacer {
    /// Its requests go to the surviving initial nodes, and to the replacements once they start.
    operator: Operator,
    lost: Vec<Lost>,
    /// False if clients use serial keys. Such plans keep a majority of each key, so a refusal would be a bug.
    may_accept_loss: bool,
}

/// Schedules the plan's machine losses within `span`, and starts an administrator that replaces them.
pub(super) fn lose_machines(world: &World, control: &Control, span: Duration) -> Losses {
    let count = world.plan().workload.lost_machines as usize;
    if count == 0 {
        return Losses::default();
    }
    let mut prng = Prng::stream(world.plan().seed, "losses");
    let mut seats: Vec<usize> = (0..usize::from(world.plan().shape.nodes())).collect();
    let numbers: Vec<usize> = (0..count).map(|_| seats.remove(prng.index(seats.len()))).collect();
    let returns = [Return::Never, Return::Never, Return::WhileMoving, Return::AfterRemoval];
    let returns = prng.pick(&returns).copied().unwrap_or(Return::Never);
    let how = if returns == Return::Never { LossKind::Replaced } else { LossKind::Abandoned };
    let (lost, joins): (Vec<_>, Vec<_>) = numbers.iter().map(|at| prepare(world, *at)).unzip();
    let losses: Vec<_> = numbers.iter().map(|number| world.lose(*number, how)).collect();
    let comebacks: Vec<_> = numbers.iter().map(|number| world.bring_back(*number)).collect();
    let Some((mut replacer, owner)) = Replacer::new(world, &lost) else { return Losses::default() };
    let waits_for = Arc::clone(&replacer.operator.doing);
    let (control, begin) = (control.clone(), span.mul_f64(prng.below(60) as f64 / 100.0));
    let work = async move {
        replacer.operator.admin.env.sleep(begin).await;
        for lose in losses {
            lose();
            replacer.pause().await;
        }
        let was_forced = replacer.declare_lost().await;
        joins.iter().for_each(|join| join());
        replacer.operator.seats.extend(replacer.lost.iter().map(|lost| lost.successor.process.0));
        if returns == Return::WhileMoving && !was_forced {
            replacer.pause().await;
            comebacks.iter().for_each(|comeback| comeback());
            replacer.operator.recorder.reach("lost machine came back");
        }
        replacer.remove(&control).await;
        if returns == Return::AfterRemoval {
            comebacks.iter().for_each(|comeback| comeback());
            replacer.operator.recorder.reach("removed node came back");
        }
        *replacer.operator.doing.lock() = None;
    };
    world.exec.spawn(owner, "admin", Box::pin(work));
    Losses { lost: Mutex::new(lost), waits_for }
}

/// Returns the description of founder `number`, and a callback that starts its successor.
fn prepare(world: &World, number: usize) -> (Lost, Order) {
    let founder = world.topology.nodes().get(number).expect("it is a founder");
    let dc = world.topology.dc(founder.dc).expect("it is in a datacenter");
    let add = |node: &Name, address: &str| Edit::Add {
        node: node.clone(),
        dc: dc.name.clone(),
        rack: founder.rack.clone(),
        address: address.to_owned(),
        capacity: founder.capacity,
    };
    let successor = world.prepare_newcomer(&format!("successor-{number}"));
    let lost = Lost {
        number,
        name: founder.name.clone(),
        capacity: founder.capacity,
        add_successor: add(&successor.name, &successor.address),
        add_again: add(&founder.name, founder.address.as_deref().unwrap_or_default()),
        successor: successor.clone(),
    };
    (lost, Box::new(world.join(&successor)))
}

impl Losses {
    /// Whether the administrator has not removed the lost nodes yet.
    pub(super) fn is_pending(&self) -> bool {
        self.waits_for.lock().is_some()
    }
}

impl Replacer {
    fn new(world: &World, lost: &[Lost]) -> Option<(Self, Owner)> {
        let mut seats: Vec<usize> = (0..usize::from(world.plan().shape.nodes())).collect();
        seats.retain(|seat| lost.iter().all(|lost| lost.number != *seat));
        let (operator, owner) = Operator::new(world, seats)?;
        let may_accept_loss = world.plan().workload.data.serial_clients == 0;
        Some((Self { operator, lost: lost.to_vec(), may_accept_loss }, owner))
    }

    async fn pause(&mut self) {
        let pause = Duration::from_millis(self.operator.admin.prng.below(PAUSE_MS_MAX));
        self.operator.admin.env.sleep(pause).await;
    }

    /// Submits `edits` to a surviving node and returns the resulting topology.
    async fn change(&mut self, edits: Vec<Edit>) -> Option<Topology> {
        self.try_change(edits).await.ok()
    }

    async fn try_change(&mut self, edits: Vec<Edit>) -> Result<Topology, Applied> {
        let seat = self.operator.seat();
        self.operator.admin.change(seat, edits, &self.operator.recorder).await
    }

    fn names(&self) -> Vec<Name> {
        self.lost.iter().map(|lost| lost.name.clone()).collect()
    }

    /// Adds the successors and declares the machines lost. Returns whether it tried to force the voter set.
    async fn declare_lost(&mut self) -> bool {
        let names = self.names();
        let adds = self.lost.iter().map(|lost| lost.add_successor.clone());
        let edits: Vec<Edit> =
            adds.chain(names.iter().cloned().map(|node| Edit::Lose { node })).collect();
        let mut was_forced = false;
        while let Err(applied) = self.try_change(edits.clone()).await {
            if matches!(applied, Applied::NeedsConsent) && self.may_accept_loss {
                self.accept_loss().await;
            }
            self.operator.admin.env.sleep(RETRY_DELAY).await;
            self.operator.note("the voters".to_owned());
            was_forced |= self.operator.force_if_needed(&names).await;
        }
        was_forced
    }

    /// Runs `atoll topology replace --lost --accept-data-loss` once for each machine, as the refusal advises.
    async fn accept_loss(&mut self) {
        for Lost { name: old, add_successor, .. } in self.lost.clone() {
            let Edit::Add { node, dc, rack, address, .. } = add_successor else { continue };
            let new = NewNode { node, dc, rack, address };
            let replace = Change::Replace { old, new, removal: Removal::LostWithData };
            if self.operator.command(&replace).await.is_ok() {
                self.operator.recorder.reach("machine replaced without a serial majority");
            }
        }
    }

    /// Removes the lost nodes once they own nothing.
    async fn remove(&mut self, control: &Control) {
        let edits: Vec<Edit> = self.names().into_iter().map(|node| Edit::Remove { node }).collect();
        while self.change(edits.clone()).await.is_none() {
            self.operator.admin.env.sleep(REMOVE_EVERY).await;
            let Some(topology) = self.change(Vec::new()).await else { continue };
            let (moves, epoch) = (topology.moves().len(), topology.epoch());
            self.operator.note(format!("{moves} partitions in epoch {epoch}"));
            if control.is_over() {
                let edits = self.unblocking(&topology);
                if self.change(edits.clone()).await.is_none() {
                    // A machine that has come back cannot be declared lost again. The refusal says to drain it.
                    let drain = |edit| match edit {
                        Edit::Lose { node } => Edit::Weigh { node, capacity: 0 },
                        other => other,
                    };
                    self.change(edits.into_iter().map(drain).collect()).await;
                }
                // Another voter may have lost its disk since the machines were declared lost.
                self.operator.force_if_needed(&self.names()).await;
            }
        }
        self.operator.recorder.reach("lost machine replaced");
    }

    /// Edits that clear obstacles left by other administrators: paused moves, weights of nodes that never started, and a revert
    /// to the weights from before the loss.
    fn unblocking(&self, topology: &Topology) -> Vec<Edit> {
        let drain = |index: NodeIndex| {
            let (node, member) = (topology.node(index)?, topology.member(index));
            let is_successor = self.lost.iter().any(|lost| lost.successor.name == node.name);
            let edit = Edit::Weigh { node: node.name.clone(), capacity: 0 };
            (member.never_came() && !is_successor && node.capacity > 0).then_some(edit)
        };
        let resume = topology.is_paused().then_some(Edit::Resume);
        let successors = self
            .lost
            .iter()
            .map(|lost| Edit::Weigh { node: lost.successor.name.clone(), capacity: lost.capacity });
        let lost = self.names().into_iter().map(|node| Edit::Lose { node });
        topology
            .node_indices()
            .filter_map(drain)
            .chain(resume)
            .chain(successors)
            .chain(lost)
            .collect()
    }
}

/// Checks that lost nodes are replaced, and learn of their removal if they return. Then adds them back with empty disks.
pub(super) fn check_losses(world: &mut World, losses: &Losses, changes: &Changes) {
    let lost = std::mem::take(&mut *losses.lost.lock());
    if lost.is_empty() {
        return;
    }
    let end = world.exec.now().after(time_for_moves(world));
    if losses.is_pending() {
        check_status_of_reads(world);
    }
    if !world.run_until(end, |_| losses.waits_for.lock().is_none()) {
        let detail = format!(
            "the administrator waits for {:?}; {}",
            losses.waits_for.lock(),
            world.describe_down()
        );
        return world.recorder.find("I18 a lost machine is replaced", detail);
    }
    let end = world.exec.now().after(PATIENCE);
    if !world.run_until(end, |world| lost.iter().all(|lost| !world.misses_removal(lost.number))) {
        let detail = "a node that came back takes itself for a member".to_owned();
        return world.recorder.find("I9 a removed node learns that it was removed", detail);
    }
    changes.lock().extend(lost.iter().map(|lost| (lost.successor.name.clone(), Fate::There)));
    add_again(world, &lost);
}

/// Adds the founders again, and starts them on empty disks.
fn add_again(world: &mut World, lost: &[Lost]) {
    let Some((mut replacer, owner)) = Replacer::new(world, lost) else { return };
    let added: Arc<Mutex<Option<Arc<Topology>>>> = Arc::default();
    let told = added.clone();
    let work = async move {
        let edits: Vec<Edit> = replacer.lost.iter().map(|lost| lost.add_again.clone()).collect();
        while told.lock().is_none() {
            replacer.operator.admin.env.sleep(RETRY_DELAY).await;
            let changed = replacer.change(edits.clone()).await;
            *told.lock() = changed.map(Arc::new);
        }
    };
    world.exec.spawn(owner, "admin", Box::pin(work));
    let end = world.exec.now().after(PATIENCE);
    world.run_until(end, |_| added.lock().is_some());
    let Some(added) = added.lock().take() else {
        let detail = "the name of a removed node cannot be added again".to_owned();
        return world.recorder.find("I13 changes of the topology end", detail);
    };
    // Take the topology from a member, as a joining node does, because the administrator's reply has only a part of it.
    let whole = |world: &World| {
        world.topologies().into_iter().find(|topology| topology.epoch() >= added.epoch())
    };
    world.run_until(end, |world| whole(world).is_some());
    let Some(topology) = whole(world) else { return };
    lost.iter().for_each(|lost| world.rejoin(lost.number, &topology));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::tests::{assert_reported, freeze, plan, started};

    #[test]
    fn a_replacement_that_does_not_finish_is_reported() {
        let mut plan = plan(2, 2);
        plan.workload.lost_machines = 1;
        let mut world = started(&plan);
        freeze(&world);
        let losses = lose_machines(&world, &Control::new(1), Duration::ZERO);
        check_losses(&mut world, &losses, &Changes::default());
        assert_reported("I18 a lost machine is replaced", &world);
    }

    #[test]
    fn a_node_that_is_unaware_of_its_removal_is_reported() {
        let mut world = started(&plan(1, 1));
        freeze(&world);
        let losses = Losses { lost: Mutex::new(vec![prepare(&world, 0).0]), ..Losses::default() };
        check_losses(&mut world, &losses, &Changes::default());
        assert_reported("I9 a removed node learns that it was removed", &world);
    }
}
