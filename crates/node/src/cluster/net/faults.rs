//! Emulated links: the WAN's delays, and the faults that an operator asks for.
//!
//! The node's QUIC socket delays and drops datagrams per remote address (`atoll_quic::LinkEmulator`). This module
//! knows which node has which address, keeps the delays of `--wan` apart from the faults of `atoll fault`, and puts
//! both together into one rule per link.
//!
//! Invariants
//! - Without `--allow-faults` every command but `Show` is refused.
//! - `Heal` removes only faults; the WAN delays stay.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use atoll_format::bit_rate;
use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::Name;
use atoll_protocol::wire::{FaultCommand, LinkFault};
use atoll_quic::{Blocked, LinkEmulator, LinkRule};
use parking_lot::Mutex;

/// The lowest rate that can be emulated: 100 kbit/s, or about one packet per 100 ms. At lower rates, queued packets would block
/// the link long after it is healed.
const BYTES_PER_SECOND_MIN: u64 = 100_000 / 8;

const NOT_ALLOWED: &str = "this node was not started with --allow-faults";

/// Carries out fault commands.
pub trait Faults: Send + Sync + 'static {
    /// Executes `command` and returns human-readable output lines.
    ///
    /// # Errors
    /// A message that explains why the command was rejected.
    fn command(&self, command: &FaultCommand) -> Result<Vec<String>, String>;

    /// Sends everything for `nodes` through one bottleneck, and lists the faults.
    ///
    /// # Errors
    /// A message that explains why the limit was rejected.
    fn limit_rate(&self, _nodes: &[Name], _bytes_per_second: u64) -> Result<Vec<String>, String> {
        Err("this node cannot emulate a rate limit".to_owned())
    }
}

/// Whether a node accepts fault commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultPolicy {
    /// Started with `--allow-faults`.
    Allowed,
    /// Fault commands are rejected. This is the default.
    Refused,
}

/// The links of one node.
pub struct EmulatedLinks {
    policy: FaultPolicy,
    emulator: Arc<LinkEmulator>,
    links: Mutex<VecMap<Name, (Peer, LinkRule)>>,
    /// The emulated rate limits; each peer is subject to at most one. Lock `links` before this mutex.
    bottlenecks: Mutex<Vec<Bottleneck>>,
}

/// A rate limit that some peers share.
struct Bottleneck {
    nodes: Vec<Name>,
    bytes_per_second: u64,
}

/// A peer, as the emulator sees it.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its addresses.
    pub addresses: Vec<SocketAddr>,
    /// One-way delay of the WAN to it.
    pub wan_delay: Duration,
}

impl EmulatedLinks {
    /// Links to `peers`, with the WAN's delays in force.
    pub fn new(
        policy: FaultPolicy,
        emulator: Arc<LinkEmulator>,
        peers: BTreeMap<Name, Peer>,
    ) -> Self {
        let links =
            Self { policy, emulator, links: Mutex::default(), bottlenecks: Mutex::default() };
        links.set_peers(peers);
        links
    }

    /// Replaces the peers after a change of the topology. Those that stay keep their faults.
    pub fn set_peers(&self, peers: BTreeMap<Name, Peer>) {
        let mut links = self.links.lock();
        let before = std::mem::take(&mut *links);
        for (name, peer) in peers {
            let fault = before.get(&name).map(|(_, fault)| *fault).unwrap_or_default();
            self.install_rule(&peer, fault);
            links.insert(name, (peer, fault));
        }
        let is_used = |address: &&SocketAddr| {
            links.values().any(|(peer, _)| peer.addresses.contains(address))
        };
        for address in before
            .values()
            .flat_map(|(peer, _)| &peer.addresses)
            .filter(|address| !is_used(address))
        {
            self.emulator.clear_rule(*address);
            self.emulator.set_rate(&[*address], None);
        }
        self.apply_bottlenecks(&links);
    }

