//! Counts what nodes send to their peers, by kind of message. A bundle is one message, and QUIC's own packets are not counted.

use std::collections::BTreeMap;

use atoll_protocol::frame::Frame;
use atoll_protocol::wan::BUNDLE_KIND;
use atoll_protocol::wire::Kind;

use super::Recorder;
use crate::check::releases::{describe, method_of};

/// An amount of traffic.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Volume {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
}

/// Identifies a kind of message without formatting it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Label {
    /// The frame kind, and the variant of its message.
    Variant(u8, Option<u8>),
    Method(String),
    Other(&'static str),
}

/// The name and volume of each kind of message.
#[derive(Default)]
pub(super) struct Meter(BTreeMap<Label, (String, Volume)>);

impl Recorder {
    /// Resets the traffic counters and returns their previous values.
    pub(crate) fn restart_meter(&self) -> Vec<(String, Volume)> {
        self.state().meter.replace(Meter::default()).unwrap_or_default().0.into_values().collect()
    }

    /// Counts a message that is not a frame.
    pub(super) fn count_other(&self, name: &'static str, bytes: usize) {
        if let Some(meter) = &mut self.state().meter {
            meter.add(Label::Other(name), bytes, || name.to_owned());
        }
    }

    pub(super) fn count_frame(&self, frame: &Frame) {
        if frame.kind == BUNDLE_KIND {
            return self.count_other("bundle", frame.encoded_len());
        }
        if let Some(meter) = &mut self.state().meter {
            let variant = Label::Variant(frame.kind, frame.meta.first().copied());
            let label = method_of(frame).map_or(variant, Label::Method);
            meter.add(label, frame.encoded_len(), || name_of(frame));
        }
    }
}

impl Meter {
    fn add(&mut self, label: Label, bytes: usize, name: impl FnOnce() -> String) {
        let (_, volume) = self.0.entry(label).or_insert_with(|| (name(), Volume::default()));
        volume.messages += 1;
        volume.bytes += bytes as u64;
    }
}

fn name_of(frame: &Frame) -> String {
    let variant = || describe(frame).chars().take_while(char::is_ascii_alphabetic).collect();
    let name = method_of(frame).unwrap_or_else(variant);
    if frame.kind == Kind::PeerReply.as_byte() { name + " reply" } else { name }
}
