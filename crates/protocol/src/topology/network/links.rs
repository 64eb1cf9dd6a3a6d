//! The bandwidth limit and compression of each pair of datacenters.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::collections::sort;
use crate::ids::{DcIndex, Name};
use crate::topology::{Edit, Refusal, SectionEdit, Topology};

/// The settings of the link between two datacenters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct LinkSettings {
    /// The bandwidth limit of each direction, for all nodes together. At least [`Self::BYTES_PER_SECOND_MIN`].
    pub bytes_per_second_max: Option<u64>,
    /// Whether replication is compressed. The default is `true`.
    pub compression: bool,
}

/// A bandwidth limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Bandwidth {
    /// No limit.
    Unlimited,
    /// At most this rate in each direction.
    BytesPerSecond(u64),
}

/// A change of [`LinkSettings`]. A setting that is `None` keeps its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LinkChange {
    /// The two datacenters, in either order.
    pub between: (Name, Name),
    /// The new limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<Bandwidth>,
    /// Whether to compress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compression: Option<bool>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StoredLink {
    /// The two datacenters of the link, with the lower index first.
    between: (DcIndex, DcIndex),
    bytes_per_second_max: Option<u64>,
    compression: bool,
}

impl LinkSettings {
    /// The lowest bandwidth limit: 500 kbit/s.
    pub const BYTES_PER_SECOND_MIN: u64 = 500_000 / 8;

    fn is_legal(self) -> bool {
        self.bytes_per_second_max.is_none_or(|rate| rate >= Self::BYTES_PER_SECOND_MIN)
    }
}

impl Default for LinkSettings {
    fn default() -> Self {
        Self { bytes_per_second_max: None, compression: true }
    }
}

impl Bandwidth {
    /// The limit, if there is one.
    pub fn bytes_per_second(self) -> Option<u64> {
        match self {
            Self::Unlimited => None,
            Self::BytesPerSecond(rate) => Some(rate),
        }
    }
}

impl LinkChange {
    /// An empty change of the link between `a` and `b`.
    pub fn new(a: Name, b: Name) -> Self {
        Self { between: (a, b), bandwidth: None, compression: None }
    }
}

impl StoredLink {
    fn settings(&self) -> LinkSettings {
        let Self { bytes_per_second_max, compression, .. } = *self;
        LinkSettings { bytes_per_second_max, compression }
    }

    fn ends_in(&self, dc: DcIndex) -> bool {
        self.between.0 == dc || self.between.1 == dc
    }
}

impl Topology {
    /// The settings of the link between two datacenters, in either order. A client's topology has only defaults.
    #[doc(hidden)]
    pub fn link_settings(&self, a: DcIndex, b: DcIndex) -> LinkSettings {
        let between = (a.min(b), a.max(b));
        let link = self.network.links.iter().find(|link| link.between == between);
        link.map(StoredLink::settings).unwrap_or_default()
    }

    /// The edits that restore the defaults of all links of `dc`.
    pub(crate) fn link_resets(&self, dc: DcIndex) -> impl Iterator<Item = Edit> {
        self.network.links.iter().filter(move |link| link.ends_in(dc)).filter_map(|link| {
            let name = |dc| self.dc(dc).map(|dc| dc.name.clone());
            let change = LinkChange {
                between: name(link.between.0).zip(name(link.between.1))?,
                bandwidth: Some(Bandwidth::Unlimited),
                compression: Some(true),
            };
            Some(SectionEdit::Link(change).to_edit())
        })
    }

    pub(in crate::topology) fn change_link(&mut self, change: &LinkChange) -> Result<(), Refusal> {
        let index =
            |name| self.dc_by_name(name).map(|(dc, _)| dc).ok_or_else(|| self.unknown_dc(name));
        let a = index(&change.between.0)?;
        let b = index(&change.between.1)?;
        if a == b {
            let found = format!("both ends of the link are `{}`", change.between.0);
            return Err(Refusal::new(found, "name two different datacenters"));
        }
        let old = self.link_settings(a, b);
        let link = StoredLink {
            between: (a.min(b), a.max(b)),
            bytes_per_second_max: change
                .bandwidth
                .map_or(old.bytes_per_second_max, Bandwidth::bytes_per_second),
            compression: change.compression.unwrap_or(old.compression),
        };
        let new = link.settings();
        if !new.is_legal() {
            return Err(Refusal::new(
                "the bandwidth limit is below the minimum of 500 kbit/s (62,500 bytes per second)",
                "choose a higher limit, or `unlimited`",
            ));
        }
        let links = &mut Arc::make_mut(&mut self.network).links;
        links.retain(|other| other.between != link.between);
        links.extend((new != LinkSettings::default()).then_some(link));
        sort::by_key(links, |link| link.between);
        assert_eq!(self.link_settings(b, a), new, "both directions have the same settings");
        debug_assert!(self.has_legal_link_settings(), "every node can decode the result");
        Ok(())
    }

    pub(in crate::topology) fn remove_link_settings(&mut self, dc: DcIndex) {
        assert!(self.nodes_in(dc).next().is_none(), "a limit holds while nodes can still send");
        Arc::make_mut(&mut self.network).links.retain(|link| !link.ends_in(dc));
    }

    pub(in crate::topology) fn has_legal_link_settings(&self) -> bool {
        let is_legal = |link: &StoredLink| {
            link.between.0 < link.between.1
                && self.dc(link.between.1).is_some()
                && link.settings().is_legal()
        };
        let links = &self.network.links;
        links.iter().all(is_legal) && links.is_sorted_by(|a, b| a.between < b.between)
    }
}
