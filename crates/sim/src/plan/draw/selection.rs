//! Chooses the features of a plan, and a cluster that fits them.
//!
//! 1. Requested features come first. Clusters are drawn until one fits them.
//! 2. Every other feature is drawn from a stream of its own, and kept unless it is excluded or does not fit the cluster.

use std::collections::BTreeSet;

use atoll_prng::Prng;

use super::exclusions::{self, Conflict};
use super::features::{
    BACKUPS, BAD_LINKS, CLONE, CORRUPTION, ELASTIC, EMPTIED_FOUNDER, EMPTY_DISKS, FEATURES, FEEDS,
    Feature, LARGE_CLUSTER, LARGE_DC, LOCAL_READS, LOSSY_READS, LOST_DC, LOST_MACHINES, LOST_NODE,
    MAJORITY_LOSS, MANY_PARTITIONS, MIXED, MOVES, OVERLOAD, PARTITIONS, PUBSUB, PURGES, QUOTAS,
    REDIS, RESIDENCY, RESTORE, RETIRED_NODES, SERIAL, SICK, SICK_DISK, TABLE_DAMAGE, THREE_REGIONS,
    WAN,
};
use super::{faults, shape};
use crate::plan::{Shape, Tier};

/// Each plan scales all probabilities by one of these percentages. Sparse plans matter, because one feature often hides the bugs
/// of another.
const DENSITIES: [u32; 4] = [40, 90, 120, 150];

/// The clusters that are tried for requested features. The rarest requirement, nine replicas, takes a few hundred.
const SHAPES_MAX: usize = 20_000;

/// The features that come with their own cluster.
const SHAPING: [&str; 5] = [SICK, SICK_DISK, EMPTIED_FOUNDER, THREE_REGIONS, LARGE_DC];

/// The features that only a request adds on the QUIC tier, where every packet is really encrypted.
const COSTLY: [&str; 8] = [
    THREE_REGIONS,
    LARGE_DC,
    SICK,
    SICK_DISK,
    MANY_PARTITIONS,
    RETIRED_NODES,
    OVERLOAD,
    LOSSY_READS,
];

/// The features of one plan, and the kinds of fault that were requested by name.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection(BTreeSet<&'static str>);

impl Selection {
    /// Adds random features to the `requested` ones. The error says why those cannot be combined.
    pub(super) fn draw(seed: u64, tier: Tier, requested: &[&str]) -> Result<(Self, Shape), String> {
        let mut chosen = Self::of(requested)?;
        let mut shape = chosen.find_shape(seed, tier, SHAPES_MAX).ok_or_else(|| {
            format!("no cluster keeps enough replicas for {}; leave one out", requested.join(", "))
        })?;
        let density = *Prng::stream(seed, "plan/density").pick(&DENSITIES).unwrap_or(&100);
        for &Feature { name, per_mille, .. } in FEATURES {
            let mut prng = Prng::stream(seed, &format!("plan/features/{name}"));
            if !prng.per_mille(per_mille * density / 100)
                || (tier == Tier::Quic && COSTLY.contains(&name))
                || (name == LOCAL_READS && !chosen.has(SERIAL))
            {
                continue;
            }
            let wider = chosen.clone().with(name);
            if wider.exclusions().next().is_some() {
                continue;
            }
            let fitting = if SHAPING.contains(&name) {
                wider.find_shape(seed, tier, 1)
            } else {
                wider.fits(&shape).then(|| shape.clone())
            };
            if let Some(fitting) = fitting {
                (chosen, shape) = (wider, fitting);
            }
        }
        Ok((chosen, shape))
    }

    /// The `requested` features and those that they imply.
    pub(super) fn of(requested: &[&str]) -> Result<Self, String> {
        let mut chosen = Self::default();
        for wanted in requested {
            let name = names().find(|name| name == wanted);
            chosen = chosen.with(name.ok_or_else(|| format!("there is no feature `{wanted}`"))?);
        }
        if let Some((one, other, Conflict(reason))) = chosen.exclusions().next() {
            let requested = requested.join(",");
            return Err(format!(
                "no plan has {requested}, because `{one}` excludes `{other}`: {reason}; run them separately"
            ));
        }
        Ok(chosen)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains(name)
    }

