//! `[handoff]`: limits on the hints that a node stores for unreachable nodes.
//!
//! ```toml
//! [handoff]
//! hint_bytes_max = "1GiB"        # per target node; above this size, anti-entropy repairs its partitions
//! hint_age_max = "24h"           # older hints are dropped, and anti-entropy repairs their partitions
//! ```

use std::ops::RangeInclusive;
use std::time::Duration;

use atoll_protocol::units::{deserialize_size, format_span, parse_span};
use serde::{Deserialize, Serialize};

/// The default of `hint_bytes_max`. It holds about ten million hints, which is more keys than most nodes have.
const HINT_BYTES_DEFAULT: u64 = 1 << 30;

/// The valid values of `hint_bytes_max`: from 1 MiB, which holds several thousand hints, to 1 TiB.
const HINT_BYTES: RangeInclusive<u64> = (1 << 20)..=(1 << 40);

/// The default of `hint_age_max`: one day. After a longer outage so many keys differ that anti-entropy is cheaper than hints.
const HINT_AGE_DEFAULT: Duration = Duration::from_secs(24 * 60 * 60);

/// The valid values of `hint_age_max`: from one minute to thirty days.
const HINT_AGE: RangeInclusive<Duration> =
    Duration::from_secs(60)..=Duration::from_secs(30 * 24 * 60 * 60);

/// The validated `[handoff]` section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandoffConfig {
    /// The maximum size of the hints for one node, in bytes.
    pub hint_bytes_max: u64,
    /// Older hints are dropped, and anti-entropy repairs their partitions instead.
    pub hint_age_max: Duration,
}

/// The `[handoff]` section before validation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawHandoff {
    /// The maximum size of the hints for one node, in bytes.
    #[serde(default, deserialize_with = "deserialize_size")]
    pub hint_bytes_max: Option<u64>,
    /// The maximum age of a hint, such as `24h`.
    pub hint_age_max: Option<String>,
}

impl Default for HandoffConfig {
    fn default() -> Self {
        Self { hint_bytes_max: HINT_BYTES_DEFAULT, hint_age_max: HINT_AGE_DEFAULT }
    }
}

impl HandoffConfig {
    /// Converts the section to its file form, for display.
    pub fn to_raw(&self) -> RawHandoff {
        RawHandoff {
            hint_bytes_max: Some(self.hint_bytes_max),
            hint_age_max: Some(format_span(self.hint_age_max)),
        }
    }
}

impl RawHandoff {
    /// Validates the section. Invalid values are reported in `problems` and replaced by their defaults.
    pub(super) fn check(&self, problems: &mut Vec<String>) -> HandoffConfig {
        let mut config = HandoffConfig::default();
        match self.hint_bytes_max {
            None => {}
            Some(bytes) if HINT_BYTES.contains(&bytes) => config.hint_bytes_max = bytes,
            Some(bytes) => problems.push(format!(
                "  handoff.hint_bytes_max: {bytes} is outside {}..={}; {HINT_BYTES_DEFAULT} suits most nodes",
                HINT_BYTES.start(),
                HINT_BYTES.end()
            )),
        }
        match self.hint_age_max.as_deref().map(|text| (text, parse_span(text))) {
            None => {}
            Some((_, Ok(age))) if HINT_AGE.contains(&age) => config.hint_age_max = age,
            Some((text, _)) => problems.push(format!(
                "  handoff.hint_age_max: `{text}` is not a time span from {} to {}; 24h suits most clusters",
                format_span(*HINT_AGE.start()),
                format_span(*HINT_AGE.end())
            )),
        }
        config
    }
}
