//! Every check against small repositories made of strings: what it finds, where, and what it lets pass.
//!
//! Refused patterns are joined from halves, because this file is read by the checks too.

use super::{CHECKS, Problem};
use crate::repository::{File, Repository};

type Check = fn(&Repository) -> Vec<Problem>;

fn repository(files: &[(&str, &str)]) -> Repository {
    let file = |(path, text): &(&str, &str)| File { path: (*path).into(), text: (*text).into() };
    Repository::new(files.iter().map(file).collect())
}

/// The places that `check` names in `files`, as `path:line`.
fn places(check: Check, files: &[(&str, &str)]) -> Vec<String> {
    let problems = check(&repository(files));
    assert!(problems.iter().all(|problem| !problem.text.is_empty()));
    problems.iter().map(|problem| format!("{}:{}", problem.path, problem.line)).collect()
}

/// The lines that `check` names in one file.
fn lines(check: Check, path: &str, text: &str) -> Vec<usize> {
    check(&repository(&[(path, text)])).iter().map(|problem| problem.line).collect()
}

#[test]
fn layers_point_downwards() {
    let check = super::layers::check;
    let root = (
        "src/lib.rs",
        "pub mod upper;\nmod middle;\npub(crate) mod lower;\npub use upper::{Top, deep::Nested as Other};\n",
    );
    let cases: [(&str, &str, &[usize]); 12] = [
        ("src/upper.rs", "use crate::middle;\nuse crate::lower::X;", &[]),
        ("src/middle.rs", "use crate::upper::X;", &[1]),
        ("src/middle.rs", "use crate::{lower, upper::X};", &[1]),
        ("src/middle.rs", "use crate::{\n    lower::{self, upper},\n    upper,\n};", &[3]),
        ("src/lower/mod.rs", "fn f() { crate::middle::g() }", &[1]),
        ("src/lower/part.rs", "use crate::lower::X;\nuse super::super::upper;", &[2]),
        ("src/lower.rs", "use super::upper;", &[1]),
        ("src/lower/part.rs", "use super::upper;", &[]),
        ("src/lower.rs", "use crate::Top;\nuse crate::Other;\nuse crate::Unknown;", &[1, 2]),
        ("src/lower/tests.rs", "use crate::upper;", &[]),
        (
            "src/lower.rs",
            "//! See [`crate::upper`].\n#[cfg(test)]\nmod t {\n use crate::upper;\n}",
            &[],
        ),
        ("src/main.rs", "use crate::upper;", &[]),
    ];
    for (path, text, expected) in cases {
        let expected: Vec<String> = expected.iter().map(|line| format!("{path}:{line}")).collect();
        assert_eq!(places(check, &[root, (path, text)]), expected, "{path}: {text}");
    }
}

#[test]
fn layers_hold_in_a_crate_with_a_main_file_only() {
    let files = [
        ("crates/tool/src/main.rs", "mod top;\nmod base;"),
        ("crates/tool/src/base.rs", "use crate::top;"),
        ("crates/tool/src/top.rs", "use crate::base;"),
    ];
    assert_eq!(places(super::layers::check, &files), ["crates/tool/src/base.rs:1"]);
}

#[test]
fn layers_hold_within_the_groups_of_the_node() {
    let root = ("crates/node/src/lib.rs", "pub mod healing;\npub mod store;");
    let group = ("crates/node/src/healing/mod.rs", "pub mod purge;\npub mod repair;");
    let cases = [
        ("healing/purge.rs", "use crate::healing::repair::X;\nuse crate::store::Y;", 0),
        ("healing/repair/plan.rs", "use crate::healing::purge::X;", 1),
        ("healing/repair/plan.rs", "use crate::healing::{purge, repair};", 1),
        ("healing/repair/plan.rs", "use super::super::purge;", 1),
        ("healing/repair/plan.rs", "use super::purge;", 0),
        ("healing/repair/mod.rs", "use super::purge;", 1),
        ("store/meta.rs", "use crate::healing::repair;", 1),
    ];
    for (path, text, problems) in cases {
        let path = format!("crates/node/src/{path}");
        let found = places(super::layers::check, &[root, group, (&path, text)]);
        assert_eq!(found.len(), problems, "{path}: {text}");
    }
}

