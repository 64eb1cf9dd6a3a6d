use std::collections::{BTreeMap, BTreeSet};

use super::features::MAJORITY_LOSS;
use super::{faults, pairs};
use crate::plan::{FaultKind, INDEXES, MIXED, Plan, SERIAL, STALLS, Tier};

/// The number of plans to sample. It is large enough that the proportions measured below are accurate to a few per cent.
const SEEDS: u64 = 2_000;

fn plans(tier: Tier) -> Vec<Plan> {
    (0..SEEDS).map(|seed| Plan::draw(seed, tier)).collect()
}

fn share(plans: &[Plan], holds: impl Fn(&Plan) -> bool) -> f64 {
    plans.iter().filter(|plan| holds(plan)).count() as f64 / plans.len() as f64
}

fn disks_at_fault(plan: &Plan) -> usize {
    let at_fault = |kind: &FaultKind| match kind {
        FaultKind::TableDamage { .. } | FaultKind::BadSector { .. } => false,
        FaultKind::DiskErrors { .. } => true,
        _ => kind.loses_data(),
    };
    let faults = plan.faults.iter().filter(|fault| at_fault(&fault.kind));
    faults.flat_map(|fault| fault.kind.nodes()).collect::<BTreeSet<_>>().len()
}

/// Whether requesting `feature` leaves the other features of `plan` as they are.
fn is_comparable(plan: &Plan, feature: &str) -> bool {
    let features = plan.features();
    let mut excluded = super::exclusions::among(|name| name == feature || features.contains(&name));
    let has_doubts = features.contains(&SERIAL) && features.contains(&MAJORITY_LOSS);
    !(pairs::COMPLETING.contains(&plan.seed) || has_doubts && feature == MIXED)
        && excluded.all(|(one, other, _)| one != feature && other != feature)
}

#[test]
fn the_plans_of_ci_have_every_permitted_pair() {
    let mut missing = pairs::permitted();
    for seed in 0..pairs::COMPLETING.end {
        let features = Plan::draw(seed, Tier::Messages).features();
        missing.retain(|pair| !pair.iter().all(|name| features.contains(name)));
    }
    assert!(
        missing.is_empty(),
        "draw these more often, or exclude them with a reason: {missing:?}"
    );
}

