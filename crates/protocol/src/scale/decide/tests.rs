//! Table tests of scaling decisions, and their safety properties.

use proptest::prelude::*;

use super::*;

const RACKS: [&str; 3] = ["a", "b", "c"];

const STEP: Duration = Duration::from_secs(5);

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// Three racks with one fixed server each and `elastic` more, all of them with this load.
fn group(elastic: usize, load: u64) -> Group {
    let rack = |rack: &str| {
        let server = |number: usize| Server {
            name: name(&format!("eu-{rack}-{number}")),
            kind: if number == 0 { Kind::Fixed } else { Kind::Elastic },
            told: Some((load, 100)),
        };
        (name(rack), (0..=elastic).map(server).collect())
    };
    Group { racks: RACKS.map(rack).into(), replicas: 3, copy_rate: 50 << 20, ..Group::default() }
}

/// A datacenter with its demand history.
struct Scene {
    rules: Rules,
    history: History,
    now: MonoTime,
    peaks: Vec<Peak>,
    outs: Vec<MonoTime>,
    ins: Vec<MonoTime>,
}

impl Scene {
    /// A history of constant `demand` for `span`.
    fn steady(span: Duration, demand: u64) -> Self {
        let rules = Rules::default();
        let mut history = History::new(&rules);
        let mut now = MonoTime::ZERO;
        history.note(now, demand);
        while now.since(MonoTime::ZERO) < span {
            now = now.after(STEP);
            history.note(now, demand);
        }
        Self { rules, history, now, peaks: Vec::new(), outs: Vec::new(), ins: Vec::new() }
    }

    fn decide(&self, group: &Group) -> Decision {
        let Self { rules, history, now, peaks, outs, ins } = self;
        let wall = WallTime::from_micros(0).after(now.since(MonoTime::ZERO));
        decide(rules, group, &Moment { now: *now, wall, history, peaks, outs, ins })
    }
}

#[test]
fn servers_come_until_a_third_of_them_is_enough() {
    // Three servers at 60 %: one more for each rack brings that to 30 %.
    let busy = Scene::steady(Duration::from_mins(10), 1_800);
    let why = Why::Needed(600, Cause::Present);
    assert_eq!(busy.decide(&group(0, 600)), Decision::Out { per_rack: 1, why });
    // Nine servers at 100 % get nine more: one step at most doubles the count.
    let full = Scene::steady(Duration::from_mins(10), 9_000);
    assert!(matches!(full.decide(&group(2, 1_000)), Decision::Out { per_rack: 3, .. }));
    let short = Scene::steady(Duration::from_secs(20), 1_800);
    assert_eq!(short.decide(&group(0, 600)), Decision::Stay(Why::AtLeast("none came by itself")));
}

#[test]
fn racks_have_as_many_as_the_rules_want_at_least() {
    let mut calm = Scene::steady(Duration::from_mins(10), 600);
    calm.rules.per_rack_min = 2;
    assert_eq!(calm.decide(&group(0, 200)), Decision::Out { per_rack: 1, why: Why::Fewest(2) });
    assert!(matches!(calm.decide(&group(1, 100)), Decision::Stay(_)));
}

#[test]
fn what_is_known_ahead_counts() {
    let mut calm = Scene::steady(Duration::from_mins(10), 600);
    let from = WallTime::from_micros(0).after(Duration::from_mins(15));
    let to = from.after(Duration::from_hours(1));
    calm.peaks.push(Peak { from, to, demand: 2_400 });
    let Decision::Out { per_rack: 1, why } = calm.decide(&group(0, 200)) else {
        panic!("it stays")
    };
    assert_eq!(why.to_string(), "80% of the capacity are needed soon, as announced");
    calm.peaks[0].from = to;
    assert!(matches!(calm.decide(&group(0, 200)), Decision::Stay(_)), "that is long from now");
}

#[test]
fn servers_leave_one_per_rack_after_two_quiet_hours() {
    let quiet = Scene::steady(Duration::from_hours(2), 600);
    let Decision::In { servers, why } = quiet.decide(&group(1, 100)) else { panic!("none leaves") };
    assert_eq!(servers, ["eu-a-1", "eu-b-1", "eu-c-1"].map(name));
    assert_eq!(why, Why::Enough(200));
    let early = Scene::steady(Duration::from_mins(110), 600);
    assert_eq!(early.decide(&group(1, 100)), Decision::Stay(Why::Young));
}

/// How many servers leave each rack.
fn leaving(scene: &Scene, group: &Group) -> [usize; 3] {
    let Decision::In { servers, .. } = scene.decide(group) else { return [0; 3] };
    RACKS.map(|rack| {
        group.racks[&name(rack)].iter().filter(|server| servers.contains(&server.name)).count()
    })
}

