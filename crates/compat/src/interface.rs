//! The interfaces that have a baseline.

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum, serde::Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Interface {
    Rust,
    Python,
    Typescript,
    Go,
    Flags,
    Metrics,
    Probes,
}

impl Interface {
    pub(crate) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}
