//! Decides whether a read reflects every acknowledged write. A write that failed may or may not have been applied.

use std::collections::BTreeSet;

/// What write number `n` does.
#[derive(Clone, Copy, Debug)]
pub(super) enum Model {
    /// Adds the word `v{n}`.
    Members,
    /// Adds 1.
    Counter,
    /// Replaces the value with `n`.
    Register,
}

/// The numbers of the writes that one sequential writer has finished.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) acknowledged: Vec<usize>,
    pub(super) failed: Vec<usize>,
}

impl History {
    pub(super) fn attempts(&self) -> usize {
        self.acknowledged.len() + self.failed.len()
    }

    pub(super) fn check(&self, model: Model, read: &str) -> Result<(), String> {
        let number = || read.trim().parse::<usize>().map_err(|_| format!("{read:?} is no number"));
        let problem = match model {
            Model::Members => {
                let words = BTreeSet::from_iter(read.split(|c: char| !c.is_alphanumeric()));
                let mut lost = self.acknowledged.clone();
                lost.retain(|n| !words.contains(format!("v{n}").as_str()));
                (!lost.is_empty()).then(|| format!("the acknowledged writes {lost:?} are lost"))
            }
            Model::Counter => {
                let sum = number()?;
                let range = self.acknowledged.len()..=self.attempts();
                (!range.contains(&sum)).then(|| format!("the sum is {sum}, not in {range:?}"))
            }
            Model::Register => {
                let value = number()?;
                let last = self.acknowledged.last();
                (last != Some(&value) && !self.failed.contains(&value))
                    .then(|| format!("the value is {value}, but the last write was {last:?}"))
            }
        };
        problem.map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::{History, Model};

    #[test]
    fn only_failed_writes_may_be_missing() {
        let history = History { acknowledged: vec![0, 1], failed: vec![2] };
        for (model, valid, invalid) in [
            (Model::Members, ["v0 v1", "v2,v1,v0"], ["v0 v2", "v0 v11", ""]),
            (Model::Counter, ["2", "3\n"], ["1", "4", ""]),
            (Model::Register, ["1", "2"], ["0", "3", ""]),
        ] {
            assert!(valid.iter().all(|read| history.check(model, read).is_ok()), "{model:?}");
            assert!(invalid.iter().all(|read| history.check(model, read).is_err()), "{model:?}");
        }
    }
}
