//! One value for each node, also for those that join later.

use std::fmt;
use std::ops::{Index, IndexMut};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use atoll_protocol::ids::NodeIndex;

/// The slots in a page, and the number of pages: one for each value of a byte of the index.
const FAN_OUT: usize = 256;

/// Values are boxed, so that the slot of a retired node costs 16 bytes at most.
type Page<T> = Box<[OnceLock<Box<T>>]>;

/// A table with one value per node. Values are created on first access, and never move in memory.
///
/// Every accessed index allocates, so callers must validate indices that come from messages.
pub struct PerNode<T> {
    pages: Box<[OnceLock<Page<T>>]>,
    /// The highest index accessed, plus one.
    nodes: AtomicUsize,
    make: Box<dyn Fn(NodeIndex) -> T + Send + Sync>,
}

impl<T> PerNode<T> {
    /// Creates a table for `nodes` nodes. `make` constructs their values, and those of later nodes.
    pub fn new(nodes: usize, make: impl Fn(NodeIndex) -> T + Send + Sync + 'static) -> Self {
        Self { pages: empty(), nodes: AtomicUsize::new(nodes), make: Box::new(make) }
    }

    /// How many nodes it has values for.
    pub fn nodes(&self) -> usize {
        self.nodes.load(Ordering::Acquire)
    }

    /// The values, in the order of the nodes.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, value)| value)
    }

    /// Every node with its value. This creates the values of retired nodes too.
    pub fn iter(&self) -> impl Iterator<Item = (NodeIndex, &T)> {
        indices(self.nodes()).map(|node| (node, &self[node]))
    }

    /// Every node with a mutable reference to its value.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (NodeIndex, &mut T)> {
        self.iter().for_each(drop);
        let pages = self.pages.iter_mut().filter_map(OnceLock::get_mut);
        let values = pages.flat_map(|page| page.iter_mut()).filter_map(OnceLock::get_mut);
        indices(usize::MAX).zip(values.map(|value| &mut **value))
    }

    /// The nodes whose values have been accessed, in order.
    pub(crate) fn used(&self) -> impl Iterator<Item = (NodeIndex, &T)> {
        filled(&self.pages).flat_map(|(high, page)| {
            filled(page)
                .map(move |(low, value)| (NodeIndex(u16::from_be_bytes([high, low])), &**value))
        })
    }

    fn make(&self, node: NodeIndex) -> T {
        self.nodes.fetch_max(usize::from(node.0) + 1, Ordering::AcqRel);
        (self.make)(node)
    }
}

fn indices(nodes: usize) -> impl Iterator<Item = NodeIndex> {
    (0..=u16::MAX).take(nodes).map(NodeIndex)
}

fn empty<T>() -> Box<[OnceLock<T>]> {
    (0..FAN_OUT).map(|_| OnceLock::new()).collect()
}

fn filled<T>(places: &[OnceLock<T>]) -> impl Iterator<Item = (u8, &T)> {
    (0..=u8::MAX).zip(places).filter_map(|(at, place)| Some((at, place.get()?)))
}

/// The page of a node's value, and its offset there.
fn place(node: NodeIndex) -> [usize; 2] {
    node.0.to_be_bytes().map(usize::from)
}

impl<T: Default> PerNode<T> {
    /// A table of default values.
    pub fn of_defaults(nodes: usize) -> Self {
        Self::new(nodes, |_| T::default())
    }
}

impl<T> Index<NodeIndex> for PerNode<T> {
    type Output = T;

    fn index(&self, node: NodeIndex) -> &T {
        let [page, at] = place(node);
        let slot = self.pages.get(page).and_then(|page| page.get_or_init(empty).get(at));
        slot.expect("there is a place for every index")
            .get_or_init(|| Box::new(self.make(node)))
            .as_ref()
    }
}

impl<T> IndexMut<NodeIndex> for PerNode<T> {
    fn index_mut(&mut self, node: NodeIndex) -> &mut T {
        // Create the value if it is missing.
        let _ = &self[node];
        let [page, at] = place(node);
        let page = self.pages.get_mut(page).and_then(OnceLock::get_mut);
        let value = page.and_then(|page| page.get_mut(at)).and_then(OnceLock::get_mut);
        value.expect("it was made").as_mut()
    }
}

impl<T: fmt::Debug> fmt::Debug for PerNode<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.values()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_has_its_value() {
        let mut table = PerNode::new(3, |node| node.0 * 10);
        table[NodeIndex(1)] += 1;
        let all: Vec<(NodeIndex, u16)> = table.iter().map(|(node, value)| (node, *value)).collect();
        assert_eq!(all, [(NodeIndex(0), 0), (NodeIndex(1), 11), (NodeIndex(2), 20)]);
    }

    #[test]
    fn retired_nodes_get_no_value() {
        let table = PerNode::new(65_000, |node| node.0);
        let accessed = [2, 64_999].map(|node| (NodeIndex(node), &table[NodeIndex(node)]));
        assert_eq!(table.used().collect::<Vec<_>>(), accessed);
        assert_eq!(filled(&table.pages).count(), 2);
    }

    #[test]
    fn a_node_that_joins_later_has_one_too() {
        let mut table = PerNode::new(1, |node| u32::from(node.0));
        let first: *const u32 = &raw const table[NodeIndex(0)];
        for node in [31, 32, 63, 64, 1_023, u16::MAX] {
            assert_eq!(table[NodeIndex(node)], u32::from(node));
            assert_eq!(table.nodes(), usize::from(node) + 1);
        }
        assert_eq!(first, &raw const table[NodeIndex(0)], "references stay valid");
        table.iter_mut().for_each(|(_, value)| *value += 1);
        assert_eq!(table[NodeIndex(64)], 65);
        assert_eq!(table.iter().map(|(node, value)| *value - u32::from(node.0)).max(), Some(1));
    }
}
