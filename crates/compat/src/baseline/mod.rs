//! The generated files in `tests/compat/released`: the list of releases, and one cumulative baseline for each interface.
//!
//! Invariants:
//! - The first line of a file has a checksum of its name and contents, which detects manual edits.
//! - `releases.txt` has the checksum of each listing that a release has. A listing is rebuilt from the baseline, and must match it.
//!   So recording one release cannot change another, and a baseline cannot be replaced by an older one.

mod cumulative;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use xxhash_rust::xxh3::xxh3_64;

use crate::Result;
use crate::interface::Interface;
use crate::listing::Listing;

/// One line for each release, oldest first: `NUMBER COMMIT INTERFACE=CHECKSUM...`.
const RELEASES: &str = "releases.txt";

const RESTORE: &str =
    "restore it from git, and list intended differences in tests/compat/accepted.toml";

pub(crate) struct Baselines {
    directory: PathBuf,
}

pub(crate) struct Release {
    /// The full hash.
    pub(crate) commit: String,
    /// By the name of the interface.
    checksums: BTreeMap<String, String>,
}

/// An interface as one release had it.
pub(crate) struct Released {
    pub(crate) commit: String,
    pub(crate) listing: Listing,
}

impl Release {
    pub(crate) fn has(&self, interface: Interface) -> bool {
        self.checksums.contains_key(&interface.name())
    }

    fn parse(line: &str) -> Self {
        let mut words = line.split(' ').skip(1);
        let commit = words.next().unwrap_or_default().to_owned();
        let pairs = words.filter_map(|word| word.split_once('='));
        Self { commit, checksums: pairs.map(|(name, sum)| (name.into(), sum.into())).collect() }
    }

    fn line(&self, number: usize) -> String {
        let checksums = self.checksums.iter().map(|(name, sum)| format!(" {name}={sum}"));
        format!("{number} {}{}\n", self.commit, checksums.collect::<String>())
    }

    fn checksum(&self, interface: Interface, listing: &Listing) -> String {
        checksum(&format!("{:.8}/{}", self.commit, file_name(interface)), &listing.to_string())
    }
}

impl Baselines {
    pub(crate) fn of_repository() -> Self {
        Self { directory: "tests/compat/released".into() }
    }

    /// The releases, oldest first.
    pub(crate) fn releases(&self) -> Result<Vec<Release>> {
        Ok(self.read(RELEASES)?.lines().map(Release::parse).collect())
    }

    /// `interface` in each release that has it, oldest first.
    pub(crate) fn released(&self, interface: Interface) -> Result<Vec<Released>> {
        let releases = self.releases()?;
        let listings = self.listings(interface, &releases)?;
        let pairs =
            releases.into_iter().zip(listings).filter(|(release, _)| release.has(interface));
        Ok(pairs.map(|(Release { commit, .. }, listing)| Released { commit, listing }).collect())
    }

    /// Adds or replaces listings of `commit`, which becomes the last release unless it is already one.
    /// Nothing is written unless all affected baselines are intact.
    pub(crate) fn record(&self, commit: &str, new: BTreeMap<Interface, Listing>) -> Result<()> {
        let mut releases = self.releases()?;
        if !releases.iter().any(|release| release.commit == commit) {
            releases.push(Release { commit: commit.to_owned(), checksums: BTreeMap::new() });
        }
        let mut files = Vec::new();
        for (interface, listing) in new {
            let mut listings = self.listings(interface, &releases)?;
            let mut pairs = releases.iter_mut().zip(&mut listings);
            let (release, recorded) =
                pairs.find(|(release, _)| release.commit == commit).expect("it was added above");
            release.checksums.insert(interface.name(), release.checksum(interface, &listing));
            *recorded = listing;
            files.push((file_name(interface), cumulative::merge(&listings)));
        }
        let lines = releases.iter().zip(1..).map(|(release, number)| release.line(number));
        files.push((RELEASES.to_owned(), lines.collect()));
        files.iter().try_for_each(|(name, body)| self.write(name, body))
    }

    /// The verified listing of each of `releases`. It is empty if the release lacks `interface`.
    fn listings(&self, interface: Interface, releases: &[Release]) -> Result<Vec<Listing>> {
        let name = file_name(interface);
        let is_released = releases.iter().any(|release| release.has(interface));
        let text = if is_released { self.read(&name)? } else { String::new() };
        let path = self.directory.join(name);
        let path = path.display();
        let rebuild = |(release, number): (&Release, usize)| {
            let Some(expected) = release.checksums.get(&interface.name()) else {
                return Ok(Listing::default());
            };
            let listing = cumulative::extract(&text, number);
            if release.checksum(interface, &listing) != *expected {
                let commit = &release.commit;
                return Err(format!("{path} does not match {commit:.8} in {RELEASES}; {RESTORE}"));
            }
            Ok(listing)
        };
        Ok(releases.iter().zip(1..).map(rebuild).collect::<Result<_, _>>()?)
    }

    fn read(&self, name: &str) -> Result<String> {
        let path = self.directory.join(name);
        let text = fs::read_to_string(&path);
        let path = path.display();
        let text = text.map_err(|error| format!("cannot read {path}: {error}"))?;
        match text.split_once('\n') {
            Some((first, body)) if first == header(name, body) => Ok(body.to_owned()),
            _ => Err(format!("{path} was edited after it was generated; {RESTORE}").into()),
        }
    }

    fn write(&self, name: &str, body: &str) -> Result<()> {
        let path = self.directory.join(name);
        fs::write(&path, format!("{}\n{body}", header(name, body)))
            .map_err(|error| format!("cannot write {}: {error}", path.display()).into())
    }
}

fn file_name(interface: Interface) -> String {
    format!("{}.txt", interface.name())
}

fn header(name: &str, body: &str) -> String {
    let checksum = checksum(name, body);
    format!("# Generated by `cargo xtask compat --record`. Do not edit. Checksum: {checksum}")
}

fn checksum(name: &str, body: &str) -> String {
    format!("{:016x}", xxh3_64(format!("{name}\n{body}").as_bytes()))
}
