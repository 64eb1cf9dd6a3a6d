//! Test and fuzzing utilities: an in-memory disk and a reader for fuzzer input.
//!
//! Compiled for tests and with the feature `fuzzing`. It is layered below the decoders so that their fuzz targets can use it.

mod disk;

mod source;

pub(crate) use disk::FlatDisk;
pub(crate) use source::Source;

/// A callback that dumps a file. It is passed in because `inspect` is layered above the decoders.
pub(crate) type Show = fn(&FlatDisk, &str);
