//! Every name in `names.txt` still exists, and a removal is found (`docs/internals/compatibility.md`).

mod sources;

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::path::Path;
use std::{fs, net, process};

use atoll_launcher::{DevCluster, PATIENCE};
use atoll_node::request::service::metric_definitions;
use atoll_node::telemetry::Metric;
use clap::Command;
use serde_json::Value;

use sources::{Names, code, declarations, members, words};

const LIST: &str = include_str!("names.txt");

/// The folder of each SDK, and the file, the type and the start of its `Keyspace::get`.
const GETS: [[&str; 4]; 4] = [
    ["crates/client/src", "request/mod.rs", "impl Keyspace {", "    pub fn get("],
    ["bindings/python/atoll", "blocking.py", "class Keyspace:", "    def get("],
    ["bindings/typescript/src", "keyspace.ts", "export class Keyspace {", "  async get("],
    ["bindings/go", "keyspace.go", "", "func (k Keyspace[T]) Get("],
];

#[test]
fn commands_and_flags_exist() {
    let (atoll, loadgen) = (atolldb::cli::command(), atoll_loadgen::command());
    assert_eq!(missing("commands", &commands([atoll.clone(), loadgen.clone()])), "");

    let atoll = atoll.mut_subcommand("get", |get| get.mut_arg("level", |flag| flag.long("other")));
    let loadgen = loadgen.mut_subcommand("show", |show| show.name("other"));
    assert_eq!(missing("commands", &commands([atoll, loadgen])), "atoll get --level, loadgen show");
}

#[tokio::test]
async fn routes_exist() {
    let mut document = openapi().await;
    assert_eq!(missing("routes", &routes(&document)), "");

    document["paths"]["/v1/status"].as_object_mut().unwrap().remove("get");
    assert_eq!(missing("routes", &routes(&document)), "GET /v1/status");
}

#[test]
fn metrics_exist() {
    let names = |metrics: &[Metric]| loose(metrics.iter().map(Metric::prometheus_name));
    let mut metrics = metric_definitions();
    assert_eq!(missing("metrics", &names(&metrics)), "");

    metrics.retain(|metric| metric.prometheus_name() != "atoll_files_open");
    assert_eq!(missing("metrics", &names(&metrics)), "atoll_files_open");
}

#[test]
fn names_in_sources_exist() {
    for header in LIST.lines().filter_map(|line| line.strip_prefix("== ")) {
        let (kind, roots) = header.split_once(' ').unwrap_or((header, ""));
        let lines: Vec<_> = roots.split_whitespace().flat_map(|root| code(root.as_ref())).collect();
        let found = match kind {
            "declarations" => declarations(&lines),
            "exports" => loose(lines.iter().flat_map(|line| words(line))),
            "members" => loose(lines.iter().flat_map(|line| members(line))),
            "commands" | "routes" | "metrics" => continue,
            _ => panic!("unknown section `{header}`"),
        };
        assert_eq!(missing(header, &found), "", "{header}");
    }
}

#[test]
fn a_method_does_not_exist_in_comments_tests_or_other_types() {
    for [root, file, owner, method] in GETS {
        let (copy, path) = (tempfile::tempdir().unwrap(), Path::new(root).join(file));
        let name = path.file_name().unwrap().to_str().unwrap();
        let mut text = fs::read_to_string(&path).unwrap().replacen(method, "    other(", 1);
        let comments =
            if name.ends_with(".py") { "#@\n\"\"\"\n@\n\"\"\"" } else { "//@\n/*\n@\n*/" };
        text += &format!("{owner}\n{comments}\n#[cfg(test)]\n@);\n").replace('@', method);
        fs::write(copy.path().join(name), text).unwrap();
        fs::write(copy.path().join(format!("test_{name}")), format!("{owner}\n{method}")).unwrap();

        let header = format!("declarations {root}");
        let lacks_get = |path| {
            let missing = missing(&header, &declarations(&code(path))).to_lowercase();
            missing.split(", ").any(|name| name == "keyspace get")
        };
        assert!(!lacks_get(&path) && lacks_get(copy.path()), "{root}");
    }
}

