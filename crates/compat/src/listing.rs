//! A listing describes an interface as facts about subjects, such as the flags of a command or the methods of a type.
//!
//! ```text
//! atoll get
//!   --keyspace: takes a value
//! ```
//!
//! An interface is compatible if every released fact still holds. Where an addition is a break, as in an exhaustive enum, one fact
//! names all members. The fact `NAME: DETAIL` implies the fact `NAME`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub(crate) type Facts = BTreeSet<String>;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Listing(BTreeMap<String, Facts>);

impl Listing {
    pub(crate) fn parse(text: &str) -> Self {
        let mut listing = Self::default();
        let mut subject = "";
        for line in text.lines() {
            let fact = line.strip_prefix("  ");
            if fact.is_none() {
                subject = line;
            }
            listing.add(subject, fact.map(str::to_owned));
        }
        listing
    }

    pub(crate) fn add(&mut self, subject: &str, facts: impl IntoIterator<Item = String>) {
        self.0.entry(subject.to_owned()).or_default().extend(facts);
    }

    pub(crate) fn facts(&self, subject: &str) -> Option<&Facts> {
        self.0.get(subject)
    }

    pub(crate) fn subjects(&self) -> impl Iterator<Item = (&String, &Facts)> {
        self.0.iter()
    }

    /// The number of subjects and facts.
    pub(crate) fn size(&self) -> usize {
        self.0.values().map(|facts| 1 + facts.len()).sum()
    }

    /// Keeps what also holds in `other`: a fact, or else its name without the detail.
    pub(crate) fn intersect(&mut self, other: &Self) {
        self.0.retain(|subject, facts| {
            let Some(others) = other.facts(subject) else { return false };
            let common = facts.iter().filter_map(|fact| {
                [fact, name(fact)].into_iter().find(|fact| holds(fact, others)).map(str::to_owned)
            });
            *facts = common.collect();
            true
        });
    }

    /// Removes the facts that contain `text`, but keeps their names unless those contain it too.
    pub(crate) fn omit(&mut self, text: &str) {
        for facts in self.0.values_mut() {
            let kept = facts.iter().filter_map(|fact| {
                [fact, name(fact)].into_iter().find(|fact| !fact.contains(text)).map(str::to_owned)
            });
            *facts = kept.collect();
        }
    }

    /// Describes each subject and fact of this listing that `current` lacks.
    pub(crate) fn breaks(&self, current: &Self) -> Vec<String> {
        let breaks = self.0.keys().flat_map(|subject| match current.facts(subject) {
            Some(facts) => self.breaks_of(subject, facts),
            None => vec![format!("{subject} is missing")],
        });
        breaks.collect()
    }

    /// Describes each fact of `subject` that `current` lacks.
    pub(crate) fn breaks_of(&self, subject: &str, current: &Facts) -> Vec<String> {
        let Some(released) = self.facts(subject) else { return Vec::new() };
        let changes = released.iter().filter(|fact| !holds(fact, current)).flat_map(|fact| {
            match current.difference(released).find(|new| name(new) == name(fact)) {
                Some(new) => {
                    additions(fact, new).unwrap_or_else(|| vec![format!("`{fact}` became `{new}`")])
                }
                None if name(fact) == "all fields" => vec!["can no longer be constructed".into()],
                None => vec![format!("`{fact}` is missing")],
            }
        });
        changes.map(|change| format!("{subject}: {change}")).collect()
    }
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (subject, facts) in &self.0 {
            writeln!(f, "{subject}")?;
            facts.iter().try_for_each(|fact| writeln!(f, "  {fact}"))?;
        }
        Ok(())
    }
}

/// Whether `facts` imply `fact`.
fn holds(fact: &str, facts: &Facts) -> bool {
    facts.contains(fact) || facts.iter().any(|other| name(other) == fact)
}

/// Describes each new member separately, if a complete list has only grown. An accepted addition then survives the next one.
fn additions(old: &str, new: &str) -> Option<Vec<String>> {
    let ((kind, old), (_, new)) = (members(old)?, members(new)?);
    let added = new.difference(&old).map(|member| format!("new {kind} `{member}`"));
    (old.is_subset(&new) && old != new).then(|| added.collect())
}

/// The kind and the names of the members, if `fact` lists all variants, named fields, methods or required members.
fn members(fact: &str) -> Option<(&str, BTreeSet<&str>)> {
    let (name, list) = fact.split_once(": ")?;
    let kind = match name {
        "all variants" => return Some(("variant", list.split(", ").collect())),
        "all fields" => "field",
        "all methods" => "method",
        "required members" => "required member",
        _ => return None,
    };
    Some((kind, list.strip_prefix('{')?.strip_suffix('}')?.split_terminator(", ").collect()))
}

fn name(fact: &str) -> &str {
    fact.split_once(": ").map_or(fact, |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::Listing;

    #[test]
    fn additions_pass_and_removals_and_changes_do_not() {
        let released = Listing::parse("a\n  x\n  y: 1\nb\n");
        assert_eq!(Listing::parse(&released.to_string()), released);
        assert!(released.breaks(&Listing::parse("a\n  x: 5\n  y: 1\n  z\nb\nc")).is_empty());
        assert_eq!(
            released.breaks(&Listing::parse("a\n  xx\n  y: 2")),
            ["a: `x` is missing", "a: `y: 1` became `y: 2`", "b is missing"]
        );
    }

    #[test]
    fn an_intersection_keeps_the_name_of_a_varying_fact() {
        let mut listing = Listing::parse("a\n  x: 1\n  y: 1\n  z\nb");
        listing.intersect(&Listing::parse("a\n  x: 1\n  y"));
        assert_eq!(listing.to_string(), "a\n  x: 1\n  y\n");
    }
}
