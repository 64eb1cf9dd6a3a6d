//! Certificates: issuing them, and reloading them in a running node.

pub mod reload;
pub mod issue;
