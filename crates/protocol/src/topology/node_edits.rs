//! The edits that add, remove, weigh and move a node.

use super::edit::Refusal;
use super::{CAPACITY_MAX, Member, Node, Topology};
use crate::ids::{Name, NodeIndex};
use crate::units::is_host_and_port;

impl Topology {
    pub(super) fn add(
        &mut self,
        name: &Name,
        place: (&Name, &Name),
        address: &str,
        capacity: u32,
    ) -> Result<(), Refusal> {
        check_capacity(capacity)?;
        let (dc_name, rack) = place;
        let Some((dc, _)) = self.dc_by_name(dc_name) else {
            return Err(self.unknown_dc(dc_name));
        };
        if let Some((_, node)) = self.node_by_name(name) {
            let is_there =
                (node.dc, &node.rack, node.address.as_deref()) == (dc, rack, Some(address));
            if is_there && node.capacity == capacity {
                return Ok(());
            }
            let place = self.place_of(node);
            let found = format!("`{name}` is the name of another node, {place}");
            return Err(Refusal::new(found, "give each node its own name"));
        }
        self.check_address(name, address)?;
        self.check_local_conflict(name, address, None)?;
        self.nodes.push(Node {
            name: name.clone(),
            dc,
            rack: rack.clone(),
            address: Some(address.to_owned()),
            capacity,
        });
        self.membership.push(Member { added: Some(self.epoch), ..Member::default() });
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &Name) -> Result<(), Refusal> {
        let Some((index, _)) = self.node_by_name(name) else {
            let is_gone = self.was_removed(name).is_some();
            return if is_gone { Ok(()) } else { Err(self.unknown(name)) };
        };
        if self.holds_data(index) {
            let fix = "have it hand its data over first: `atoll topology weigh` with share 0, or a newer `atoll topology remove`, does \
                       that; to replace its machine, start a new one under the same name";
            return Err(Refusal::new(format!("`{name}` replicates partitions"), fix));
        }
        if let Some(member) = self.membership.members.get_mut(usize::from(index.0)) {
            member.removed = Some(self.epoch);
        }
        self.membership.present.retain(|node| *node != index);
        self.end_retiring(index);
        self.remove_from_network(index);
        Ok(())
    }

    /// Sets a node's capacity, and returns the node's index.
    pub(super) fn weigh(&mut self, name: &Name, capacity: u32) -> Result<NodeIndex, Refusal> {
        check_capacity(capacity)?;
        let Some((index, node)) = self.node_by_name(name) else { return Err(self.unknown(name)) };
        let (dc, before) = (node.dc, self.candidates(node.dc).len());
        if let Some(node) = self.nodes.get_mut(usize::from(index.0)) {
            node.capacity = capacity;
        }
        if capacity > 0 {
            self.end_retiring(index);
        }
        if self.is_shrinking(dc) {
            return Ok(index);
        }
        let left = self.candidates(dc).len();
        let Some(dc) = self.dc(dc) else { return Ok(index) };
        if left < before && left < usize::from(dc.replication_factor) {
            let found = format!(
                "without `{name}`, datacenter `{}` would have {left} nodes for {} replicas",
                dc.name, dc.replication_factor
            );
            let fix = format!(
                "add another node there first, or lower the replication factor: atoll topology factor default {}={left}",
                dc.name
            );
            return Err(Refusal::new(found, fix));
        }
        Ok(index)
    }

    pub(super) fn relocate(&mut self, name: &Name, address: &str) -> Result<(), Refusal> {
        let Some((index, _)) = self.node_by_name(name) else { return Err(self.unknown(name)) };
        self.check_address(name, address)?;
        self.check_local_conflict(name, address, None)?;
        self.keep_first_address(index, address);
        if let Some(node) = self.nodes.get_mut(usize::from(index.0)) {
            node.address = Some(address.to_owned());
        }
        Ok(())
    }

    /// Checks that `address` is a valid `host:port` and is not used by any node other than `name`.
    pub(super) fn check_address(&self, name: &Name, address: &str) -> Result<(), Refusal> {
        if !is_host_and_port(address) {
            let fix = "write a host name or IP address and a port, such as `10.0.0.4:7400`";
            return Err(Refusal::new(format!("`{address}` is not host:port"), fix));
        }
        let mut others = self.present().map(|(_, node)| node).filter(|node| node.name != *name);
        match others.find(|node| node.address.as_deref() == Some(address)) {
            None => Ok(()),
            Some(other) => {
                let found = format!("`{address}` is the address of node `{}`", other.name);
                Err(Refusal::new(found, "give every node its own host or port"))
            }
        }
    }

    fn place_of(&self, node: &Node) -> String {
        let dc = self.dc(node.dc).map_or("?", |dc| dc.name.as_str());
        let address = node.address.as_deref().unwrap_or("an unknown address");
        format!("in dc {dc}, rack {}, at {address}", node.rack)
    }
}

fn check_capacity(capacity: u32) -> Result<(), Refusal> {
    if capacity <= CAPACITY_MAX {
        return Ok(());
    }
    let most = CAPACITY_MAX / 100;
    Err(Refusal::new(format!("a share of {}", capacity / 100), format!("write 0 to {most}")))
}
