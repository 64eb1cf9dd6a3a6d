//! The second address of a node, which the nodes of its own datacenter dial.

use std::sync::Arc;

use crate::ids::{DcIndex, Name, NodeIndex};
use crate::topology::{Refusal, Topology};
use crate::units::is_host_and_port;

impl Topology {
    /// The address of `node` within its datacenter, if it has a separate one. A client's topology has none.
    #[doc(hidden)]
    pub fn local_address(&self, node: NodeIndex) -> Option<&str> {
        self.network.local_addresses.get(&node).map(String::as_str)
    }

    /// The address at which a node in the datacenter `from` dials `node`.
    #[doc(hidden)]
    pub fn address_from(&self, from: DcIndex, node: NodeIndex) -> Option<&str> {
        let entry = self.node(node)?;
        self.local_address(node).filter(|_| entry.dc == from).or(entry.address.as_deref())
    }

    pub(in crate::topology) fn set_local_address(
        &mut self,
        name: &Name,
        address: Option<&str>,
    ) -> Result<(), Refusal> {
        let Some((index, node)) = self.node_by_name(name) else { return Err(self.unknown(name)) };
        let dc = node.dc;
        let Some(address) = address else {
            Arc::make_mut(&mut self.network).local_addresses.remove(&index);
            return Ok(());
        };
        self.check_address(name, address)?;
        self.check_local_conflict(name, address, Some(dc))?;
        Arc::make_mut(&mut self.network).local_addresses.insert(index, address.to_owned());
        assert_eq!(self.address_from(dc, index), Some(address), "the local address is preferred");
        Ok(())
    }

    /// Checks that no node but `name` has `address` as its local address: in the datacenter `within`, or else in any.
    pub(in crate::topology) fn check_local_conflict(
        &self,
        name: &Name,
        address: &str,
        within: Option<DcIndex>,
    ) -> Result<(), Refusal> {
        let same = self.network.local_addresses.iter().filter(|(_, local)| *local == address);
        let mut nodes = same.filter_map(|(index, _)| self.node(*index));
        match nodes.find(|node| node.name != *name && within.is_none_or(|dc| dc == node.dc)) {
            None => Ok(()),
            Some(other) => {
                let found = format!("`{address}` is the local address of node `{}`", other.name);
                Err(Refusal::new(found, "give every node its own host or port"))
            }
        }
    }

    pub(in crate::topology) fn has_legal_local_addresses(&self) -> bool {
        let mut addresses = self.network.local_addresses.iter();
        addresses.all(|(node, address)| self.has(*node) && is_host_and_port(address))
    }
}
