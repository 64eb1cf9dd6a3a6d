//! Minimizes a failing plan by delta debugging over all its components.
//!
//! 1. A round shrinks the parts that most complicate debugging before the others: faults and the pauses between them
//!    first, then length, clients, operations, keys, nodes, at last knobs and the strength of what is left (`faults.rs`,
//!    `cluster.rs`, `settings.rs`).
//! 2. Each step proposes a smaller plan; it is kept if it can be run and `fails` says that it still fails the same way.
//! 3. Rounds go on until one of them keeps nothing, or the allowed number of runs is used up.
//!
//! Invariants
//! - The result fails, and so did every plan that was kept on the way.
//! - If the runs suffice, no single fault can be left out of the result.
//!
//! Source: Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", TSE 2002 (ddmin).

mod cluster;
mod faults;
mod settings;
mod attempts;

use crate::plan::Plan;

use attempts::Attempts;

/// The progress reported after each run.
#[derive(Debug)]
pub struct ShrinkProgress<'a> {
    /// Runs so far.
    pub runs: u32,
    /// The step that was just accepted; `None` if the candidate was rejected.
    pub kept: Option<&'a str>,
    /// The smallest failing plan so far.
    pub best: &'a Plan,
}

/// The result of shrinking.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The smallest plan that was seen to fail.
    pub plan: Plan,
    /// The number of runs used.
    pub runs: u32,
    /// Whether every step was tried on this plan; if not, more runs may make it smaller.
    pub complete: bool,
}

/// Shrinks the failing `plan`, calling `fails` at most `runs` times.
pub fn shrink(
    plan: &Plan,
    runs: u32,
    fails: impl FnMut(&Plan) -> bool,
    progress: impl FnMut(&ShrinkProgress<'_>),
) -> Shrunk {
    let mut search = Search { best: plan.clone(), runs: 0, runs_max: runs, fails, progress };
    let mut complete = false;
    while !complete && !search.is_spent() {
        let before = search.best.clone();
        faults::remove(&mut search);
        faults::hasten(&mut search);
        cluster::shorten(&mut search);
        settings::reduce_work(&mut search);
        cluster::remove_nodes(&mut search);
        settings::simplify(&mut search);
        faults::weaken(&mut search);
        complete = before == search.best && !search.is_spent();
    }
    Shrunk { plan: search.best, runs: search.runs, complete }
}

struct Search<F, P> {
    best: Plan,
    runs: u32,
    runs_max: u32,
    fails: F,
    progress: P,
}

impl<F, P> Search<F, P> {
    fn is_spent(&self) -> bool {
        self.runs >= self.runs_max
    }
}

impl<F: FnMut(&Plan) -> bool, P: FnMut(&ShrinkProgress<'_>)> Attempts for Search<F, P> {
    fn best(&self) -> &Plan {
        &self.best
    }

    fn attempt(&mut self, what: &str, candidate: Plan) -> bool {
        if self.is_spent() || candidate == self.best || candidate.check().is_err() {
            return false;
        }
        self.runs += 1;
        let keep = (self.fails)(&candidate);
        if keep {
            self.best = candidate;
        }
        let kept = keep.then_some(what);
        (self.progress)(&ShrinkProgress { runs: self.runs, kept, best: &self.best });
        keep
    }
}

#[cfg(test)]
mod tests;
