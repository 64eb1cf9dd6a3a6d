//! Two habits that make Rust harder to read: a primitive type on a local that the compiler infers, and `Vec::from_iter`.
//!
//! The check sees only text. It permits a type wherever the value may need one: after a generic call, on a number, or for a
//! conversion of a reference.

use super::Problem;
use crate::repository::Repository;
use crate::source::{Source, find_word, identifier, is_identifier, item_end};

const NUMBERS: [&str; 14] = [
    "u8", "u16", "u32", "u64", "u128", "usize", "i8", "i16", "i32", "i64", "i128", "isize", "f32",
    "f64",
];

/// Calls that take their type from the annotation.
const GENERIC_CALLS: [&str; 10] = [
    ".sum()",
    ".product()",
    ".fold(",
    ".parse()",
    ".into()",
    ".try_into()",
    ".collect()",
    ".as_ref()",
    ".borrow()",
    "Default::default()",
];

pub(super) fn check(repository: &Repository) -> Vec<Problem> {
    repository.sources().iter().flat_map(check_source).collect()
}

fn check_source(source: &Source) -> Vec<Problem> {
    let problem = |offset, text| Problem::new(&source.path, source.line_at(offset), text);
    let conversions = find_word(&source.code, "Vec::from_iter")
        .map(|offset| problem(offset, "end the iterator with `.collect()` instead".to_owned()));
    let annotations = find_word(&source.code, "let ").filter_map(|offset| {
        let (name, value) = annotated(&source.code, offset)?;
        let fix = format!("remove `: {name}`; if the value is generic, name the type in its call");
        is_inferred(name, value).then(|| problem(offset, fix))
    });
    conversions.chain(annotations).collect()
}

/// The type and the value of the statement `let NAME: TYPE = VALUE` at `offset`.
fn annotated(code: &str, offset: usize) -> Option<(&str, &str)> {
    let rest = code.get(offset..)?.strip_prefix("let ")?;
    let rest = rest.strip_prefix("mut ").unwrap_or(rest);
    let (name, value) = rest.strip_prefix(identifier(rest))?.strip_prefix(": ")?.split_once('=')?;
    Some((name.trim(), value.get(..item_end(value, 0))?.trim()))
}

fn is_inferred(name: &str, value: &str) -> bool {
    let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| value.starts_with(prefix));
    let is_generic = GENERIC_CALLS.iter().any(|call| value.contains(call));
    let has_branches = starts(&["if ", "match "]);
    match name {
        "bool" => true,
        "char" | "String" => !is_generic,
        "&str" | "&[u8]" => {
            !(is_generic
                || has_branches
                || starts(&["&", "b\"", "include_bytes!"])
                || value.chars().all(is_identifier))
        }
        _ if NUMBERS.contains(&name) => {
            let operand = value.trim_start_matches(['(', '[', '-', '!']);
            let is_literal = operand.starts_with(|first: char| first.is_ascii_digit());
            !(is_generic || has_branches || is_literal)
        }
        _ => false,
    }
}