    pub(super) fn has_any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.has(name))
    }

    /// The excluded pairs among these features.
    fn exclusions(&self) -> impl Iterator<Item = (&str, &str, Conflict)> {
        exclusions::among(|name| self.has(name))
    }

    /// How many more replicas of a key may lose their data; negative if too many do. Every key keeps one replica, and a majority
    /// if a workload needs that.
    pub(super) fn spare_replicas(&self, shape: &Shape) -> i32 {
        // A resident keyspace has only the replicas of one datacenter.
        let replicas = shape.replicas().into_iter();
        let replicas = i32::from(if self.has(RESIDENCY) {
            replicas.max().unwrap_or(0)
        } else {
            replicas.sum()
        });
        let disks = i32::from(self.has_any(&[EMPTY_DISKS, RESTORE, CORRUPTION]))
            + i32::from(self.has(TABLE_DAMAGE));
        let lost = disks + i32::from(self.has(LOST_MACHINES)) + i32::from(self.given_up(shape));
        let needs_majority = self.has_any(&[SERIAL, REDIS, PUBSUB, QUOTAS, BACKUPS]);
        (replicas - 1) / if needs_majority { 2 } else { 1 } - lost
    }

    fn with(mut self, name: &'static str) -> Self {
        let feature = FEATURES.iter().find(|feature| feature.name == name);
        self.0.extend(feature.into_iter().flat_map(|feature| feature.needs));
        self.0.extend(faults::class_of(name));
        self.0.insert(name);
        self
    }

    fn find_shape(&self, seed: u64, tier: Tier, attempts: usize) -> Option<Shape> {
        let mut prng = Prng::stream(seed, "plan/shape");
        // The clusters of the QUIC tier are too small for some requests.
        let tiers = std::iter::repeat_n(tier, 20).chain(std::iter::repeat(Tier::Messages));
        tiers
            .take(attempts)
            .map(|tier| shape::draw(&mut prng, tier, self))
            .find(|shape| self.fits(shape))
    }

    fn fits(&self, shape: &Shape) -> bool {
        let replicas = shape.replicas().iter().sum::<u8>();
        let loses_disks =
            self.has_any(&[EMPTY_DISKS, RESTORE, CORRUPTION]) && !self.has(MAJORITY_LOSS);
        let keeps_replicas = self.has_any(&[
            SERIAL,
            REDIS,
            PUBSUB,
            QUOTAS,
            BACKUPS,
            LOST_MACHINES,
            TABLE_DAMAGE,
            RESIDENCY,
        ]);
        let rules = [
            (self.has_any(&[PARTITIONS, BAD_LINKS, CLONE, LOST_NODE]), shape.nodes() >= 2),
            (self.has_any(&[MOVES, ELASTIC, LOSSY_READS, LARGE_CLUSTER]), shape.nodes() >= 3),
            (self.has_any(&[WAN, LOST_DC, RESIDENCY, "dc_split"]), shape.dcs.len() >= 2),
            // Doubts need cluster version 8, and a feed does not report that a key has gone back.
            (self.has(SERIAL) && self.has(MAJORITY_LOSS), !self.has_any(&[MIXED, FEEDS])),
            (self.has(LOCAL_READS), replicas >= 2),
            // A sole replica purges without a message, so the recorder would miss it.
            (self.has(PURGES), replicas - self.given_up(shape) >= 2),
            (loses_disks || self.has(TABLE_DAMAGE), replicas >= 3),
            (loses_disks || keeps_replicas, self.spare_replicas(shape) >= 0),
        ];
        rules.into_iter().all(|(applies, holds)| !applies || holds)
    }

    /// The replicas of a key that an incident may remove without a replacement.
    fn given_up(&self, shape: &Shape) -> u8 {
        if self.has(LOST_DC) {
            shape.replicas().pop().unwrap_or(0)
        } else {
            self.has(LOST_NODE).into()
        }
    }
}

/// The names of all features and kinds of fault.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    let faults = faults::names().filter(|name| faults::class_of(name) != Some(name));
    FEATURES.iter().map(|feature| feature.name).chain(faults)
}
