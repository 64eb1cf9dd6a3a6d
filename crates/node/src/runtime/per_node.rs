//! One value for each node, also for those that join later.

use std::fmt;
use std::ops::{Index, IndexMut};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use atoll_protocol::ids::NodeIndex;

/// Values in the first chunk; each further chunk has as many as all before it together.
const FIRST_CHUNK: usize = 32;

/// Chunks that hold a value for every index: 32 × 2¹¹ = 65 536.
const CHUNKS: usize = 12;

/// A table with one value per node. Values are created on first access, and never move in memory.
///
/// Every accessed index allocates, so callers must validate indices that come from messages.
pub struct PerNode<T> {
    chunks: [OnceLock<Box<[OnceLock<T>]>>; CHUNKS],
    /// One more than the greatest index that was asked for.
    nodes: AtomicUsize,
    make: Box<dyn Fn(NodeIndex) -> T + Send + Sync>,
}

impl<T> PerNode<T> {
    /// Creates a table with `nodes` values. `make` constructs these and any later ones.
    pub fn new(nodes: usize, make: impl Fn(NodeIndex) -> T + Send + Sync + 'static) -> Self {
        let chunks = [(); CHUNKS].map(|()| OnceLock::new());
        let table = Self { chunks, nodes: AtomicUsize::new(0), make: Box::new(make) };
        for node in indices(nodes) {
            let _ = &table[node];
        }
        table
    }

    /// How many nodes it has values for.
    pub fn nodes(&self) -> usize {
        self.nodes.load(Ordering::Acquire)
    }

    /// The values, in the order of the nodes.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, value)| value)
    }

    /// Every node with its value.
    pub fn iter(&self) -> impl Iterator<Item = (NodeIndex, &T)> {
        indices(self.nodes()).map(|node| (node, &self[node]))
    }

    /// Every node with a mutable reference to its value.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (NodeIndex, &mut T)> {
        let chunks = self.chunks.iter_mut().filter_map(OnceLock::get_mut);
        let slots = chunks.flat_map(|chunk| chunk.iter_mut()).map(OnceLock::get_mut);
        indices(usize::MAX).zip(slots).filter_map(|(node, value)| Some((node, value?)))
    }

    fn make(&self, node: NodeIndex) -> T {
        self.nodes.fetch_max(usize::from(node.0) + 1, Ordering::AcqRel);
        (self.make)(node)
    }
}

fn indices(nodes: usize) -> impl Iterator<Item = NodeIndex> {
    (0..=u16::MAX).take(nodes).map(NodeIndex)
}

/// The chunk index, chunk length and offset of a node's value.
fn place(node: NodeIndex) -> (usize, usize, usize) {
    let index = usize::from(node.0);
    if index < FIRST_CHUNK {
        return (0, FIRST_CHUNK, index);
    }
    let chunk = (index / FIRST_CHUNK).ilog2() as usize + 1;
    let length = FIRST_CHUNK << (chunk - 1);
    (chunk, length, index - length)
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
        let (chunk, length, at) = place(node);
        let empty = || (0..length).map(|_| OnceLock::new()).collect();
        let slot = self.chunks.get(chunk).and_then(|chunk| chunk.get_or_init(empty).get(at));
        slot.expect("there is a place for every index").get_or_init(|| self.make(node))
    }
}

impl<T> IndexMut<NodeIndex> for PerNode<T> {
    fn index_mut(&mut self, node: NodeIndex) -> &mut T {
        // Create the value if it is missing.
        let _ = &self[node];
        let (chunk, _, at) = place(node);
        let slot = self.chunks.get_mut(chunk).and_then(OnceLock::get_mut);
        let value = slot.and_then(|chunk| chunk.get_mut(at)).and_then(OnceLock::get_mut);
        value.expect("it was made")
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
