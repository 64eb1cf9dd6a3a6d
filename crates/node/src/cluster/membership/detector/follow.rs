//! What one detector takes over from another one when nodes join or leave.

use super::Detector;

impl Detector {
    /// Goes on where `before` ends, which knew other nodes. It takes over what requests were told, so that it notices what differs,
    /// and judges no node earlier: this process may have stood still.
    pub(in crate::cluster::membership) fn follow(&mut self, before: Self) {
        let counted_from = self.silence.counted_from().max(before.silence.counted_from());
        self.silence.restart(counted_from);
        for node in self.others().filter(|&node| before.has(node)) {
            self.subjects[node] = before.subjects[node].clone();
        }
        self.published = before.published;
    }
}