/// What `found` lacks of the section with this `header`.
fn missing(header: &str, found: &Names) -> String {
    let section = LIST.split("\n== ").find_map(|text| text.strip_prefix(&format!("{header}\n")));
    let mut missing = Vec::new();
    for line in section.unwrap().lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (subject, names) = line.split_once(':').unwrap_or(("", line));
        let Some(found) = found.get(subject) else {
            missing.push(subject.to_owned());
            continue;
        };
        let absent = names.split_whitespace().filter(|name| !found.contains(*name));
        missing.extend(absent.map(|name| format!("{subject} {name}").trim().to_owned()));
    }
    missing.dedup();
    missing.join(", ")
}

/// Names without a subject.
fn loose(names: impl Iterator<Item = impl Into<String>>) -> Names {
    Names::from([(String::new(), names.map(Into::into).collect())])
}

/// Each command under all of its names, with its `--flag`, `--flag=value`, `-f` and `$VARIABLE`.
fn commands(mut programs: [Command; 2]) -> Names {
    programs.iter_mut().for_each(Command::build);
    let mut pending = Vec::from(programs.each_ref().map(|root| (root.get_name().to_owned(), root)));
    let mut found = Names::new();
    while let Some((line, command)) = pending.pop() {
        for child in command.get_subcommands() {
            let names = child.get_all_aliases().chain([child.get_name()]);
            pending.extend(names.map(|name| (format!("{line} {name}"), child)));
        }
        let names = found.entry(line).or_default();
        for flag in command.get_arguments() {
            names.extend(flag.get_short().map(|short| format!("-{short}")));
            names.extend(flag.get_env().map(|variable| format!("${}", variable.display())));
            let values = flag.get_possible_values();
            for long in flag.get_all_aliases().into_iter().flatten().chain(flag.get_long()) {
                let values = values.iter().flat_map(|value| value.get_name_and_aliases());
                names.extend(values.map(|value| format!("--{long}={value}")));
                names.insert(format!("--{long}"));
            }
        }
    }
    found
}

/// Each route with the parameters, headers, JSON members and constants that its schemas reach.
fn routes(document: &Value) -> Names {
    let mut found = Names::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let (mut names, mut pending) = (BTreeSet::new(), vec![operation]);
            while let Some(value) = pending.pop() {
                let maps = ["properties", "headers"].map(|key| value[key].as_object());
                names.extend(maps.into_iter().flatten().flat_map(|map| map.keys().cloned()));
                let constants = value["enum"].as_array().into_iter().flatten();
                let constants = constants.chain([&value["const"], &value["name"]]);
                names.extend(constants.filter_map(Value::as_str).map(str::to_owned));
                let target = value["$ref"].as_str().filter(|to| names.insert((*to).to_owned()));
                pending.extend(target.and_then(|target| document.pointer(&target[1..])));
                pending.extend(value.as_object().into_iter().flat_map(|members| members.values()));
                pending.extend(value.as_array().into_iter().flatten());
            }
            found.insert(format!("{} {path}", method.to_uppercase()), names);
        }
    }
    found
}

/// The OpenAPI document of a development cluster, which also has the routes of the console.
async fn openapi() -> Value {
    let (atoll, home) = (env!("CARGO_BIN_EXE_atoll"), tempfile::tempdir().unwrap());
    let (topology, dir) = (Path::new("topology/single-dc.toml"), home.path().join("dev"));
    let mut cluster = DevCluster::start(atoll.as_ref(), topology, &dir, &[]).await.unwrap();
    let exports = process::Command::new(atoll).args(["dev", "env", "--dir"]).arg(&dir).output();
    let exports = String::from_utf8(exports.unwrap().stdout).unwrap();
    let address = exports.split_once("http://").expect(&exports).1.lines().next().unwrap();
    let (mut stream, mut response) = (net::TcpStream::connect(address).unwrap(), String::new());
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    write!(stream, "GET /v1/openapi.json HTTP/1.0\r\nHost: {address}\r\n\r\n").unwrap();
    stream.read_to_string(&mut response).unwrap();
    cluster.process().terminate().await;
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}
