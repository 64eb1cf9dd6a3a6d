//! The autoscaling state in the topology.

mod group;
mod steps;

use std::sync::Arc;

use super::Topology;
use super::digest::Canonical;
use super::edit::Refusal;
use crate::codec;
use crate::ids::Name;
use crate::scale::{DcScaling, ScaleEdit, Scaling};

pub use steps::Provided;

impl Topology {
    /// Adds the autoscaling state to a digest. Adds nothing if it is empty, so that the digest matches that of older releases.
    pub(super) fn describe_scaling(&self, canonical: &mut Canonical) {
        if *self.scaling != Scaling::default() {
            // The encoding is a stable format. Ignoring an error is safe: state that is too large to encode cannot be stored
            // either.
            canonical.bytes(&codec::encode(&*self.scaling).unwrap_or_default());
        }
    }

    pub(super) fn scale(&mut self, dc: &Name, edit: &ScaleEdit) -> Result<(), Refusal> {
        if self.dc_by_name(dc).is_none() {
            return Err(self.unknown_dc(dc));
        }
        let mut changed = match (self.scaling.of(dc), edit) {
            (Some(present), _) => present.clone(),
            (None, ScaleEdit::Rules(rules)) => DcScaling::new(*rules),
            (None, _) => {
                let found = format!("datacenter `{dc}` does not scale by itself");
                return Err(Refusal::new(
                    found,
                    format!("give it rules first: atoll scale set {dc}"),
                ));
            }
        };
        if let ScaleEdit::Rules(rules) = edit
            && let Err(error) = rules.check()
        {
            return Err(Refusal::new("the rules make no sense", error.to_string()));
        }
        let node_called = |name: &Name| self.node_by_name(name).map(|(index, _)| index);
        changed.make(edit, node_called);
        if self.scaling.of(dc) != Some(&changed) {
            Arc::make_mut(&mut self.scaling).dcs.insert(dc.clone(), changed);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::ids::Name;
    use crate::scale::{Rules, ScaleEdit, Scaling};
    use crate::topology::{Addresses, Edit, Topology, TopologyFile};

    fn founders() -> Topology {
        let text = include_str!("../../../../../topology/single-dc.toml");
        TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap()
    }

    fn scale(edit: ScaleEdit) -> Edit {
        Edit::Scale { dc: Name::new("eu").unwrap(), edit }
    }

    #[test]
    fn nodes_get_it_and_clients_do_not() {
        let set = scale(ScaleEdit::Rules(Rules::default()));
        let topology = founders().after(std::slice::from_ref(&set)).unwrap();
        let read = Topology::from_document(&topology.to_document().unwrap()).unwrap();
        assert_eq!((read.digest(), &read), (topology.digest(), &topology));
        let client = topology.to_client_document().unwrap();
        assert_eq!(client.first(), Some(&1), "released clients read this version");
        let seen = Topology::from_document(&client).unwrap();
        assert_eq!(seen, Topology { scaling: Arc::default(), ..topology.clone() });
        assert_ne!(seen.digest(), topology.digest());
        assert!(topology.after(&[set]).unwrap().has_same_nodes(&topology), "it changes nothing");
    }

    #[test]
    fn rules_come_first_and_make_sense() {
        let refused = founders().after(&[scale(ScaleEdit::Resume)]).unwrap_err();
        assert!(refused.fix.contains("atoll scale set eu"), "{refused}");
        let rules = Rules { per_rack_min: 0, ..Rules::default() };
        assert!(founders().after(&[scale(ScaleEdit::Rules(rules))]).is_err());
        assert_eq!(*founders().scaling(), Scaling::default());
    }
}