#[test]
fn files_have_a_length_limit() {
    let check = super::length::check;
    let file = |count: usize| "//! x\n".repeat(count);
    assert_eq!(lines(check, "src/a.rs", &file(700)), [] as [usize; 0]);
    assert_eq!(lines(check, "src/a.rs", &file(701)), [1]);
    assert_eq!(places(check, &[("src/a/tests.rs", &file(900))]), [] as [&str; 0]);
}

#[test]
fn a_list_of_mutants_does_not_count_but_the_rest_of_its_file_does() {
    let list = format!("atoll_seeded_bug::mutants! {{\n{}}}\n", "A = 1;\n".repeat(900));
    let file = |count| list.clone() + &"fn a() {}\n".repeat(count);
    assert_eq!(lines(super::length::check, "src/a.rs", &file(700)), [] as [usize; 0]);
    assert_eq!(lines(super::length::check, "src/a.rs", &file(701)), [1]);
}

#[test]
fn tests_in_a_file_do_not_count_as_production() {
    let text = format!(
        "//! x\n{}#[cfg(test)]\nmod t {{\n{}}}\n",
        "fn a() {}\n".repeat(698),
        "\n".repeat(200)
    );
    assert_eq!(lines(super::length::check, "src/a.rs", &text), [] as [usize; 0]);
}

#[test]
fn long_functions_fail() {
    let function =
        |body: usize| format!("//! x\n\npub async fn f(\n) {{\n{}}}\n", "    a();\n".repeat(body));
    assert_eq!(lines(super::length::check, "src/a.rs", &function(67)), [] as [usize; 0]);
    assert_eq!(lines(super::length::check, "src/a.rs", &function(68)), [3]);
    assert_eq!(lines(super::length::check, "src/a/tests.rs", &function(68)), [] as [usize; 0]);
    assert_eq!(lines(super::length::check, "src/a.rs", "type F = fn (u8);\n"), [] as [usize; 0]);
}

#[test]
fn production_files_begin_with_an_essay() {
    let check = super::essay::check;
    assert_eq!(lines(check, "src/a.rs", "//! What it is.\n"), [] as [usize; 0]);
    assert_eq!(lines(check, "src/a.rs", "//!\nfn f() {}\n"), [1]);
    assert_eq!(lines(check, "src/a.rs", "use std::fmt;\n//! Late.\n"), [1]);
    assert_eq!(lines(check, "src/a.rs", ""), [1]);
    assert_eq!(lines(check, "src/a/tests.rs", "use super::f;\n"), [] as [usize; 0]);
}

#[test]
fn commented_out_code_is_found_in_comments_only() {
    let text = "/// let a = b;\n// let a = b;\nlet s = \"\n// let a = b;\n\";\nf(); // why: g();\n";
    assert_eq!(lines(super::comments::check, "src/a.rs", text), [2]);
}

#[test]
fn refused_patterns_are_found_in_code_only() {
    let check = super::forbidden::check;
    let refused = [
        concat!("fn f() { to", "do!() }"),
        concat!("let a = b.unwr", "ap();"),
        concat!("use tokio::sync::mpsc::unbounded_", "channel;"),
        concat!("#[al", "low(dead_code)]"),
        concat!("#![al", "low(dead_code)]"),
        concat!("// FIX", "ME later"),
        concat!("std::thread::", "sleep(d)"),
        concat!("#[ign", "ore]"),
    ];
    for text in refused {
        assert_eq!(lines(check, "src/a.rs", text), [1], "{text}");
    }
    let passing = [
        concat!("// never .unwr", "ap() here"),
        concat!("let a = \"to", "do!()\";"),
        "let a = b.unwrap_or(c);",
        "#[expect(dead_code, reason = \"…\")]",
        "// temporary names end in XXXXXX",
        concat!("let my_to", "do!(a);"),
    ];
    for text in passing {
        assert_eq!(lines(check, "src/a.rs", text), [] as [usize; 0], "{text}");
    }
}

#[test]
fn clocks_and_spawns_have_homes() {
    let check = super::forbidden::check;
    let clock = concat!("let a = std::time::Instant", "::now();");
    let spawn = concat!("tokio::", "spawn(f());");
    assert_eq!(lines(check, "src/a.rs", clock), [1]);
    assert_eq!(lines(check, "crates/node/src/runtime/env/real.rs", clock), [] as [usize; 0]);
    assert_eq!(lines(check, "src/a.rs", spawn), [1]);
    assert_eq!(lines(check, "crates/node/src/runtime/tasks.rs", spawn), [] as [usize; 0]);
    let expected =
        format!("#[expect(\n    clippy::disallowed_methods,\n    reason = \"x\"\n)]\n{clock}\n");
    assert_eq!(lines(check, "src/a.rs", &expected), [] as [usize; 0]);
    let imported = concat!("use std::time::Instant;\nlet a = Instant", "::now();");
    assert_eq!(lines(check, "src/a.rs", imported), [2]);
    let paused = concat!("use tokio::time::Instant;\nlet a = Instant", "::now();");
    assert_eq!(lines(check, "src/a.rs", paused), [] as [usize; 0]);
}

