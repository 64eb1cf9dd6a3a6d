//! Topologies: datacenters with as many racks as replicas.

use std::fmt::Write;

/// One datacenter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dc {
    pub(crate) name: &'static str,
    pub(crate) nodes: usize,
    pub(crate) replication_factor: usize,
}

/// The topology file of one datacenter.
pub(crate) fn of(Dc { name, nodes, replication_factor }: Dc) -> String {
    let mut file = "cluster = \"costs\"\npartitions = 256\n".to_owned();
    let _ = write!(file, "[[dc]]\nname = \"{name}\"\nreplication_factor = {replication_factor}\n");
    for number in 1..=nodes {
        let rack = number % replication_factor;
        let _ = write!(
            file,
            "[[node]]\nid = \"{name}-{number}\"\ndc = \"{name}\"\nrack = \"{rack}\"\n"
        );
    }
    file
}
