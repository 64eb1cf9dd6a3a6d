//! The method that reports which certificates the nodes have loaded.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::wire::{Effect, Method, NodeMethod, NodeReply, Rule};

/// Reports the CAs that each node trusts, and the issuers of the certificates in use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetCertificates {}

/// The certificates that one node has loaded. Issuers are X.509 distinguished names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeCertificates {
    /// The SHA-256 fingerprints of the roots in its CA file, in hexadecimal.
    pub trusted: BTreeSet<String>,
    /// The issuer of its certificate chain.
    pub issuer: Option<String>,
    /// The SHA-256 fingerprint of its certificate, in hexadecimal. Release 0.1.4 does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    /// The certificate of its gateways, if they use TLS.
    pub gateway: Option<GatewayCertificate>,
    /// The identities of its QUIC clients, by issuer. Long lists are truncated.
    pub clients: BTreeMap<String, Vec<String>>,
}

/// The server certificate of a node's gateways.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GatewayCertificate {
    /// The issuer of its chain.
    pub issuer: Option<String>,
    /// The DNS names and IP addresses that it is valid for.
    pub hosts: Vec<String>,
}

impl Method for GetCertificates {
    const NAME: &'static str = "node.certificates";
    const EFFECT: Effect = Effect::Report;
    type Reply = Vec<NodeReply<NodeCertificates>>;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("listing the certificates in use")
    }
}

impl NodeMethod for GetCertificates {
    type Report = NodeCertificates;
}
