//! Commands for keys of any type: existence and expiry.

use bytes::Bytes;

use crate::types::reply::Outcome;
use crate::types::{Key, Reply, number};

/// How an argument or a reply states an expiry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Seconds,
    Millis,
    AtSeconds,
    AtMillis,
}

impl Unit {
    /// The expiry that `amount` means, in milliseconds since the epoch.
    pub(super) fn expiry(self, key: &Key, amount: i64, command: &str) -> Outcome<i64> {
        let (scale, base) = self.scale_and_base(key);
        amount
            .checked_mul(scale)
            .and_then(|millis| millis.checked_add(base))
            .ok_or_else(|| invalid_expiry(command))
    }

    fn scale_and_base(self, key: &Key) -> (i64, i64) {
        match self {
            Self::Seconds => (1_000, key.now_millis()),
            Self::Millis => (1, key.now_millis()),
            Self::AtSeconds => (1_000, 0),
            Self::AtMillis => (1, 0),
        }
    }
}

pub(super) fn invalid_expiry(command: &str) -> Reply {
    Reply::error(format_args!("invalid expire time in '{command}' command"))
}

/// The first `N` arguments, which the arity guarantees, and the rest.
pub(super) fn split<const N: usize>(args: &[Bytes]) -> Outcome<(&[Bytes; N], &[Bytes])> {
    debug_assert!(args.len() >= N, "the arity was checked");
    args.split_first_chunk().ok_or_else(Reply::syntax_error)
}

pub(super) fn del(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::Integer(key.delete().into()))
}

pub(super) fn exists(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::Integer(key.exists().into()))
}

pub(super) fn type_of(key: &mut Key, _: &[Bytes]) -> Outcome {
    Ok(Reply::status(key.value().map_or("none", |value| value.value_type().name())))
}

pub(super) fn expire(key: &mut Key, args: &[Bytes], unit: Unit, command: &str) -> Outcome {
    let ([amount], options) = split(args)?;
    let names = [b"nx", b"xx", b"gt", b"lt"];
    if let Some(unknown) =
        options.iter().find(|option| !names.iter().any(|name| option.eq_ignore_ascii_case(*name)))
    {
        return Err(Reply::error(format_args!(
            "Unsupported option {:.128}",
            String::from_utf8_lossy(unknown)
        )));
    }
    let [nx, xx, gt, lt] =
        names.map(|name| options.iter().any(|option| option.eq_ignore_ascii_case(name)));
    if nx && (xx || gt || lt) {
        return Err(Reply::error(
            "NX and XX, GT or LT options at the same time are not compatible",
        ));
    }
    if gt && lt {
        return Err(Reply::error("GT and LT options at the same time are not compatible"));
    }
    let at = unit.expiry(key, number::integer(amount)?, command)?;
    let is_refused = match key.explicit_expiry() {
        Some(current) => nx || (gt && at <= current) || (lt && at >= current),
        None => xx || gt || !key.exists(),
    };
    if !is_refused {
        key.expire(Some(at));
    }
    Ok(Reply::Integer((!is_refused).into()))
}

pub(super) fn ttl(key: &Key, unit: Unit) -> Outcome {
    let (scale, base) = unit.scale_and_base(key);
    let without = if key.exists() { -1 } else { -2 };
    Ok(Reply::Integer(key.expiry().map_or(without, |at| ((at - base).max(0) + scale / 2) / scale)))
}

pub(super) fn persist(key: &mut Key, _: &[Bytes]) -> Outcome {
    let had_expiry = key.expiry().is_some();
    if had_expiry {
        key.expire(None);
    }
    Ok(Reply::Integer(had_expiry.into()))
}
