//! Encodes a request in the form that the chosen node supports.

use std::num::NonZeroU32;

use atoll_protocol::codec::CodecError;
use atoll_protocol::frame::Frame;
use atoll_protocol::redis::{Operation, decode_operations};
use atoll_protocol::wire::{Envelope, Extended, Feature, Features, Request, large};

use super::Job;

impl Job {
    /// Whether only a node with extensions can execute it.
    pub(super) fn needs_extensions(&self) -> bool {
        self.extensions.has_critical() || matches!(self.request, Request::Call(_))
    }

    /// Whether it is a lookup, or an edit that renews a TTL.
    pub(super) fn needs_version_6(&self) -> bool {
        let renews = |operation: &Operation| {
            operation.as_edit().is_some_and(|edit| edit.renewal().is_some())
        };
        self.extensions.is_lookup
            || (matches!(self.request, Request::Redis(_))
                && decode_operations(&self.payload).is_ok_and(|all| all.iter().any(renews)))
    }

    /// The frame for a node with `features`.
    pub(super) fn to_frame(
        &self,
        features: Features,
        envelope: Envelope,
        shed: Option<NonZeroU32>,
    ) -> Result<Frame, CodecError> {
        let payload = self.payload.clone();
        let mut request = Extended::<&Request>::from(&self.request);
        if features.has(Feature::Extensions) {
            request.extensions = self.extensions.clone();
            request.extensions.accepts_extensions = true;
            request.extensions.shed = shed;
            request.extensions.known_topology.take_if(|_| !features.has(Feature::LargeClusters));
            request.extensions.accepts_large_reply =
                large::may_overflow(&self.request) && features.has(Feature::LargeClusters);
        } else if self.extensions.trace.is_some() {
            let older =
                Extended::for_receiver(self.request.clone(), self.extensions.clone(), features);
            return older.as_ref().to_frame(payload, envelope);
        }
        request.to_frame(payload, envelope)
    }
}
