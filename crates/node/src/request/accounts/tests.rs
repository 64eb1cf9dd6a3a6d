use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::sharing::SLOW_LOCAL;
use atoll_protocol::wire::methods::Traffic;
use tempfile::TempDir;

use super::shard::{LABELS_MAX, PERIOD_NANOS};
use super::*;
use crate::deps::tests::first_of_three;

struct Rig {
    accounts: Accounts,
    view: Arc<View>,
    now: MonoTime,
    _folder: TempDir,
}

fn client(name: &str) -> Role {
    Role::Client { name: Name::new(name).unwrap() }
}

impl Rig {
    fn new() -> Self {
        let folder = TempDir::new().unwrap();
        let view: Arc<View> = first_of_three(&folder).cluster.view();
        Self { accounts: Accounts::default(), view, now: MonoTime::ZERO, _folder: folder }
    }

    fn get(&self, name: &str, keyspace: &str, key: &str) -> Result<Option<Slot>, Failure> {
        let keyspace: Name = Name::new(keyspace).unwrap();
        let demand = Demand {
            data: Some((&keyspace, Right::Read)),
            uses: &[],
            key: key.as_bytes(),
            sampled_key: key.as_bytes(),
            count: 1,
            step: Step::Other,
            is_immediate: false,
            slow_after: SLOW_LOCAL,
            load: None,
        };
        self.accounts.charge(&self.view, &client(name), demand, self.now)
    }
}

#[tokio::test]
async fn an_overload_caps_only_the_largest_client() {
    let rig = Rig::new();
    rig.get("light", "default", "k").unwrap();
    let mut slots: Vec<_> = (0..1_000).map(|_| rig.get("heavy", "default", "k").unwrap()).collect();
    rig.accounts.release(
        slots.pop().flatten().unwrap(),
        &client("heavy"),
        Some(&overloaded(Limit::StripeQueue)),
        || rig.now,
    );
    slots.truncate(500);
    assert_eq!(rig.get("heavy", "default", "k").err(), Some(overloaded(Limit::ClientShare)));
    let _light: Vec<_> = (0..500).map(|_| rig.get("light", "default", "k").unwrap()).collect();
    slots.pop();
    rig.get("heavy", "default", "k").unwrap();
}

#[tokio::test]
async fn labels_and_memory_are_bounded_and_no_request_is_lost() {
    let mut rig = Rig::new();
    for number in 0..1_000 {
        rig.now = MonoTime::from_nanos(number * PERIOD_NANOS / 10);
        rig.get(&format!("c{number}"), &format!("missing{number}"), "k").unwrap();
    }
    let totals: Traffic = rig.accounts.totals();
    assert_eq!((totals.clients.len(), totals.keyspaces.len()), (LABELS_MAX + 1, 0));
    assert_eq!(totals.clients["_other"].reads, 900);
    assert_eq!(rig.accounts.by_role.lock().len(), 20);
    assert_eq!(rig.accounts.recent(rig.now, usize::MAX).clients.len(), 20);
}

#[tokio::test]
async fn a_hot_key_stands_out_among_many() {
    let rig = Rig::new();
    for number in 0..80_000 {
        let key = if number % 8 == 0 { "hot\n".to_owned() } else { number.to_string() };
        rig.get("a", "default", &key).unwrap();
    }
    let [hot] = &rig.accounts.recent(rig.now, usize::MAX).keys[..] else { panic!("one key") };
    assert_eq!(hot.key, "hot\\n");
    assert!((7_000..13_000).contains(&hot.requests), "{hot:?}");
}

#[tokio::test]
async fn only_slow_replies_to_a_flood_are_an_overload() {
    for (in_flight, took, is_capped) in [
        (FLOOD_MIN, SLOW_LOCAL, true),
        (FLOOD_MIN - 1, SLOW_LOCAL, false),
        (FLOOD_MIN, SLOW_LOCAL / 2, false),
    ] {
        let rig = Rig::new();
        rig.get("light", "default", "k").unwrap();
        let mut slots: Vec<_> =
            (0..in_flight).flat_map(|_| rig.get("heavy", "default", "k").unwrap()).collect();
        rig.accounts.release(slots.remove(0), &client("heavy"), None, || rig.now.after(took));
        assert_eq!(rig.get("heavy", "default", "k").is_err(), is_capped, "{in_flight}, {took:?}");
    }
}

#[tokio::test]
async fn operations_count_in_their_own_keyspaces_and_the_request_once() {
    let rig = Rig::new();
    let mut keyspaces = rig.view.gossiped.clone();
    let (name, default) = (Name::new("stock").unwrap(), Keyspace::default_for(&rig.view.topology));
    let uses = [(&default.name, Right::Write, 2), (&name, Right::Read, 3)]
        .map(|(name, right, count)| KeyspaceUse { keyspace: name.clone(), right, count });
    keyspaces.insert_new(Keyspace { id: KeyspaceId(7), name: name.clone(), ..default }).unwrap();
    let view = View::new(rig.view.topology.clone(), keyspaces);
    let demand = Demand {
        data: Some((&name, Right::Write)),
        uses: &uses,
        key: &[],
        sampled_key: &[],
        count: 5,
        step: Step::Other,
        is_immediate: false,
        slow_after: SLOW_LOCAL,
        load: None,
    };
    let slot = rig.accounts.charge(&view, &client("shop"), demand, rig.now).unwrap().unwrap();
    assert_eq!(slot.account.in_flight.load(Relaxed), 5);
    let Traffic { clients, keyspaces, .. } = rig.accounts.totals();
    let counts = [clients["shop"], keyspaces["default"], keyspaces["stock"]];
    assert_eq!(counts.map(|counts| (counts.reads, counts.writes)), [(3, 2), (0, 2), (3, 0)]);
}
