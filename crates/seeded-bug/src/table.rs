//! The description of a mutant, and the macro that declares the mutants of a crate.

/// What finds a mutant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finder {
    /// A simulated cluster, by what clients see or by what the disks hold afterwards.
    Cluster,
    /// The crash enumerator of a single store.
    Enumerator,
    /// Tests: the name of the test target, and a filter for test names.
    Tests(&'static str, &'static str),
}

/// The description of a mutant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row {
    /// Its name on the command line, in kebab case.
    pub name: &'static str,
    /// The bug that it repeats, or the nearest relative: its id in the catalogue of failures, and where it was reported.
    pub source: &'static str,
    /// The promise of `docs/internals/simulation.md` that it breaks first.
    pub breaks: &'static str,
    /// What finds it.
    pub finder: Finder,
    /// What goes wrong, in one line.
    pub description: &'static str,
}

/// A mutant of some crate.
pub trait Bug: Copy {
    /// [`id_of`] its name.
    fn id(self) -> u64;
}

/// The FNV-1a hash of a mutant's name, which identifies it across crates.
pub const fn id_of(name: &str) -> u64 {
    let (mut hash, mut rest) = (0xcbf2_9ce4_8422_2325_u64, name.as_bytes());
    while let [first, others @ ..] = rest {
        hash = (hash ^ *first as u64).wrapping_mul(0x0100_0000_01b3);
        rest = others;
    }
    hash
}

/// Declares the enum `Mutant` and the table `ROWS`. Each entry reads `Variant = "name", "source", "promise", finder, "description";`.
#[macro_export]
macro_rules! mutants {
    ($(
        $(#[$doc:meta])*
        $variant:ident = $name:literal, $source:literal, $breaks:literal, $finder:ident $(($($tests:literal),*))?, $description:literal;
    )*) => {
        /// The mutants of this crate.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $( $(#[$doc])* $variant, )*
        }

        /// Their descriptions.
        pub const ROWS: &[$crate::Row] = &[$(
            $crate::Row {
                name: $name,
                source: $source,
                breaks: $breaks,
                finder: $crate::Finder::$finder $(($($tests),*))?,
                description: $description,
            },
        )*];

        impl $crate::Bug for Mutant {
            #[inline]
            fn id(self) -> u64 {
                match self {
                    $( Self::$variant => const { $crate::id_of($name) }, )*
                }
            }
        }
    };
}
