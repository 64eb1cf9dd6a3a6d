//! `[repair]`: the interval of routine anti-entropy, and the delay before tombstones are purged.
//!
//! ```toml
//! [repair]
//! cycle = "1h"        # each partition is compared once per cycle; known differences are repaired sooner
//! purge_after = "10m" # minimum delay from all replicas having a tombstone to its purge; the same on all nodes
//! ```

use std::ops::RangeInclusive;
use std::time::Duration;

use atoll_protocol::units::{format_span, parse_span};
use serde::{Deserialize, Serialize};

/// The default anti-entropy cycle. Comparing identical partitions is cheap, and known differences are repaired sooner anyway.
const CYCLE_DEFAULT: Duration = Duration::from_secs(60 * 60);

/// The valid values of `cycle`. With less than a second, anti-entropy rounds would overlap.
const CYCLE: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(30 * 24 * 60 * 60);

/// The default of `purge_after`. It exceeds any get and any expected clock skew. Purging sooner would save little space.
const PURGE_AFTER_DEFAULT: Duration = Duration::from_secs(10 * 60);

/// The valid values of `purge_after`: one second to thirty days. The setting also caps the duration of a get.
const PURGE_AFTER: RangeInclusive<Duration> = CYCLE;

/// The validated `[repair]` section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepairConfig {
    /// The period in which every partition is compared once.
    pub cycle: Duration,
    /// Deletions are purged no sooner than this after all replicas have seen them; no get lasts longer.
    pub purge_after: Duration,
}

/// The `[repair]` section before validation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawRepair {
    /// The anti-entropy cycle, such as `1h`.
    pub cycle: Option<String>,
    /// The minimum delay before a tombstone is purged, such as `10m`.
    pub purge_after: Option<String>,
}

impl Default for RepairConfig {
    fn default() -> Self {
        Self { cycle: CYCLE_DEFAULT, purge_after: PURGE_AFTER_DEFAULT }
    }
}

impl RepairConfig {
    /// Converts the section to its file form, for display.
    pub fn to_raw(&self) -> RawRepair {
        let text = |span| Some(format_span(span));
        RawRepair { cycle: text(self.cycle), purge_after: text(self.purge_after) }
    }
}

impl RawRepair {
    /// Validates the section. Invalid values are reported in `problems` and replaced by their defaults.
    pub(super) fn check(&self, problems: &mut Vec<String>) -> RepairConfig {
        let mut span = |name: &str, text: Option<&str>, range: RangeInclusive<Duration>, usual| {
            let Some(text) = text else { return usual };
            match parse_span(text) {
                Ok(span) if range.contains(&span) => span,
                _ => {
                    problems.push(format!(
                        "  repair.{name}: `{text}` is not a time span from {} to {}; {} suits most clusters",
                        format_span(*range.start()),
                        format_span(*range.end()),
                        format_span(usual),
                    ));
                    usual
                }
            }
        };
        RepairConfig {
            cycle: span("cycle", self.cycle.as_deref(), CYCLE, CYCLE_DEFAULT),
            purge_after: span(
                "purge_after",
                self.purge_after.as_deref(),
                PURGE_AFTER,
                PURGE_AFTER_DEFAULT,
            ),
        }
    }
}
