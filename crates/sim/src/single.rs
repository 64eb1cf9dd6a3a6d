//! The commands that run one seed or recovery, replay or shrink a plan, and enumerate crash images.

use std::path::Path;

use atoll_sim::batch::{Job, Outcome, Process, Worker, describe_outcome, execute, invariants};
use atoll_sim::enumerate;
use atoll_sim::plan::{FailureFile, Plan};
use atoll_sim::run::{CompoundFailure, Trace, run_recovery};
use atoll_sim::shrink::{ShrinkProgress, shrink as shrink_plan};

use crate::args::{EnumerateArgs, Error, RecoverArgs, RunArgs, ShrinkArgs, Verdict, say};
use crate::commands;

/// The situations that `recover` prints.
const RECOVERY_EVENTS: [&str; 5] = [
    "damaged disk replaced",
    "full disk cannot vote",
    "voters replaced by force",
    "acknowledged write lost",
    "loss reported to the operator",
];

/// Runs one seed in this process, or saves its plan.
pub(crate) fn run_seed(
    seed: u64,
    arguments: &RunArgs,
    mutant: Option<&str>,
) -> Result<Verdict, Error> {
    let plan = Plan::draw_with(seed, arguments.tier.into(), arguments.needs(mutant));
    eprintln!("seed {seed}: {}", plan.summary());
    if let Some(path) = &arguments.save {
        plan.save(path)?;
        return Ok(Verdict::Kept);
    }
    Ok(run_plan(plan, arguments.tracing.mode()))
}

/// Replays a plan file in this process.
pub(crate) fn replay(path: &Path, trace: Trace) -> Result<Verdict, Error> {
    let file = FailureFile::load(path)?;
    eprintln!("{}: {}", path.display(), file.plan.summary());
    Ok(run_plan(file.plan, trace))
}

/// Runs one compound failure or all pairs, and prints a line for each.
pub(crate) fn recover(RecoverArgs { kinds, layout, seed, tracing }: &RecoverArgs) -> Verdict {
    let failures = layout.iter().flat_map(|layout| match kinds.as_slice() {
        [] => CompoundFailure::pairs(*layout, *seed).collect(),
        kinds => vec![CompoundFailure::new(*layout, kinds, *seed)],
    });
    let mut verdict = Verdict::Kept;
    for failure in failures {
        let report = run_recovery(&failure, tracing.mode());
        let mut line = format!("{}: {} s", failure.command(), report.simulated.as_secs());
        for event in
            RECOVERY_EVENTS.into_iter().filter(|event| report.situations.contains_key(*event))
        {
            line.extend([", ", event]);
        }
        say(&format!("{line}\n"));
        for violation in report.violations {
            say(&format!("  VIOLATED {}: {}\n", violation.invariant, violation.detail));
            verdict = Verdict::Violated;
        }
    }
    verdict
}

fn run_plan(plan: Plan, trace: Trace) -> Verdict {
    for line in plan.schedule() {
        eprintln!("  {line}");
    }
    let outcome = execute(&Job::Plan(Box::new(plan)), trace);
    eprintln!("situations: {:?}", outcome.situations);
    say(&describe_outcome(&outcome));
    judge(&outcome)
}

fn judge(outcome: &Outcome) -> Verdict {
    if outcome.violations.is_empty() { Verdict::Kept } else { Verdict::Violated }
}

/// Shrinks the plan of a file, in processes that may die or hang, and writes the result beside it.
pub(crate) fn shrink(arguments: &ShrinkArgs, mutant: Option<&str>) -> Result<Verdict, Error> {
    let file = FailureFile::load(&arguments.file)?;
    let mut worker = Process::new(commands::launch(arguments.limit, mutant)?);
    let mut violated =
        |plan: &Plan| invariants(&worker.execute(&Job::Plan(Box::new(plan.clone()))));
    let Some(target) = violated(&file.plan).into_iter().next() else {
        let path = arguments.file.display();
        return Err(Error::Internal(format!("{path} violates nothing here: nothing to shrink")));
    };
    eprintln!("violates {target}: {}", file.plan.summary());
    let fails = |plan: &Plan| violated(plan).contains(&target);
    let shrunk = shrink_plan(&file.plan, arguments.runs, fails, |progress: &ShrinkProgress<'_>| {
        if let Some(kept) = progress.kept {
            let best = progress.best;
            eprintln!(
                "run {}: {kept}; {} faults, {}",
                progress.runs,
                best.faults.len(),
                best.summary()
            );
        }
    });
    let path = arguments.file.with_extension("min.json");
    let expected = vec![target];
    FailureFile::new(shrunk.plan.clone(), commands::commit(), expected).save(&path)?;
    let rest = if shrunk.complete { "" } else { "; more runs may make it smaller" };
    say(&format!("{}\n", shrunk.plan.summary()));
    for line in shrunk.plan.schedule() {
        say(&format!("  {line}\n"));
    }
    say(&format!("wrote {} after {} runs{rest}\n", path.display(), shrunk.runs));
    Ok(Verdict::Kept)
}

/// Runs the crash enumerator on the storage engine.
pub(crate) fn enumerate(arguments: &EnumerateArgs) -> Result<Verdict, Error> {
    let EnumerateArgs { images, seed, first_workload } = *arguments;
    let options = enumerate::Options { images, seed, first_workload };
    let summary = enumerate::enumerate(&options);
    say(&format!("{summary}\n"));
    Ok(if summary.violations_found == 0 { Verdict::Kept } else { Verdict::Violated })
}
