//! The `[network]` section.

use atoll_quic::{Offload, Profile};
use serde::{Deserialize, Serialize};

/// How the node uses its UDP sockets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct NetworkConfig {
    /// Whether one system call may send several datagrams. Some drivers and tunnels lose such sends.
    pub segmentation_offload: bool,
    /// The congestion control for what this node sends to other datacenters.
    #[serde(skip_serializing_if = "CongestionControl::is_default")]
    pub congestion_control: CongestionControl,
}

/// The congestion controllers for connections between datacenters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum CongestionControl {
    /// Cubic that ignores random loss, and keeps part of its window free for requests.
    #[default]
    LossTolerant,
    /// Plain Cubic, as within a datacenter.
    Cubic,
}

impl CongestionControl {
    /// The default is not printed, so that older releases can read the file.
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl Default for NetworkConfig {
    fn default() -> Self {
        Self { segmentation_offload: true, congestion_control: CongestionControl::default() }
    }
}

impl NetworkConfig {
    /// The offload setting for a QUIC endpoint.
    pub fn offload(self) -> Offload {
        if self.segmentation_offload { Offload::On } else { Offload::Off }
    }

    /// The profile of the node's QUIC endpoint.
    pub(crate) fn profile(self) -> Profile {
        match self.congestion_control {
            CongestionControl::LossTolerant => Profile::ByPeer,
            CongestionControl::Cubic => Profile::Lan,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_congestion_control_selects_the_profile() {
        let parse =
            |name: &str| toml::from_str::<NetworkConfig>(&format!("congestion_control = '{name}'"));
        assert_eq!(parse("loss-tolerant").unwrap(), NetworkConfig::default());
        for (name, profile) in [("loss-tolerant", Profile::ByPeer), ("cubic", Profile::Lan)] {
            let config = parse(name).unwrap();
            assert_eq!(config.profile(), profile);
            assert_eq!(toml::to_string(&config).unwrap().contains(name), name == "cubic");
        }
        let error = parse("bbr").unwrap_err().to_string();
        assert!(error.contains("`loss-tolerant` or `cubic`"), "{error}");
    }
}
