//! Implements [`Message`] for the five families.
//!
//! The encoders and decoders are instantiated here once. With the trait's default methods, every crate would compile its own copy.

use bytes::Bytes;

use super::{PeerNotice, PeerReply, PeerRequest, Reply, Request};
use crate::codec::CodecError;
use crate::trace::TraceContext;
use crate::wire::{Extended, Extensions, Kind, Message, extensions};

macro_rules! family {
    ($name:ident $(, $serial:pat => $request:ident)?) => {
        impl Message for $name {
            const KIND: Kind = Kind::$name;

            fn encode_meta(&self, extensions: &Extensions) -> Result<Bytes, CodecError> {
                extensions::encode(self, extensions)
            }

            fn decode_meta(meta: &[u8]) -> Result<Extended<Self>, CodecError> {
                extensions::decode(meta)
            }

            $(
                fn extract_trace(mut self) -> (Self, Option<TraceContext>) {
                    let trace = if let $serial = &mut self { $request.trace.take() } else { None };
                    (self, trace)
                }
            )?
        }
    };
}

family!(Request, Request::Serial(request) => request);
family!(Reply);
family!(PeerRequest, PeerRequest::Propose { request, .. } => request);
family!(PeerReply);
family!(PeerNotice);
