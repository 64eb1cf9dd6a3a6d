//! Seeded random commands, from the files in `cases/`.
//!
//! A line `name = a | b` adds alternatives to a rule, and `<name>` draws one of them. `_` is the empty alternative, ` ; ` separates
//! commands, `¶` is a line break, and `@` is one key for the whole sequence.
//! `ATOLL_TEST_SEED` and `ATOLL_TEST_ROUNDS` override the defaults.

use std::collections::BTreeMap;

use atoll_prng::Prng;

use crate::harness::ROOT;

pub(super) struct Grammar {
    rules: BTreeMap<String, Vec<String>>,
    pub(super) random: Prng,
}

/// The lines of a file in `cases/`, without comments.
pub(super) fn cases(file: &str) -> Vec<String> {
    let text = std::fs::read_to_string(format!("{ROOT}/tests/cluster/redis/cases/{file}")).unwrap();
    text.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(str::to_owned)
        .collect()
}

/// How many sequences to draw for each protocol.
pub(super) fn rounds() -> u64 {
    setting("ATOLL_TEST_ROUNDS", 500)
}

pub(super) fn assert_none(differences: &[String]) {
    assert!(
        differences.is_empty(),
        "{} differences with ATOLL_TEST_SEED={}:\n{:.50000}",
        differences.len(),
        seed(),
        differences.join("\n")
    );
}

impl Grammar {
    pub(super) fn load(file: &str) -> Self {
        let mut rules = BTreeMap::<_, Vec<_>>::new();
        for line in cases(file) {
            let (name, alternatives) = line.split_once(" = ").unwrap();
            let alternatives =
                alternatives.split(" | ").map(|text| if text == "_" { "" } else { text });
            rules.entry(name.to_owned()).or_default().extend(alternatives.map(str::to_owned));
        }
        Self { rules, random: Prng::stream(seed(), file) }
    }

    /// Removes `alternatives` from `rule`.
    pub(super) fn remove(&mut self, rule: &str, alternatives: &[&str]) {
        self.rules.get_mut(rule).unwrap().retain(|text| !alternatives.contains(&text.as_str()));
    }

    pub(super) fn commands(&mut self, rule: &str) -> Vec<String> {
        self.sequence(&format!("<{rule}>"))
    }

    /// The commands that `template` expands to.
    pub(super) fn sequence(&mut self, template: &str) -> Vec<String> {
        self.fill(template)
            .replace('¶', "\n")
            .replace('@', &self.expand("key"))
            .split(" ; ")
            .map(str::to_owned)
            .collect()
    }

    fn expand(&mut self, rule: &str) -> String {
        let chosen = self.random.pick(&self.rules[rule]).unwrap().clone();
        self.fill(&chosen)
    }

    fn fill(&mut self, template: &str) -> String {
        let parts = template.split(['<', '>']).enumerate();
        parts
            .map(|(index, part)| if index % 2 == 1 { self.expand(part) } else { part.to_owned() })
            .collect()
    }
}

fn seed() -> u64 {
    setting("ATOLL_TEST_SEED", 1)
}

fn setting(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}
