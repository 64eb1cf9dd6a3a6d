//! Divides the slow tier by what its tests need from the machine. Every test is in exactly one part.

use super::programs::SCENARIOS;

/// Name prefixes of the black-box tests that call `Seats::all`. One that is missing still runs alone, but holds up the others.
pub(super) const EXCLUSIVE: [&str; 21] = [
    "backups::whole::every_backup",
    "bursts::",
    "console::the_pages_pass_their_checks_in_a_browser",
    "consumers::costs::",
    "consumers::sqlite::",
    "data_types::",
    "detection::",
    "evacuation::no_key_is_missing",
    "init::clients::java_and_chromium",
    "init::page::",
    "init::procedures::",
    "kills::",
    "lag::",
    "languages::the_examples",
    "long_siblings::",
    "manual::",
    "redis::development::a_distant_node",
    "sessions::",
    "threads::",
    "traces::",
    "wan::",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// The unit tests of crates that read no clock. They can run at any priority.
    Models,
    /// Simulations, which can too.
    Scenarios,
    /// All other targets. Their tests may have real timeouts.
    Components,
    /// Black-box tests that share the machine.
    BlackBox,
    /// Black-box tests that run one at a time.
    Exclusive,
}

impl Part {
    /// In running order.
    pub(crate) const ALL: [Self; 5] =
        [Self::Models, Self::Scenarios, Self::Components, Self::BlackBox, Self::Exclusive];

    pub(super) fn of(target: &str, test: &str) -> Self {
        match target {
            "atoll_protocol" | "atoll_sim" => Self::Models,
            SCENARIOS => Self::Scenarios,
            "cluster" if EXCLUSIVE.iter().any(|prefix| test.starts_with(prefix)) => Self::Exclusive,
            "cluster" => Self::BlackBox,
            _ => Self::Components,
        }
    }

    /// The value of `--part`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Models => "models",
            Self::Scenarios => "scenarios",
            Self::Components => "components",
            Self::BlackBox => "black-box",
            Self::Exclusive => "exclusive",
        }
    }
}
