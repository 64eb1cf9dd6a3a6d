//! Edits that renew the TTL of their key.

use super::formats::assert_hex;
use super::*;
use crate::codec;
use crate::record::ValueType::Hash;

const SERIAL: Rules = Rules { kind: Kind::Serial, ..TYPES };

/// Runs `edit` on the `cell` of a serial key, at the millisecond `now`.
fn edit_serial(cell: &mut Cell, edit: KeyEdit, now: u64) -> Result<Edited, Failure> {
    let mut key = Key::new(cell, SERIAL, at(now));
    let replies: Vec<Reply> = key.run(&[edit.into()], SERIAL, &NoScripts);
    *cell = key.to_cell();
    Edited::from_reply(&replies[0])
}

fn renewing_add(amount: i64, max: i64) -> KeyEdit {
    KeyEdit::new(EditAction::RenewingAdd(amount, i64::MIN..=max, Duration::from_secs(1)))
}

#[test]
fn a_renewal_extends_a_ttl_and_never_shortens_it() {
    let mut replicas = Replicas::new();
    let mut serial: Cell = replicas.shown(0);
    for (now, edit, expiry) in [
        (10, renewing("a", 50), None),
        (20, renewing("a+1", 50), Some(70)),
        (30, renewing("b=x", 50), Some(80)),
        (40, renewing("a+1", 15), Some(80)),
        // This edit fails.
        (50, renewing("a+1 b+1", 50), Some(80)),
        (60, renewing("absent", 50), Some(110)),
        (70, renewing("a b c=1", 50), Some(120)),
        (80, renewing("c", 50), None),
        (90, edit_of(Hash, "a=1"), None),
        (100, renewing("a+1", 50), None),
    ] {
        replicas.clock = now;
        assert_eq!(replicas.edit(0, edit.clone()).is_err(), now == 50);
        assert_eq!(edit_serial(&mut serial, edit, now).is_err(), now == 50);
        assert_eq!([replicas.shown(0).expires_at, serial.expires_at], [expiry.map(at); 2], "{now}");
    }
}

#[test]
fn a_renewed_cart_survives_its_expiry_in_another_region() {
    let mut replicas = Replicas::new();
    replicas.edit(0, renewing("a+1", 50)).unwrap();
    replicas.repair();
    replicas.clock = 40;
    replicas.edit(0, renewing("b=2", 50)).unwrap();
    replicas.clock = 60;
    assert_eq!(replicas.edit(1, renewing("a+4", 50)).unwrap().sums, words("4"));
    replicas.assert_converges_to("hash a 5 b 2");
    assert_eq!(replicas.shown(0).expires_at, Some(at(110)));
}

#[test]
fn a_repeated_or_refused_addition_renews_nothing() {
    let mut replicas = Replicas::new();
    let mut serial: Cell = replicas.shown(0);
    let once = KeyEdit { request: addition(5, 1).request, ..renewing_add(5, i64::MAX) };
    for now in [10, 20] {
        replicas.clock = now;
        assert_eq!(replicas.edit(0, once.clone()).unwrap().sums, words("5"));
        let failure: Option<Failure> = edit_serial(&mut serial, renewing_add(5, 9), now).err();
        assert_eq!(failure.as_ref().and_then(KeyEdit::out_of_bounds), (now == 20).then_some(5));
        assert_eq!([replicas.shown(0).expires_at, serial.expires_at], [Some(at(1_010)); 2]);
    }
    assert!(replicas.edit(0, renewing_add(1, 9)).is_err(), "bounds need a serial keyspace");
}

#[test]
fn golden_bytes_of_renewals() {
    let actions: [EditAction; 2] = [renewing_add(2, 9).action, renewing("a", 1_000).action];
    assert_hex(&codec::encode(&actions).unwrap(), include_str!("renewal.hex"));
}