#[test]
fn tests_do_not_sleep_or_assert_nothing() {
    let check = super::forbidden::check;
    let path = "tests/cluster/main.rs";
    let sleep = concat!("    sle", "ep(Duration::from_millis(10)).await;");
    assert_eq!(lines(check, path, sleep), [1]);
    let bounded = format!("// bounded poll: 100 rounds of 10 ms\nlet a = 1;\n{sleep}\n");
    assert_eq!(lines(check, path, &bounded), [] as [usize; 0]);
    let too_far = format!("// bounded poll: 100 rounds\n\n\n{sleep}\n");
    assert_eq!(lines(check, path, &too_far), [4]);
    assert_eq!(lines(check, path, concat!("fn sle", "ep(d: u8) {}")), [] as [usize; 0]);
    assert_eq!(lines(check, path, concat!("assert!(", "true);")), [1]);
    assert_eq!(lines(check, path, concat!("#[ign", "ore]\nfn f() {}")), [1]);
    assert_eq!(lines(check, path, concat!("#[ign", "ore = \"flaky\"]")), [1]);
    assert_eq!(lines(check, path, concat!("    #[ign", "ore = \"slow\"]")), [] as [usize; 0]);
    assert_eq!(lines(check, path, concat!("let a = b.unwr", "ap();")), [] as [usize; 0]);
}

#[test]
fn topologies_parse() {
    let check = super::topology::check;
    assert_eq!(lines(check, "topology/a.toml", "[cluster]\nname = \"a\"\n"), [] as [usize; 0]);
    assert_eq!(lines(check, "topology/a.toml", "[cluster]\nname = \n"), [2]);
    assert_eq!(lines(check, "other/a.toml", "name = \n"), [] as [usize; 0]);
}

#[test]
fn pages_have_one_title() {
    let check = super::markdown::check;
    assert_eq!(lines(check, "a/b.md", "# Title\n\n```sh\n# a comment\n```\n"), [] as [usize; 0]);
    assert_eq!(lines(check, "a/b.md", "text\n"), [1]);
    assert_eq!(lines(check, "a/b.md", "# One\n\n# Two\n"), [3]);
}

#[test]
fn relative_links_lead_somewhere() {
    let text = "# T\n[a](docs/A.md#part-1) ![b](img/b.svg \"t\") [c](https://example.org/c) [d](#t) [f](docs)\n\
                [g](docs/gone.md) `[h](gone)`\n\n[i]: gone.md\n[j](#gone) [k](docs/A.md#gone)\n";
    let files = [
        ("README.md", text),
        ("docs/A.md", "# A\n[up](../README.md) [no](README.md)\n## Part\n## Part\n"),
        ("img/b.svg", ""),
        ("tool/page.md", "# P\n[no](gone)\n"),
    ];
    let expected = [
        "README.md:3",
        "README.md:5",
        "README.md:6",
        "README.md:6",
        "docs/A.md:2",
        "tool/page.md:2",
    ];
    assert_eq!(places(super::links::check, &files), expected);
}

#[test]
fn the_manual_names_files_that_exist() {
    let text = "# A\n`src/a.rs` `src/b` `b/c.rs` `src/*.rs` `gone.rs`\n`src/gone`\n```\n`src/gone.rs`\n```\n";
    let files = [
        ("docs/a.md", text),
        ("docs/internals/decisions/a.md", text),
        ("a.md", text),
        ("src/a.rs", ""),
        ("src/b/c.rs", ""),
    ];
    assert_eq!(places(super::links::check, &files), ["docs/a.md:2", "docs/a.md:3"]);
}

