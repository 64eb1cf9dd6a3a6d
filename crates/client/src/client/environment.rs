//! Connection settings from environment variables.
//!
//! Invariant: incomplete variables never fall back to a profile, which may name another cluster.

use atoll_quic::CredentialPem;

use super::{Client, ClientBuilder};
use crate::error::Error;
use crate::profile::{ProfileFile, Role, find_profile};

/// The variables that together replace a profile.
const REQUIRED: [&str; 4] =
    ["ATOLL_SEEDS", "ATOLL_CA_PEM", "ATOLL_CERTIFICATE_PEM", "ATOLL_KEY_PEM"];

impl Client {
    /// Returns a builder with the settings in the environment.
    ///
    /// | variable | value |
    /// |---|---|
    /// | `ATOLL_SEEDS` | nodes as `host:port`, separated by commas |
    /// | `ATOLL_CA_PEM`, `ATOLL_CERTIFICATE_PEM`, `ATOLL_KEY_PEM` | the contents of the PEM files |
    /// | `ATOLL_NODE_CA_PEM`, `ATOLL_REVOKED_PEM` | optional; see [`CredentialPem`] |
    /// | `ATOLL_DC` | optional: the local datacenter |
    ///
    /// If none of the first four is set, it uses the profile that [`find_profile`] finds, and
    /// `ATOLL_DC`. An empty variable counts as unset.
    ///
    /// # Errors
    /// Returns [`Error::Configuration`] if only some of the four are set, or if none is set and
    /// there is no usable profile.
    pub fn from_env() -> Result<ClientBuilder, Error> {
        Self::from_variables(|name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()))
    }

    pub(crate) fn from_variables(
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<ClientBuilder, Error> {
        let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
        let invalid = |problem: String| Error::Configuration { problems: vec![problem] };
        let builder: ClientBuilder = match REQUIRED.map(variable) {
            [Some(seeds), Some(ca), Some(certificate), Some(key)] => {
                let pem = CredentialPem::new(ca, certificate, key)
                    .node_ca(variable("ATOLL_NODE_CA_PEM").unwrap_or_default())
                    .revoked(variable("ATOLL_REVOKED_PEM").unwrap_or_default());
                Self::builder().seeds(seeds.split(',').map(str::trim)).credentials_pem(pem)
            }
            [None, None, None, None] => find_profile(None)
                .and_then(|path| Self::from_profile(&ProfileFile::load(&path)?, Role::Client))
                .map_err(|error| invalid(error.to_string()))?,
            _ => {
                let missing: Vec<&str> =
                    REQUIRED.into_iter().filter(|&name| variable(name).is_none()).collect();
                return Err(invalid(format!(
                    "the environment lacks {}; set all of {}, or none of them to use a profile",
                    missing.join(", "),
                    REQUIRED.join(", ")
                )));
            }
        };
        Ok(match variable("ATOLL_DC") {
            Some(dc) => builder.dc(dc),
            None => builder,
        })
    }
}
