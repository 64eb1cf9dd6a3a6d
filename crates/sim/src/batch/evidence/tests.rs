use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::{WITNESSES, expected_invariant};
use crate::batch::candidates::{Finder, all};

/// The invariant names in the simulator's sources.
#[derive(Default)]
struct Names {
    checked: BTreeSet<String>,
    violated_in_tests: BTreeSet<String>,
}

impl Names {
    fn scan(&mut self, folder: &Path) {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() && !path.ends_with("evidence") {
                self.scan(&path);
            } else if path.extension().is_some_and(|ending| ending == "rs" || ending == "txt") {
                let name = path.strip_prefix(env!("CARGO_MANIFEST_DIR")).unwrap();
                self.add(name.to_str().unwrap(), &fs::read_to_string(&path).unwrap());
            }
        }
    }

    fn add(&mut self, path: &str, text: &str) {
        if path.ends_with(".txt") {
            let verdicts = text.lines().filter_map(|line| line.split(" @").next());
            self.violated_in_tests
                .extend(verdicts.filter(|line| is_numbered(line)).map(String::from));
            return;
        }
        let lines = text.lines().map(str::trim).filter(|line| !line.starts_with("//"));
        let text: String = lines.collect();
        let (code, tests) = if path.contains("/tests") {
            ("", &*text)
        } else {
            text.split_once("#[cfg(test)]mod tests {").unwrap_or((&text, ""))
        };
        self.checked.extend(literals_after("\"", code).filter(|name| is_numbered(name)));
        self.checked.extend(literals_after("recorder.find(\"", code));
        self.violated_in_tests.extend(literals_after("assert_reported(\"", tests));
    }

    fn without_evidence(&self) -> Vec<&String> {
        let untested = self.checked.difference(&self.violated_in_tests);
        untested.filter(|name| WITNESSES.iter().all(|(_, invariant)| invariant != name)).collect()
    }
}

fn literals_after(opening: &str, code: &str) -> impl Iterator<Item = String> {
    code.split(opening).skip(1).filter_map(|rest| rest.split('"').next()).map(String::from)
}

/// Whether `text` has the form `I8/P6 name` or `P11 name`.
fn is_numbered(text: &str) -> bool {
    matches!(text.as_bytes(), [b'I' | b'P', b'0'..=b'9', ..]) && text.contains(' ')
}

#[test]
fn every_invariant_has_a_mutant_or_a_test() {
    let mut names = Names::default();
    names.scan(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
    let missing = names.without_evidence();
    assert!(missing.is_empty(), "add a row to WITNESSES or an `assert_reported` for {missing:#?}");
    for (mutant, invariant) in WITNESSES {
        assert!(names.checked.contains(*invariant), "{mutant}: nothing reports `{invariant}`");
    }
}

#[test]
fn a_new_invariant_needs_evidence() {
    let mut names = Names::default();
    names.add("src/new.rs", r#"const NEW: &str = "I99 new"; recorder.find("other", detail);"#);
    assert_eq!(names.without_evidence(), ["I99 new", "other"]);
    names.add("src/tests.rs", r#"assert_reported("I99 new", &world);"#);
    assert_eq!(names.without_evidence(), ["other"]);
}

#[test]
fn witnesses_run_in_simulated_clusters() {
    for (mutant, invariant) in WITNESSES {
        let finder = all().into_iter().find(|row| row.name == *mutant).map(|row| row.finder);
        assert!(
            matches!(finder, Some(Finder::Cluster | Finder::Tests("scenarios", _))),
            "{mutant}"
        );
        assert_eq!(expected_invariant(mutant), Some(*invariant), "{mutant} has two rows");
    }
}