#[test]
fn a_step_grows_with_the_racks_and_stops_at_every_limit() {
    let steady = |demand| Scene::steady(Duration::from_hours(2), demand);
    let large = group(110, 10);
    let mut quiet = steady(600);
    assert_eq!(
        [14, 15, 110].map(|more| leaving(&quiet, &group(more, 10))),
        [[1; 3], [2; 3], [13; 3]]
    );
    assert_eq!(leaving(&steady(317 * SCALE_IN_LOAD_MAX), &large), [5; 3], "317 and a spare");
    let mut full = large.clone();
    full.racks.get_mut(&name("b")).unwrap()[0].told = Some((10, 580));
    assert_eq!(leaving(&quiet, &full), [3; 3]);
    quiet.rules.per_rack_min = 109;
    assert_eq!(leaving(&quiet, &large), [2; 3]);
}

#[test]
fn a_dead_server_in_a_large_datacenter_holds_only_its_own_rack() {
    let quiet = Scene::steady(Duration::from_hours(2), 600);
    let with_dead = |racks: &[&str]| {
        let mut group = group(110, 10);
        for (number, rack) in racks.iter().enumerate() {
            group.racks.get_mut(&name(rack)).unwrap()[number].told = None;
        }
        group
    };
    assert_eq!(leaving(&quiet, &with_dead(&["b"; 8])), [13, 0, 13]);
    assert_eq!(leaving(&quiet, &with_dead(&["b"; 9])), [0; 3]);
    assert_eq!(leaving(&quiet, &with_dead(&["a", "b"])), [0; 3]);
    assert_eq!(leaving(&quiet, &Group { replicas: 2, ..with_dead(&["b"]) }), [0; 3]);
    let busy = Scene::steady(Duration::from_hours(2), 317 * SCALE_IN_LOAD_MAX);
    assert_eq!(leaving(&busy, &with_dead(&["b"])), [5, 0, 5], "the larger rack relieves no other");
    let mut uneven = with_dead(&["b"]);
    for rack in ["a", "c"] {
        uneven.racks.get_mut(&name(rack)).unwrap().truncate(58);
    }
    assert_eq!(leaving(&quiet, &uneven), [2, 0, 2]);
}

#[test]
fn a_full_rack_does_not_stop_the_others_from_growing() {
    let mut busy = Scene::steady(Duration::from_mins(10), 4_500);
    busy.rules.per_rack_max = 2;
    let mut uneven = group(1, 900);
    uneven.racks.get_mut(&name("b")).unwrap().pop();
    assert!(matches!(busy.decide(&uneven), Decision::Out { per_rack: 1, .. }));
}

/// A server of one rack never started, or was lost.
#[test]
fn racks_become_equal_again() {
    let quiet = Scene::steady(Duration::from_hours(2), 600);
    let mut uneven = group(1, 100);
    uneven.racks.get_mut(&name("b")).unwrap().pop();
    let Decision::In { servers, .. } = quiet.decide(&uneven) else { panic!("none leaves") };
    assert_eq!(servers, ["eu-a-1", "eu-c-1"].map(name));
    // A rack whose only server is autoscaled does not block scale-in of other racks.
    let mut lone = group(1, 100);
    lone.racks.get_mut(&name("b")).unwrap().remove(0);
    let Decision::In { servers, .. } = quiet.decide(&lone) else { panic!("none leaves") };
    assert_eq!(servers, ["eu-a-1", "eu-c-1"].map(name));
}

/// Each of these conditions alone blocks scale-in.
#[test]
fn nothing_leaves_while_anything_speaks_against_it() {
    let mut quiet = Scene::steady(Duration::from_hours(2), 600);
    let mut silent = group(1, 100);
    silent.racks.get_mut(&name("a")).unwrap()[0].told = None;
    let mut restless = group(1, 100);
    restless.unrest = Some("data moves".to_owned());
    let replicated = Group { replicas: 4, ..group(1, 100) };
    let mut full = group(1, 100);
    full.racks.get_mut(&name("b")).unwrap()[0].told = Some((100, 400));
    for group in [&silent, &restless, &replicated, &full, &group(0, 200)] {
        let decision = quiet.decide(group);
        assert!(matches!(decision, Decision::Stay(_)), "{decision:?}");
    }
    let after = |minutes| vec![MonoTime::ZERO.after(Duration::from_mins(minutes))];
    quiet.ins = after(100);
    assert!(matches!(quiet.decide(&group(1, 100)), Decision::Stay(Why::Unrest(_))));
    (quiet.ins, quiet.outs) = (after(80), after(10));
    assert!(matches!(quiet.decide(&group(1, 100)), Decision::Stay(Why::Unrest(_))));
    quiet.outs.clear();
    assert!(matches!(quiet.decide(&group(1, 100)), Decision::In { .. }));
}

