//! The enumerator's counters and violation reports.

/// The maximum number of violations kept in full; further ones are only counted.
const VIOLATIONS_KEPT_MAX: usize = 20;

/// The maximum number of violations kept from one workload. They usually share a cause.
const VIOLATIONS_PER_WORKLOAD_MAX: usize = 2;

/// The statistics of an enumeration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of workloads that were run.
    pub workloads: u64,
    /// The workload to resume at; `None` if all were run.
    pub next_workload: Option<u64>,
    /// The total number of steps in the workloads run.
    pub operations: u64,
    /// Workloads whose store had value files before or after the last step.
    pub with_values: u64,
    /// The number of workloads whose last step relocated values, and so tested crashes during a relocation.
    pub with_relocation: u64,
    /// The number of crash points.
    pub crash_points: u64,
    /// The number of images built at the crash points.
    pub images: u64,
    /// Images that are distinct in content or expected state. Each was recovered and checked.
    pub images_distinct: u64,
    /// Images of crashes during recovery, repetitions included.
    pub images_depth_two: u64,
    /// The distinct images of crashes during recovery. Each was checked.
    pub images_depth_two_distinct: u64,
    /// The total number of violations.
    pub violations_found: u64,
    /// The first violations, in full.
    pub violations: Vec<Violation>,
}

/// A legal image from which the store did not recover correctly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Number of the workload.
    pub workload: u64,
    /// A description of the workload's store, options and steps.
    pub story: String,
    /// The number of disk calls before the crash, and the call that would have followed.
    pub crash_point: String,
    /// The unsynced items that survived.
    pub surviving: Vec<String>,
    /// A description of the problem.
    pub problem: String,
}

impl Summary {
    pub(super) fn add(&mut self, violation: Violation) {
        self.violations_found += 1;
        let kept = self.violations.iter();
        let alike = kept.filter(|kept| kept.workload == violation.workload).count();
        if self.violations.len() < VIOLATIONS_KEPT_MAX && alike < VIOLATIONS_PER_WORKLOAD_MAX {
            self.violations.push(violation);
        }
    }
}

impl std::fmt::Display for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} workloads of {} operations ({} with value files, {} with relocation), {} crash points, {} images ({} \
             distinct), {} images of crashes during recovery ({} distinct), {} violations",
            self.workloads,
            self.operations,
            self.with_values,
            self.with_relocation,
            self.crash_points,
            self.images,
            self.images_distinct,
            self.images_depth_two,
            self.images_depth_two_distinct,
            self.violations_found,
        )?;
        self.violations.iter().try_for_each(|violation| write!(f, "\n\n{violation}"))
    }
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let surviving = match self.surviving.as_slice() {
            [] => "nothing".to_owned(),
            items => items.join(", "),
        };
        write!(
            f,
            "workload {}: {}\n  crash: {}\n  survived: {surviving}\n  problem: {}",
            self.workload, self.story, self.crash_point, self.problem
        )
    }
}