    /// Installs the bottlenecks in the emulator, using the current addresses of their peers.
    fn apply_bottlenecks(&self, links: &VecMap<Name, (Peer, LinkRule)>) {
        self.bottlenecks.lock().retain_mut(|Bottleneck { nodes, bytes_per_second }| {
            nodes.retain(|node| links.contains_key(node));
            let peers = nodes.iter().filter_map(|node| links.get(node));
            let addresses: Vec<_> = peers.flat_map(|(peer, _)| &peer.addresses).copied().collect();
            self.emulator.set_rate(&addresses, Some(*bytes_per_second));
            !nodes.is_empty()
        });
    }

    fn set(&self, name: &Name, fault: LinkFault) -> Result<(), String> {
        let mut links = self.links.lock();
        let (peer, rule) = links.get_mut(name).ok_or_else(|| unknown(name))?;
        match fault {
            LinkFault::Block => rule.blocked = Blocked::Yes,
            LinkFault::Delay(delay) => rule.delay = delay,
            LinkFault::LossPerMille(loss) => rule.loss_per_mille = loss,
        }
        self.install_rule(peer, *rule);
        Ok(())
    }

    fn heal(&self) {
        let mut links = self.links.lock();
        self.bottlenecks.lock().clear();
        for (peer, fault) in links.values_mut() {
            self.emulator.set_rate(&peer.addresses, None);
            *fault = LinkRule::default();
            self.install_rule(peer, *fault);
        }
    }

    /// Installs the emulator rule for `peer`: the fault plus the WAN delay.
    fn install_rule(&self, peer: &Peer, fault: LinkRule) {
        let rule = LinkRule { delay: peer.wan_delay + fault.delay, ..fault };
        for &address in &peer.addresses {
            if rule == LinkRule::default() {
                self.emulator.clear_rule(address);
            } else {
                self.emulator.set_rule(address, rule);
            }
        }
    }

    fn show(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (name, (peer, fault)) in self.links.lock().iter() {
            let mut parts = Vec::new();
            if !peer.wan_delay.is_zero() {
                parts.push(format!("wan {:?}", peer.wan_delay));
            }
            if fault.blocked == Blocked::Yes {
                parts.push("blocked".to_owned());
            }
            if !fault.delay.is_zero() {
                parts.push(format!("delay {:?}", fault.delay));
            }
            if fault.loss_per_mille > 0 {
                parts.push(format!("loss {}‰", fault.loss_per_mille));
            }
            if let Some(limit) =
                self.bottlenecks.lock().iter().find(|bottleneck| bottleneck.nodes.contains(name))
            {
                parts.push(format!("rate {}", bit_rate(limit.bytes_per_second)));
            }
            if !parts.is_empty() {
                lines.push(format!("→ {name}: {}", parts.join(", ")));
            }
        }
        lines
    }
}

impl Faults for EmulatedLinks {
    fn command(&self, command: &FaultCommand) -> Result<Vec<String>, String> {
        if self.policy == FaultPolicy::Refused && *command != FaultCommand::Show {
            return Err(NOT_ALLOWED.to_owned());
        }
        match command {
            FaultCommand::Show => {}
            FaultCommand::Heal => self.heal(),
            FaultCommand::Set { nodes, fault } => {
                for name in nodes {
                    self.set(name, *fault)?;
                }
            }
        }
        Ok(self.show())
    }

    fn limit_rate(&self, nodes: &[Name], bytes_per_second: u64) -> Result<Vec<String>, String> {
        if self.policy == FaultPolicy::Refused {
            return Err(NOT_ALLOWED.to_owned());
        }
        if bytes_per_second < BYTES_PER_SECOND_MIN {
            return Err(format!(
                "the lowest rate is {}; to cut a link, use `atoll fault partition`",
                bit_rate(BYTES_PER_SECOND_MIN)
            ));
        }
        let links = self.links.lock();
        if let Some(name) = nodes.iter().find(|node| !links.contains_key(*node)) {
            return Err(unknown(name));
        }
        for earlier in self.bottlenecks.lock().iter_mut() {
            earlier.nodes.retain(|node| !nodes.contains(node));
        }
        self.bottlenecks.lock().push(Bottleneck { nodes: nodes.to_vec(), bytes_per_second });
        self.apply_bottlenecks(&links);
        drop(links);
        Ok(self.show())
    }
}

fn unknown(name: &Name) -> String {
    format!("`{name}` is not another node of this cluster; see `atoll status`")
}
