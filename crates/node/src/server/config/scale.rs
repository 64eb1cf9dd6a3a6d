//! `[scale]`: the provider command and request cap for autoscaling (`atoll scale`).
//!
//! ```toml
//! [scale]
//! command = ["/usr/local/bin/servers", "--pool", "eu"]  # a program and its arguments; docs/scaling.md says what it reads and writes
//! requests_per_second_max = 5000                       # excess requests are rejected; for trials with a small cluster
//! ```

use serde::{Deserialize, Serialize};

/// The validated `[scale]` section.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScaleConfig {
    /// The program that starts and terminates servers, and its arguments; empty if none is configured.
    pub command: Vec<String>,
    /// An optional limit on this node's client requests per second.
    pub requests_per_second_max: Option<u32>,
}

/// The `[scale]` section before validation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawScale {
    /// A program and its arguments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// The limit on client requests per second; must be positive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_second_max: Option<u32>,
}

impl ScaleConfig {
    /// Converts the section to its file form, for display.
    pub fn to_raw(&self) -> RawScale {
        RawScale {
            command: self.command.clone(),
            requests_per_second_max: self.requests_per_second_max,
        }
    }
}

impl RawScale {
    /// Whether no key is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Checks every value.
    pub(super) fn check(&self, problems: &mut Vec<String>) -> ScaleConfig {
        if self.command.first().is_some_and(|program| program.trim().is_empty()) {
            problems.push("  scale.command: the program has no name; write its path".to_owned());
        }
        if self.requests_per_second_max == Some(0) {
            let problem = "  scale.requests_per_second_max: 0 would refuse every request; leave it out for no limit";
            problems.push(problem.to_owned());
        }
        ScaleConfig {
            command: self.command.clone(),
            requests_per_second_max: self.requests_per_second_max,
        }
    }
}