#[test]
fn a_silent_server_counts_as_the_busiest() {
    let mut group = group(0, 100);
    group.racks.get_mut(&name("a")).unwrap()[0].told = None;
    group.racks.get_mut(&name("b")).unwrap()[0].told = Some((700, 100));
    assert_eq!(group.demand(), Some(700 + 700 + 100));
}

#[test]
fn one_server_is_a_spare() {
    let decide = |demand, group| Scene::steady(Duration::from_hours(2), demand).decide(&group);
    assert!(matches!(decide(900, group(0, 300)), Decision::Stay(_)));
    assert_eq!(decide(903, group(0, 301)), Decision::Out { per_rack: 1, why: Why::Spare });
    assert!(matches!(decide(903, Group { replicas: 1, ..group(0, 301) }), Decision::Stay(_)));
    assert_eq!(decide(726, group(1, 121)), Decision::Stay(Why::Spare));
    assert!(matches!(decide(720, group(1, 120)), Decision::In { .. }));
}

#[test]
fn the_floor_leaves_servers_time_to_start() {
    // In the seven minutes available, a new server copies 21,000 MiB, and it needs half of an existing server's data. Three
    // servers can therefore hold at most 3 × 42,000 MiB.
    let floor =
        |mebibytes: u64| Group { data: mebibytes << 20, ..group(0, 100) }.floor(&Rules::default());
    assert_eq!([floor(126_000), floor(126_001)], [3, 4]);
}

#[test]
fn limits_hold_and_a_hot_key_is_named() {
    let mut busy = Scene::steady(Duration::from_mins(10), 2_700);
    busy.outs =
        [1, 2, 3, 4, 5, 6].map(|minute| MonoTime::ZERO.after(Duration::from_mins(minute))).into();
    assert_eq!(busy.decide(&group(0, 900)), Decision::Stay(Why::TooOften));
    busy.outs.pop();
    assert!(matches!(busy.decide(&group(0, 900)), Decision::Out { .. }));
    busy.rules.per_rack_max = 1;
    assert_eq!(busy.decide(&group(0, 900)), Decision::Stay(Why::AtMost));
    let calm = Scene::steady(Duration::from_mins(10), 1_200);
    let mut hot = group(0, 100);
    hot.racks.get_mut(&name("c")).unwrap()[0].told = Some((1_000, 100));
    assert_eq!(calm.decide(&hot), Decision::Stay(Why::Hot(name("eu-c-0"))));
}

#[test]
fn busy_servers_beside_starting_ones_have_no_hot_key() {
    let mut growing = group(2, 1_000);
    for server in growing.racks.values_mut().flatten().filter(|server| server.kind == Kind::Elastic)
    {
        (server.kind, server.told) = (Kind::Coming, None);
    }
    let decision = Scene::steady(Duration::from_mins(10), 3_000).decide(&growing);
    assert!(!matches!(decision, Decision::Stay(Why::Hot(_))), "{decision:?}");
}

proptest! {
    /// For any input, no rack grows beyond its limit, no datacenter has fewer servers than replicas, racks stay equal in size,
    /// and no server is removed while another fails to report its load.
    #[test]
    fn no_decision_breaks_a_promise(
        elastic in 0_usize..6,
        load in 0_u64..1_500,
        silent in proptest::option::of(0_usize..3),
        replicas in 1_usize..8,
        (min, max) in (1_u16..4, 4_u16..8),
        hours in 0_u64..4,
    ) {
        let mut group = Group { replicas, ..group(elastic, load) };
        if let Some(rack) = silent {
            group.racks.get_mut(&name(RACKS[rack])).unwrap()[0].told = None;
        }
        let demand = group.demand().unwrap_or(0);
        let mut scene = Scene::steady(Duration::from_hours(hours), demand);
        (scene.rules.per_rack_min, scene.rules.per_rack_max) = (min, max);
        match scene.decide(&group) {
            Decision::Out { per_rack, .. } => {
                prop_assert!(per_rack > 0 && elastic + 1 + usize::from(per_rack) <= usize::from(max));
            }
            Decision::In { servers, .. } => {
                prop_assert!(silent.is_none() && servers.len() == RACKS.len());
                prop_assert!(3 * elastic >= replicas, "{} are left", 3 * elastic);
                prop_assert!(elastic >= usize::from(min));
            }
            Decision::Stay(_) => {}
        }
    }
}

#[test]
fn a_rack_below_the_minimum_does_not_grow_the_others() {
    let mut scene = Scene::steady(Duration::from_mins(5), 100);
    scene.rules.per_rack_min = 2;
    let mut uneven = group(1, 20);
    uneven.racks.get_mut(&name("c")).unwrap().pop();
    let Decision::Out { per_rack, why } = scene.decide(&uneven) else { panic!("no order") };
    assert_eq!(racks_to_order(&scene.rules, &uneven, per_rack, &why), [name("c")]);
    assert_eq!(racks_to_order(&scene.rules, &uneven, 1, &Why::Spare), RACKS.map(name));
}