#[test]
fn headings_have_the_anchors_that_github_gives_them() {
    let anchors =
        |text: &str| -> Vec<String> { super::markdown::anchors(text).into_iter().collect() };
    let text = "# `CURRENT` (a/b.rs, version 1)\n```sh\n# comment\n```\n#no\n## See [docs](x.md) \u{2013} now\n";
    assert_eq!(anchors(text), ["current-abrs-version-1", "see-docs--now"]);
    assert_eq!(anchors("## A\n### a\n## A"), ["a", "a-1", "a-2"]);
}

#[test]
fn sources_name_pages_that_exist() {
    let pages =
        [("docs/a.md", "# A\n## What it is\n"), ("docs/internals/decisions/0001-b.md", "# B\n")];
    let found = |text: &str| {
        let [a, b] = pages;
        places(super::links::check, &[a, b, ("src/a.rs", text)])
    };
    for text in
        ["see docs/a.md.", "docs/a.md#what-it-is", "(docs/internals/decisions/0001)", "x/docs/gone"]
    {
        assert_eq!(found(text), [] as [&str; 0], "{text}");
    }
    for text in ["// docs/gone.md", "\"docs/a.md#gone\"", "docs/internals/decisions/0002"] {
        assert_eq!(found(text), ["src/a.rs:1"], "{text}");
    }
}

#[test]
fn constants_with_a_unit_are_explained() {
    let check = super::units::check;
    let table: [(&str, &[usize]); 7] = [
        ("const KEY_BYTES: usize = 8;", &[1]),
        ("/// Why.\npub const KEY_BYTES: usize = 8;", &[]),
        ("/// Why.\n#[doc(alias = \"k\")]\npub(crate) const KEY_BYTES: usize = 8;", &[]),
        ("const KEY_BYTES: usize = 8; // a token", &[]),
        ("pub const DELAY_MAX: std::time::Duration = D;", &[1]),
        ("const MESSAGE_MAX: &str = \"x\";", &[]),
        ("const fn key_max() -> u8 { 1 }", &[]),
    ];
    for (text, expected) in table {
        assert_eq!(lines(check, "src/a.rs", text), expected, "{text}");
    }
}

#[test]
fn paths_of_one_machine_leak() {
    let check = super::leaks::check;
    let leaks = [
        concat!("cd /wo", "rk/main"),
        concat!("\"/fa", "rm/x\""),
        concat!("see .libr", "ary/x"),
        concat!("https://regis", "try.npmjs.org/x"),
        concat!("http://ind", "ex.crates.io"),
    ];
    for text in leaks {
        assert_eq!(lines(check, "docs/a.md", text), [1], "{text}");
        assert_eq!(lines(check, "Cargo.lock", text), [] as [usize; 0]);
    }
    for text in ["docs/work/plan.md", "network/", "https://example.org/index.html", "registry = 1"]
    {
        assert_eq!(lines(check, "docs/a.md", text), [] as [usize; 0], "{text}");
    }
}

#[test]
fn formats_are_described() {
    let check = super::formats::check;
    let test = ("crates/protocol/src/frame/tests.rs", "// format: frame\nfn golden() {}\n");
    let problem = ["crates/protocol/src/frame/tests.rs:1"];
    assert_eq!(places(check, &[test]), problem);
    assert_eq!(
        places(check, &[test, ("docs/internals/formats.md", "# F\n## frame\n")]),
        [] as [&str; 0]
    );
    assert_eq!(places(check, &[test, ("docs/internals/formats.md", "# F\nframework\n")]), problem);
}

#[test]
fn alerts_are_explained_and_files_are_made() {
    let check = super::monitoring::check;
    let [rules, dashboard] = crate::monitoring::files(crate::monitoring::Spans::Production);
    let sections = crate::monitoring::alert_names().map(|name| format!("### {name}\n"));
    let page = sections.collect::<String>();
    let places = |page: &str, rules: &(String, String)| {
        let files =
            [("docs/recover/alerts.md", page), (&rules.0, &rules.1), (&dashboard.0, &dashboard.1)];
        places(check, &files)
    };
    assert_eq!(places(&page, &rules), [] as [&str; 0]);
    let edited = (rules.0.clone(), rules.1.replace("5m", "6m"));
    assert_eq!(places(&page, &edited), ["monitoring/alerts.yml:1"]);
    assert_eq!(
        places(&page.replacen("### AtollRequestsFail", "### AtollOther", 1), &rules),
        ["docs/recover/alerts.md:1", "docs/recover/alerts.md:1"]
    );
}

