//! Lua 5.1 for `EVAL`, in a sandbox.
//!
//! Invariants
//! - Each call has a new interpreter, so scripts share nothing.
//! - A script has no files, bytecode, coroutines or finalizers.
//! - Its instructions, time and memory are bounded, also inside library functions, and `pcall` cannot catch reaching a bound.
//!
//! Modules are in layer order: a module uses only modules listed below itself.

#![forbid(unsafe_code)]

mod engine;
mod replies;
mod json;
mod document;
mod structs;
mod pattern;
mod bit;
mod fuel;
#[cfg(test)]
mod tests;

pub use engine::{LuaEngine, SOURCE_BYTES_MAX, sha1};
