//! Finds names in formatted Rust, Python, TypeScript and Go sources.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// The names of each subject.
pub(crate) type Names = BTreeMap<String, BTreeSet<String>>;

/// Words that can precede the name in a declaration.
const KEYWORDS: &str = "pub impl struct enum trait type fn const macro_rules async def class self \
                        export interface function readonly static get func var";

/// The lines of the source files at or below `path`, without comments and tests.
pub(crate) fn code(path: &Path) -> Vec<String> {
    let name = path.file_name().unwrap().to_str().unwrap();
    let (marker, open, close) = match (name.rsplit('.').next(), path.read_dir()) {
        _ if name.split(['.', '_']).any(|part| ["test", "tests"].contains(&part)) => return vec![],
        (_, Ok(files)) => return files.flat_map(|file| code(&file.unwrap().path())).collect(),
        (Some("py" | "pyi"), _) => (" #", " \"\"\"", "\"\"\""),
        (Some("rs" | "ts" | "go"), _) => (" //", " /*", "*/"),
        _ => return vec![],
    };
    let (mut lines, mut in_comment, mut test_indent) = (Vec::new(), false, None);
    for line in fs::read_to_string(path).unwrap_or_default().replace('\t', " ").lines() {
        let code = format!(" {line}").split(marker).next().unwrap().to_owned();
        if in_comment {
            in_comment = !line.contains(close);
        } else if line.trim() == "#[cfg(test)]" || test_indent.is_some() {
            let is_outer = *test_indent.get_or_insert(indent(line)) == indent(line);
            test_indent.take_if(|_| is_outer && line.ends_with(['}', ';', ',']));
        } else {
            let (code, comment) = code.split_once(open).unwrap_or((&code, close));
            in_comment = !comment.contains(close);
            lines.extend(code.get(1..).map(str::to_owned));
        }
    }
    lines
}

pub(crate) fn words(text: &str) -> impl DoubleEndedIterator<Item = &str> {
    let is_gap = |letter: char| !letter.is_alphanumeric() && letter != '_';
    text.split(is_gap).filter(|word| !word.is_empty())
}

/// The string literals of `line`, and the words that it declares with a colon.
pub(crate) fn members(line: &str) -> impl Iterator<Item = &str> {
    let declared = line.match_indices(": ").filter_map(|(end, _)| words(&line[..end]).next_back());
    line.split('"').skip(1).step_by(2).chain(declared)
}

/// The top-level declarations with their public members, including those from base classes and Rust macros.
pub(crate) fn declarations(lines: &[String]) -> Names {
    let (mut names, mut bases) = (Names::new(), Vec::new());
    let (mut owner, mut needs_pub, mut depth) = (String::new(), false, 0);
    let is_start = |line: &&String| !line.trim().starts_with(['#', '@', ')']) && *line != "where";
    for line in lines.iter().filter(is_start) {
        let text = without_generics(line.trim());
        let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| text.starts_with(prefix));
        let head = text.rsplit(" for ").next().unwrap();
        // A member may be named like a keyword, such as `get`.
        let is_keyword = |word: &&str| {
            let is_name = ["(", ":", " ("].iter().any(|end| head.contains(&format!("{word}{end}")));
            !is_name && KEYWORDS.split(' ').any(|keyword| keyword == *word)
        };
        let mut found = words(head).skip_while(is_keyword).map(str::to_owned);
        let (Some(name), mut member) = (found.next(), None) else { continue };
        if starts(&["func ("]) {
            (owner, member, depth) = (found.nth(1).unwrap_or_default(), found.next(), 0);
        } else if indent(line) == 0 {
            (owner, depth, needs_pub) = (name, 8, starts(&["impl", "pub struct", "macro_"]));
            let is_class = starts(&["class", "export class", "interface", "export interface"]);
            bases.extend(found.filter(|_| is_class).map(|base| (owner.clone(), base)));
        } else if text == format!("{name}!();") {
            bases.push((owner.clone(), name));
        } else if needs_pub {
            member = starts(&["pub "]).then_some(name);
        } else {
            // Members have the smallest indentation below their owner.
            depth = indent(line).min(depth);
            let is_member = depth == indent(line) || starts(&[&format!("self.{name} = ")]);
            member = is_member.then_some(name);
        }
        names.entry(owner.clone()).or_default().extend(member);
    }
    // Each round inherits over one more level.
    for (owner, base) in bases.iter().cycle().take(3 * bases.len()) {
        let inherited = names.get(base).cloned().unwrap_or_default();
        names.entry(owner.clone()).or_default().extend(inherited);
    }
    names
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

fn without_generics(line: &str) -> String {
    let mut depth = 0_usize;
    let is_outside = |letter: &char| {
        depth += usize::from("<[".contains(*letter));
        let is_kept = depth == 0 && *letter != '?';
        depth = depth.saturating_sub(usize::from(">]".contains(*letter)));
        is_kept
    };
    line.chars().filter(is_outside).collect()
}
