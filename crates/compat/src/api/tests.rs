//! Runs the real rustdoc on a small SDK and the crate that it re-exports from.

use std::process::Command;

use super::{Docs, Listing, RUSTDOCFLAGS, describe, fs, run_tool};

const CLIENT: &str = "pub use inner::{Edit, Handler, Open, Report};";

const INNER: &str = "
pub enum Edit { Add { weight: u8 }, Remove }
#[non_exhaustive] pub enum Open { First }
#[derive(Clone)] pub struct Report { secret: u16 }
impl Report { pub fn row(&self, index: usize) -> Option<Row> { None } }
pub struct Row { pub cells: u32 }
pub trait Handler { fn handle(&self); }
#[non_exhaustive] pub enum Internal { One }
pub enum Message { Ping }
pub struct Manifest { pub id: i16 }
pub struct Options { pub limit: i32 }
pub struct Marker;
impl Report { #[doc(hidden)] pub fn raw(flags: u8) {} }
pub fn open(path: &str) {}
pub fn helper(count: i8) {}
";

fn list(inner: &str, released: &Listing) -> Listing {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("inner.rs"), inner).unwrap();
    fs::write(directory.path().join("atoll_client.rs"), CLIENT).unwrap();
    for (tool, arguments) in [
        ("rustc", "inner.rs --emit=metadata --cap-lints=allow".to_owned()),
        ("rustdoc", format!("inner.rs {RUSTDOCFLAGS}")),
        ("rustdoc", format!("atoll_client.rs --extern inner=libinner.rmeta {RUSTDOCFLAGS}")),
    ] {
        let mut command = Command::new(tool);
        command.args(["--edition=2024", "--crate-type=lib"]).args(arguments.split(' '));
        run_tool(command.env("RUSTC_BOOTSTRAP", "1").current_dir(&directory)).unwrap();
    }
    let docs = Docs::read(&directory.path().join("doc"), &["inner", "atoll_client"]).unwrap();
    describe(&docs, released)
}

fn breaks(changed: &str) -> Vec<String> {
    let released = list(INNER, &Listing::default());
    released.breaks(&list(changed, &released))
}

#[test]
fn breaking_changes_are_rejected() {
    let cases = [
        ("Remove", "Remove, Restore", "Edit: new variant `Restore`"),
        ("weight: u8", "weight: u8, rack: u8", "became `Add: {rack, weight}`"),
        ("pub cells: u32", "pub cells: u32, more: u8", "inner::Row: can no longer be constructed"),
        ("cells: u32", "cells: u64", "became `.cells: u64`"),
        ("First", "#[non_exhaustive] First", "Open: `First: unit`"),
        ("index: usize", "index: u8", "became `row: fn(self: &Self, u8) -> Option<inner::Row>`"),
        ("#[derive(Clone)]", "", "Report: `impl Clone` is missing"),
        ("secret: u16", "secret: std::cell::Cell<u16>", "Report: `impl Sync` is missing"),
        ("handle(&self);", "handle(&self); fn more(&self);", "required items: {handle, more}"),
        ("One", "Two", "inner::Internal: `One: unit` is missing"),
        ("Ping", "Ping, Pong", "inner::Message: new variant `Pong`"),
        ("id: i16", "id: i16, private: u8", "inner::Manifest: can no longer be constructed"),
        ("limit: i32", "limit: i32, pub rate: u8", "inner::Options: new field `rate`"),
        ("pub struct Marker", "#[non_exhaustive] pub struct Marker", "Marker: can no longer be"),
        ("flags: u8", "flags: u16", "`raw: fn(u8)` became `raw: fn(u16)`"),
        ("path: &str", "path: &str, mode: u8", "`is: fn(&str)` became `is: fn(&str, u8)`"),
        ("pub fn helper", "fn helper", "inner::helper is missing"),
    ];
    let changed = cases.iter().fold(INNER.to_owned(), |text, case| text.replace(case.0, case.1));
    let breaks = breaks(&changed);
    for (.., expected) in cases {
        assert!(breaks.iter().any(|line| line.contains(expected)), "{expected}: {breaks:#?}");
    }
    assert_eq!(breaks.len(), cases.len(), "{breaks:#?}");
}

#[test]
fn additions_moves_and_renames_with_an_alias_pass() {
    let changed = INNER
        .replace("First", "First, Second")
        .replace("One", "One, Two")
        .replace("secret: u16", "secret: u16, pub more: u8")
        .replace("pub fn row(&self, index", "pub const fn row(&self, number")
        .replace("handle(&self);", "handle(&self); fn more(&self) {}")
        .replace("Row", "R");
    let moved = format!("mod frozen {{ {changed} }} pub use frozen::*; pub type Row = R;");
    assert_eq!(breaks(&moved), [""; 0]);
}