#[test]
fn the_lockfile_keeps_its_floors() {
    let package = |name: &str, version: &str, dependency: &str| {
        format!(
            "version = 4\n\n[[package]]\nname = \"{name}\"\nversion = \"{version}\"\ndependencies = [\n \"{dependency}\",\n]\n"
        )
    };
    let cases = [
        ("bytes", "1.11.1", "serde", true),
        ("bytes", "1.11.0", "serde", false),
        ("quinn-proto", "0.11.19", "ring", true),
        ("quinn-proto", "0.11.9", "bytes", false),
        ("rustls", "0.23.46", "ring 0.17.14", false),
        ("bincode", "2.0.1", "serde", true),
        ("bincode", "3.0.0", "serde", false),
        ("ring", "0.17.14", "cc", true),
        ("native-tls", "0.2.0", "cc", false),
        ("toml", "1.2.1+spec-1.1.0", "serde", true),
    ];
    for (name, version, dependency, passes) in cases {
        let found =
            lines(super::lockfile::check, "Cargo.lock", &package(name, version, dependency));
        assert_eq!(found.is_empty(), passes, "{name} {version} {dependency}: {found:?}");
        assert!(found.iter().all(|line| *line == 3));
    }
    assert_eq!(places(super::lockfile::check, &[]), ["Cargo.lock:1"]);
}

#[test]
fn all_packages_have_the_version_of_the_workspace() {
    let found = |text: &str, version, path| {
        let workspace = "[workspace.package]\nversion = \"1.2.3\"\n";
        let text = text.replace('@', version);
        match path {
            "Cargo.toml" => {
                lines(super::versions::check, path, &format!("{workspace}{text}")).len()
            }
            _ => places(super::versions::check, &[("Cargo.toml", workspace), (path, &text)]).len(),
        }
    };
    for (path, text, count) in [
        ("Cargo.toml", "atoll-a = { path = \"a\", version = \"@\" }\nb = { version = \"9\" }", 1),
        ("crates/a/Cargo.toml", "[package]\nversion = \"@\"", 1),
        ("bindings/python/Cargo.toml", "version = \"@\"\nrust-version = \"9\"", 1),
        ("bindings/typescript/package.json", "  \"version\": \"@\",", 1),
        ("packaging/helm/atoll/Chart.yaml", "version: @\nappVersion: \"@\"", 2),
        ("packaging/helm/atoll/values.yaml", "image: localhost/atoll:@", 1),
    ] {
        let counts = ["1.2.3", "1.2.30", "latest"].map(|version| found(text, version, path));
        assert_eq!(counts, [0, count, count], "{path}");
    }
    assert_eq!(found("version: @", "1.2.3", "packaging/helm/atoll/Chart.yaml"), 1);
}

#[test]
fn all_problems_are_reported_once_and_in_order() {
    let files = [("src/b.rs", "fn f() {}\n"), ("src/a.rs", "// let a = b;\n"), ("Cargo.lock", "")];
    let report: Vec<String> = super::problems(&repository(&files))
        .iter()
        .map(|p| format!("{}:{}", p.path, p.line))
        .collect();
    assert_eq!(report, ["src/a.rs:1", "src/a.rs:1", "src/b.rs:1"]);
    assert_eq!(CHECKS.len(), 17);
}

#[test]
fn inferred_types_and_from_iter_are_refused() {
    let found = |text| lines(super::habits::check, "src/a.rs", text);
    for refused in [
        "let is_empty: bool = items.is_empty();",
        "let mut count: usize =\n    items.len();",
        "let name: &str = \"a\";",
        "let text: String = format!(\"{}\", x);",
        "let ratio: f64 = a / b; let c = d.sum();",
        "let all = Vec::from_iter(items);",
    ] {
        assert_eq!(found(refused), [1], "{refused}");
    }
    for permitted in [
        "let mut count: u32 = 0;",
        "let mask: u64 = !0; let most: u64 = (1 << 40) - 1;",
        "let count: u64 = items.iter().fold(0, |count, _| count + 1);",
        "let file: &[u8] = include_bytes!(\"a\");",
        "let total: u64 = sizes.iter().map(|size| { size + 1 }).sum();",
        "let text: String = words.collect();",
        "let mut rest: &[u8] = payload;",
        "let all: Vec<_> = items.collect();",
        "// let a: bool = b; Vec::from_iter(c)",
        "if let Some(a) = b { let c = SmallVec::from_iter(a); }",
    ] {
        assert!(found(permitted).is_empty(), "{permitted}");
    }
}
