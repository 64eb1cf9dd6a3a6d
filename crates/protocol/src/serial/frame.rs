//! The payload of an `Apply` that carries the offers of several keys. Its own key is empty. It needs cluster version 8.
//!
//! ```text
//! size                             all integers little-endian
//!    1 marker                      129, which is no record version
//!   then per offer:
//!    1 member                      added to the operation ID of the `Apply`, it gives the ID of this offer
//!    2 key length
//!    4 offer length
//!    … key
//!    … offer                       a record or an operand
//! ```

use bytes::{Buf, BufMut, Bytes};

use crate::ids::OperationId;

const MARKER: u8 = 129;

/// Bytes of an offer before its key.
const HEAD_BYTES: usize = 1 + 2 + 4;

/// Encodes offers, each with its number in the batch and its key.
pub fn pack_offers(offers: &[(usize, &[u8], &[u8])]) -> Bytes {
    let lengths = offers.iter().map(|(_, key, offer)| HEAD_BYTES + key.len() + offer.len());
    let mut out = Vec::with_capacity(1 + lengths.sum::<usize>());
    out.put_u8(MARKER);
    for (member, key, offer) in offers {
        out.put_u8(u8::try_from(*member).expect("a batch is bounded"));
        out.put_u16_le(u16::try_from(key.len()).expect("keys are bounded"));
        out.put_u32_le(u32::try_from(offer.len()).expect("it fits a frame"));
        out.put_slice(key);
        out.put_slice(offer);
    }
    out.into()
}

/// The ID, key and bytes of each offer in the `payload` of the operation `batch`. Returns `None` for any other payload.
pub fn unpack_offers(
    batch: OperationId,
    payload: &Bytes,
) -> Option<Vec<(OperationId, Bytes, Bytes)>> {
    let mut rest = (payload.first() == Some(&MARKER)).then(|| payload.slice(1..))?;
    let mut offers = Vec::new();
    while !rest.is_empty() {
        let id = OperationId(batch.0.wrapping_add(rest.try_get_u8().ok()?.into()));
        let key = usize::from(rest.try_get_u16_le().ok()?);
        let offer = rest.try_get_u32_le().ok()? as usize;
        if key + offer > rest.len() {
            return None;
        }
        offers.push((id, rest.split_to(key), rest.split_to(offer)));
    }
    Some(offers)
}
