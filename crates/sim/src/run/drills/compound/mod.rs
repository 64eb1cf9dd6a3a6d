//! Compound failures: each strikes before the previous one is repaired, and an operator then follows `docs/recover`.
//!
//! 1. Keys are written and deleted before, between and after the failures (`ledger.rs`).
//! 2. The status is checked (I75) once the failures are detected, after the operator's commands, and at the end.
//! 3. The cluster must become healthy (I33). It must have every acknowledged write, unless a loss was reported (I76).

mod case;
mod ledger;

use atoll_protocol::change::{Change, NewNode, Removal};
use atoll_protocol::ids::Name;
use atoll_protocol::wire::Request;

use super::steps::{accepts, happens, name, newest, pause, require, settle};
use crate::disk::Damage;
use crate::disk::{DiskFaults, Space};
use crate::history::LossKind;
use crate::run::manual::{Remedy, reporting};
use crate::run::recovery::{RECOVERABLE, perform};
use crate::run::salvages::check_salvages;
use crate::run::status::check_status;
use crate::run::visitor::PATIENCE;
use crate::world::World;
pub use case::{CompoundFailure, FailureKind, Layout};
use ledger::Ledger;

/// What the operator knows without asking the cluster.
#[derive(Clone, Default)]
struct Agenda {
    /// All machines that are gone.
    lost: Vec<Name>,
    lost_dcs: Vec<Name>,
    /// Dead nodes, and their spares.
    replacements: Vec<(Name, NewNode)>,
    /// The moves that the cluster has not accepted yet.
    moves: Vec<Change>,
}

impl CompoundFailure {
    pub(in crate::run) fn execute(&self, world: &mut World) {
        super::run_script(world, |world| self.script(world));
    }

    fn script(&self, world: &mut World) -> Option<()> {
        let mut ledger = Ledger::create(world)?.write(world)?;
        world.snapshot_all();
        ledger = ledger.write(world)?;
        // The deletions are purged meanwhile, so a restored disk has values without a tombstone elsewhere.
        pause(world);
        let mut agenda = Agenda::default();
        for (kind, node) in self.strikes() {
            agenda.strike(world, kind, node)?;
            if kind.needs_operator() {
                ledger = ledger.write(world)?;
            }
        }
        pause(world);
        ledger = ledger.write(world)?;
        check_status(world, &ledger.probes())?;
        enlarge_full_disks(world)?;
        agenda.clone().give_commands(world)?;
        check_status(world, &ledger.probes())?;
        agenda.restore_health(world)?;
        ledger.check(world)?;
        check_status(world, &ledger.probes())
    }
}

impl Agenda {
    /// Returns as soon as the failure of founder `number` has taken effect.
    fn strike(&mut self, world: &mut World, kind: FailureKind, number: usize) -> Option<()> {
        let running = world.running();
        let victim = running.iter().find(|node| node.number == number).expect("it has not failed");
        let successor = |world: &World| {
            let spare = world.prepare_newcomer(&format!("successor-{number}"));
            world.join(&spare)();
            let (dc, rack) = (victim.dc.clone(), name("r0"));
            NewNode { node: spare.name, dc, rack, address: spare.address }
        };
        match kind {
            FailureKind::DeadNode => {
                world.lose_now(number, LossKind::Replaced);
                self.lost.push(victim.name.clone());
                self.replacements.push((victim.name.clone(), successor(world)));
            }
            FailureKind::LostDc => {
                for node in running.iter().filter(|node| node.dc == victim.dc) {
                    world.lose_now(node.number, LossKind::Replaced);
                    self.lost.push(node.name.clone());
                }
                self.lost_dcs.push(victim.dc.clone());
            }
            FailureKind::NewDisk => world.empty_disk(number),
            FailureKind::RestoredDisk => world.restore_snapshot(number),
            FailureKind::FullDisk => {
                world
                    .set_faults(number, DiskFaults { space: Space::Full, ..DiskFaults::default() });
            }
            FailureKind::DamagedTable => {
                world.damage_table(number, Damage::FlippedBit);
                assert!(
                    world.damaged_files().iter().any(|damaged| damaged.0 == number),
                    "it has tables"
                );
            }
            FailureKind::Move => {
                let (old, new) = (victim.name.clone(), successor(world));
                let spare = new.node.clone();
                let change = Change::Replace { old, new, removal: Removal::Leaving };
                if accepts(world, victim.process, Request::Change(change.clone())) {
                    happens(world, |world| {
                        world.running().iter().any(|running| running.name == spare)
                    });
                } else {
                    self.moves.push(change);
                }
            }
        }
        let must_refill = matches!(kind, FailureKind::NewDisk | FailureKind::RestoredDisk);
        require(world, RECOVERABLE, "a node does not refill its replaced disk", |world| {
            !must_refill || happens(world, |world| world.is_filling(number))
        })
    }

    /// Declares all losses, and then repeats the moves that were refused.
    fn give_commands(self, world: &mut World) -> Option<()> {
        perform(world, async move |mut operator| {
            for dc in self.lost_dcs {
                let remove = |removal| Change::RemoveDc { dc: dc.clone(), removal };
                operator.give_up(&self.lost, remove).await;
            }
            for (old, new) in self.replacements {
                let replace =
                    |removal| Change::Replace { old: old.clone(), new: new.clone(), removal };
                operator.give_up(&self.lost, replace).await;
            }
            for change in self.moves {
                operator.insist(&change).await;
            }
        })
    }

    /// Waits for all repairs and moves, and for `health OK`.
    fn restore_health(&self, world: &mut World) -> Option<()> {
        self.await_health(world)?;
        let end = world.exec.now().after(PATIENCE);
        world.run_until(end, |world| newest(world).retiring().next().is_none());
        world.switch_off_removed();
        settle(world)?;
        check_salvages(world);
        self.await_health(world)
    }

    fn await_health(&self, world: &mut World) -> Option<()> {
        // Each node needs each remedy at most once.
        for _ in 0..=2 * world.members().len() {
            let lost = self.lost.clone();
            let work = perform(world, async move |mut operator| operator.await_health(&lost).await);
            let Some((name, remedy)) = work? else { return Some(()) };
            for node in world.running().into_iter().filter(|node| node.name == name) {
                match remedy {
                    Remedy::Restart => world.stop(node.number),
                    Remedy::ReplaceDisk => world.empty_disk(node.number),
                }
                happens(world, World::all_up);
            }
        }
        require(world, RECOVERABLE, "the remedies do not clear the conditions", |_| false)
    }
}

/// Adds space to the nodes that report a full disk. Each is asked directly, because it may be unable to admit a new peer.
fn enlarge_full_disks(world: &mut World) -> Option<()> {
    for node in world.running() {
        let seats = vec![node.process.0];
        let status = perform(world, async move |mut operator| {
            operator.seats = seats;
            operator.await_status().await
        })?;
        let reports = |code| reporting(&status, &[code]).contains(&node.name);
        if reports("disk-full") {
            world.set_faults(node.number, DiskFaults::default());
            if reports("cannot-vote") {
                world.recorder.reach("full disk cannot vote");
            }
        }
    }
    Some(())
}
