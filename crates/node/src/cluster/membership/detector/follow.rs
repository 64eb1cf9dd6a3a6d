//! Carries state over to the new detector when nodes join or leave.

use super::Detector;

impl Detector {
    /// Takes over from `before`, the detector for the previous set of nodes. Keeps the published health, so that changes are
    /// detected, and any grace period after a process pause.
    pub(in crate::cluster::membership) fn follow(&mut self, before: Self) {
        let counted_from = self.silence.counted_from().max(before.silence.counted_from());
        self.silence.restart(counted_from);
        for node in self.others().filter(|&node| before.has(node)) {
            self.subjects[node] = before.subjects[node].clone();
        }
        self.published = before.published;
    }
}
