//! Encodes a request in the form that the chosen node supports.
//!
//! A link asks for the node's features when it opens. Most requests do not wait for the reply, and are sent without extensions until it
//! arrives. Calls, backup reads, and requests with a trace context or a critical extension wait for it.

use atoll_protocol::codec::CodecError;
use atoll_protocol::frame::Frame;
use atoll_protocol::wire::{Envelope, Extended, Feature, Features, Request};

use super::Job;

impl Job {
    /// Whether only a node with extensions can execute it.
    pub(super) fn needs_extensions(&self) -> bool {
        self.extensions.has_critical() || matches!(self.request, Request::Call(_))
    }

    /// Whether it should wait for the node's features.
    pub(super) fn depends_on_features(&self) -> bool {
        self.needs_extensions()
            || self.extensions.trace.is_some()
            || self.extensions.accepts_extensions
    }

    /// The frame for a node with `features`.
    pub(super) fn to_frame(
        &self,
        features: Features,
        envelope: Envelope,
    ) -> Result<Frame, CodecError> {
        let payload = self.payload.clone();
        let mut request = Extended::<&Request>::from(&self.request);
        if features.has(Feature::Extensions) {
            request.extensions = self.extensions.clone();
            request.extensions.accepts_extensions = true;
        } else if self.depends_on_features() {
            let older =
                Extended::for_receiver(self.request.clone(), self.extensions.clone(), features);
            return older.as_ref().to_frame(payload, envelope);
        }
        request.to_frame(payload, envelope)
    }
}