#[test]
fn no_requested_name_is_ignored() {
    for name in Plan::kinds() {
        let feature = faults::class_of(name).unwrap_or(name);
        for (seed, tier) in (0..10).zip([Tier::Messages, Tier::Quic].into_iter().cycle()) {
            assert!(
                Plan::draw_with(seed, tier, &[name]).features().contains(&feature),
                "{name}, seed {seed}"
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn every_permitted_pair_can_be_requested() {
    for (seed, pair) in (0..).zip(pairs::permitted()) {
        let features = Plan::draw_with(seed, Tier::Messages, &pair).features();
        assert!(pair.iter().all(|name| features.contains(name)), "{pair:?}, seed {seed}");
    }
}

#[test]
fn an_excluded_pair_is_refused_with_its_reason() {
    let error = Plan::check_kinds(&[SERIAL, "restore"]).unwrap_err();
    assert!(error.contains("`serial` excludes `restore`: a copy of a data directory"), "{error}");
    assert_eq!(Plan::check_kinds(&["cereal"]), Err("there is no feature `cereal`".to_owned()));
}

#[test]
#[ignore = "slow"]
fn every_plan_can_be_run_and_is_drawn_again_alike() {
    for tier in [Tier::Messages, Tier::Quic] {
        for plan in plans(tier) {
            assert_eq!(plan.check(), Ok(()), "seed {}", plan.seed);
            assert_eq!(plan, Plan::draw(plan.seed, tier));
        }
    }
}

#[test]
fn mixed_plans_only_add_old_nodes_and_their_restarts() {
    let mut versions = BTreeSet::new();
    for plain in plans(Tier::Messages) {
        if !is_comparable(&plain, MIXED) || plain.knobs.is_upgrading() {
            continue;
        }
        let mut mixed = Plan::draw_with(plain.seed, Tier::Messages, &[MIXED]);
        assert_eq!(mixed.check(), Ok(()));
        versions.insert(mixed.knobs.founding_version().0);
        mixed.knobs.cluster_version = None;
        for old in std::mem::take(&mut mixed.knobs.old_nodes) {
            for at_ms in old.upgrade_ms.into_iter().chain(old.rollback_ms) {
                let stop = FaultKind::Stop { node: old.node };
                let restart = mixed
                    .faults
                    .iter()
                    .rposition(|fault| fault.at_ms == at_ms && fault.kind == stop);
                mixed.faults.remove(restart.unwrap());
            }
        }
        assert_eq!(mixed, plain);
    }
    assert_eq!(versions, (1..=7).collect());
}

#[test]
fn indexes_change_nothing_else_in_a_plan() {
    for seed in 0..200 {
        let without = |mut plan: Plan| {
            (plan.workload.data.document_clients, plan.workload.data.index_changes) = (0, 0);
            plan
        };
        let indexed = Plan::draw_with(seed, Tier::Messages, &[INDEXES]);
        assert_eq!(without(indexed), without(Plan::draw(seed, Tier::Messages)));
    }
}

#[test]
fn shapes_are_small_but_not_only() {
    let plans = plans(Tier::Messages);
    let three = share(
        &plans,
        |plan| matches!(plan.shape.dcs.as_slice(), [dc] if dc.nodes == 3 && dc.replication_factor == 3),
    );
    assert!((0.33..0.45).contains(&three), "{three}");
    assert!(share(&plans, |plan| plan.shape.nodes() > 9) < 0.05);
    assert!(share(&plans, |plan| plan.shape.dcs.len() == 3) > 0.1);

    for large in [share(&plans, |plan| plan.shape.partitions > 64), share(&plans, Plan::has_churn)]
    {
        assert!((0.01..0.035).contains(&large), "{large}");
    }
    assert!(share(&self::plans(Tier::Quic), |plan| plan.shape.nodes() <= 3) > 0.9);
}

#[test]
fn budgets_are_kept_in_nine_runs_of_ten() {
    let plans = plans(Tier::Messages);
    let exceeded = share(&plans, |plan| disks_at_fault(plan) > 1);
    assert!((0.005..0.1).contains(&exceeded), "{exceeded}");
    assert!(share(&plans, |plan| disks_at_fault(plan) == 1) > 0.1);
    let periodic = share(&plans, |plan| plan.knobs.periodic_ms.is_some());
    assert!((0.07..0.13).contains(&periodic), "{periodic}");
    for plan in plans.iter().filter(|plan| plan.knobs.periodic_ms.is_some()) {
        let loses_power = plan.faults.iter().any(|fault| {
            matches!(
                fault.kind,
                FaultKind::Kill { power: true, .. } | FaultKind::KillAtDiskCall { .. }
            )
        });
        assert!(!loses_power, "seed {}", plan.seed);
    }
}

#[test]
fn a_run_takes_part_in_some_kinds_and_all_runs_in_all() {
    let plans = plans(Tier::Messages);
    let mut runs: BTreeMap<&str, usize> = BTreeMap::new();
    for plan in &plans {
        let kinds: BTreeSet<&str> = plan.faults.iter().map(|fault| fault.kind.name()).collect();
        assert!(kinds.len() <= FaultKind::NAMES.len());
        for kind in kinds {
            *runs.entry(kind).or_default() += 1;
        }
    }
    for name in FaultKind::NAMES {
        let count = runs.get(name).copied().unwrap_or(0);
        assert!((50..1_500).contains(&count), "{name} in {count} runs");
    }
    assert!(share(&plans, |plan| plan.faults.is_empty()) > 0.03);
    assert!(share(&plans, |plan| plan.faults.len() > 60) < 0.02);
}

#[test]
fn one_kind_more_does_not_shift_the_others() {
    for seed in 0..300 {
        // A request adds the whole class of faults.
        let usual = Plan::draw(seed, Tier::Messages);
        if !is_comparable(&usual, STALLS) || !usual.features().contains(&STALLS) {
            continue;
        }
        let plans = [&[][..], &["pause"]].map(|needs| {
            let mut plan = Plan::draw_with(seed, Tier::Messages, needs);
            plan.faults.retain(|fault| !matches!(fault.kind, FaultKind::Pause { .. }));
            plan
        });
        assert_eq!(plans[0], plans[1], "seed {seed}");
    }
}

#[test]
fn freshness_can_be_checked_in_every_run() {
    for plan in plans(Tier::Messages) {
        let strict = ["QUORUM", "LOCAL_QUORUM", "EACH_QUORUM", "ALL"];
        let levels = &plan.workload.levels;
        let count = levels.iter().filter(|level| strict.contains(&level.as_str())).count();
        assert!(2 * count > levels.len(), "seed {}: {levels:?}", plan.seed);
    }
    let loss = |plan: &Plan| {
        plan.faults.iter().all(|fault| match fault.kind {
            FaultKind::Degrade { loss_per_mille, .. } => loss_per_mille <= 100,
            _ => true,
        })
    };
    assert!(plans(Tier::Quic).iter().all(loss));
}
