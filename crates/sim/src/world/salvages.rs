//! Damaged tables and value files, which a node must repair from other replicas while its disk stays in use.
//!
//! The damage counts as a detected loss: it excuses only writes that no other replica had. When the file is gone, the recorder
//! checks what the salvage has left.

use super::World;
use crate::disk::Damage;
use crate::history::{Forgetting, LossKind};

impl World {
    /// Damages a file of the node's store, if it has any.
    pub(crate) fn damage_table(&mut self, number: usize, damage: Damage) {
        let Some(member) = self.nodes.get(number) else { return };
        if let Some(place) = member.disk.damage_table(damage) {
            self.exec.notes().note("damage", [number as u64, 0, 0, 0], || place);
            self.count("damaged table");
            if self.recorder.sweeps() > 0 {
                self.recorder.reach("table damaged after a purge");
            }
            self.note_salvages();
        }
    }

    /// The damaged files that are not repaired, each with its node's number.
    pub(crate) fn damaged_files(&self) -> Vec<(usize, String)> {
        let present = self.nodes.iter().enumerate().filter(|(_, member)| member.is_there());
        present
            .flat_map(|(number, member)| {
                member.unrepaired_files().into_iter().map(move |name| (number, name))
            })
            .collect()
    }

    /// Records the files that were damaged or salvaged since the last call.
    pub(super) fn note_salvages(&mut self) {
        for member in &mut self.nodes {
            if let Some(tables) = self.recorder.quarantined_tables(member.own.0) {
                if tables.len() > member.quarantined.len() {
                    self.recorder.reach("damaged table quarantined");
                }
                member.quarantined = tables;
            }
            let (node, damaged) = (member.own.0, member.unrepaired_files().len());
            let before = std::mem::replace(&mut member.damaged_files, damaged);
            if damaged != before {
                let forgetting = Forgetting { node, at: self.exec.now(), how: LossKind::Replaced };
                self.recorder.state().history.forgettings.push(forgetting);
            }
            if damaged < before && member.is_up() {
                self.recorder.reach("damaged file salvaged");
                let topology = member.life.as_ref().map(|(_, node)| node.topology());
                if topology.is_some_and(|own| {
                    own.node_indices().any(|other| own.has(other) && own.is_lost(other))
                }) {
                    self.recorder.reach("file salvaged beside a lost node");
                }
                self.recorder.check_salvage(node);
            }
        }
    }
}
