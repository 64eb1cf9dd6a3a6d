//! How a step of shrinking tries a smaller plan.

use crate::plan::Plan;

/// The interface of the shrinking steps: the best plan so far, and a way to try another.
pub(super) trait Attempts {
    fn best(&self) -> &Plan;

    /// Tries `candidate`, and returns whether it became the new best plan.
    fn attempt(&mut self, what: &str, candidate: Plan) -> bool;

    /// Tries the best plan with a change.
    fn try_change(&mut self, what: &str, change: &dyn Fn(&mut Plan)) -> bool {
        let mut candidate = self.best().clone();
        change(&mut candidate);
        self.attempt(what, candidate)
    }

    /// Minimizes a number: tries `least`, then bisects. Gives up early if lowering the number by one already makes the plan pass.
    fn lower(&mut self, what: &str, least: u64, read: &dyn Fn(&Plan) -> u64, write: Write<'_>) {
        let now = read(self.best());
        let keeps = |this: &mut Self, value: u64| this.try_change(what, &|plan| write(plan, value));
        if now <= least || keeps(self, least) || now - 1 == least || !keeps(self, now - 1) {
            return;
        }
        let (mut too_small, mut enough) = (least, now - 1);
        while enough - too_small > 1 {
            let middle = too_small + (enough - too_small) / 2;
            if keeps(self, middle) {
                enough = middle;
            } else {
                too_small = middle;
            }
        }
    }
}

/// Sets a number of a plan.
pub(super) type Write<'a> = &'a dyn Fn(&mut Plan, u64);

/// Converts to `u32`, saturating.
pub(super) fn narrow(value: u64) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}
