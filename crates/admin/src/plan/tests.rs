//! How places, shares and factors are written.

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::topology::{Addresses, TopologyFile};

use super::changes::replication;
use super::syntax::{Place, parse_capacity, parse_place};
use super::*;

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

#[test]
fn a_place_is_written_as_in_certificates() {
    let place = Place { dc: name("eu"), rack: name("a"), node: name("eu-4") };
    assert_eq!(parse_place("eu/a/eu-4"), Ok(place));
    for wrong in ["eu-4", "eu/a/b/c", "eu//eu-4"] {
        assert!(parse_place(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn a_datacenter_that_is_not_named_keeps_its_replicas() {
    let text = include_str!("../../../../topology/two-dcs.toml");
    let topology = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
    let keyspace = Keyspace::default_for(&topology);
    let factors = vec![(name("eu"), 3), (name("us"), 1)];
    assert_eq!(
        replication(&keyspace, &[(name("us"), 1)]),
        TopologyEdit::Replicate { keyspace: keyspace.id, factors }
    );
}

#[test]
fn capacities_are_shares_of_an_ordinary_node() {
    assert_eq!(parse_capacity("0"), Ok(0));
    assert_eq!(parse_capacity("1.5"), Ok(150));
    for wrong in ["-1", "x", "1001"] {
        assert!(parse_capacity(wrong).is_err(), "{wrong}");
    }
}
