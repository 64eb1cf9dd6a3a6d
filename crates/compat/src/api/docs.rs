//! The rustdoc JSON of several crates, linked by the paths at which items are defined.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use crate::Result;

/// An item in the crate that defines it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item {
    krate: usize,
    id: u64,
}

/// A public path. It has no item if it re-exports one of a third-party crate.
pub(super) type Export = (String, Option<Item>);

pub(crate) struct Docs {
    crates: Vec<Value>,
    definitions: BTreeMap<String, Item>,
}

impl Docs {
    pub(super) fn read(directory: &Path, names: &[&str]) -> Result<Self> {
        let mut docs = Self { crates: Vec::new(), definitions: BTreeMap::new() };
        for (krate, name) in names.iter().enumerate() {
            let path = directory.join(format!("{name}.json"));
            let text =
                std::fs::read_to_string(&path).map_err(|error| format!("{path:?}: {error}"))?;
            // Unlike the generic `from_str`, this is compiled in serde_json, which is optimized in debug builds.
            let json: Value = text.parse()?;
            let paths = json["paths"].as_object().ok_or("unknown format of rustdoc's JSON")?;
            for (id, summary) in paths.iter().filter(|(_, summary)| summary["crate_id"] == 0) {
                docs.definitions.insert(definition(summary), Item { krate, id: id.parse()? });
            }
            docs.crates.push(json);
        }
        Ok(docs)
    }

    pub(super) fn get(&self, item: Item) -> &Value {
        &self.crates[item.krate]["index"][item.id.to_string()]
    }

    /// The member of `parent` with this `id`; null if it is private.
    pub(super) fn member(&self, parent: Item, id: &Value) -> &Value {
        &self.crates[parent.krate]["index"][id.to_string()]
    }

    /// The crate, path and kind of what `id` means in the crate of `from`.
    pub(super) fn summary(&self, from: Item, id: &Value) -> &Value {
        &self.crates[from.krate]["paths"][id.to_string()]
    }

    /// The item that `id` means in the crate of `from`. An alias without generic arguments means its target.
    pub(super) fn resolve(&self, from: Item, id: &Value) -> Option<Item> {
        let item = if self.member(from, id)["crate_id"] == 0 {
            Item { krate: from.krate, id: id.as_u64()? }
        } else {
            *self.definitions.get(&definition(self.summary(from, id)))?
        };
        let target = &self.get(item)["inner"]["type_alias"]["type"]["resolved_path"];
        if target.is_object() && target["args"].is_null() {
            return self.resolve(item, &target["id"]).or(Some(item));
        }
        Some(item)
    }

    pub(super) fn public_paths(&self) -> Vec<Export> {
        let mut paths = Vec::new();
        for (krate, json) in self.crates.iter().enumerate() {
            let root = Item { krate, id: json["root"].as_u64().unwrap_or_default() };
            self.walk(root, text(&self.get(root)["name"]), &[], &mut paths);
        }
        paths
    }

    /// Adds the paths below `module`, which is an enum if its variants are imported with a glob.
    fn walk(&self, module: Item, prefix: &str, ancestors: &[Item], paths: &mut Vec<Export>) {
        if ancestors.contains(&module) {
            return;
        }
        let ancestors = [ancestors, &[module]].concat();
        let (_, inner) = tagged(&self.get(module)["inner"]);
        let start = paths.len();
        let mut globbed = Vec::new();
        for id in array(&inner["items"]).chain(array(&inner["variants"])) {
            let member = self.member(module, id);
            let export = member["inner"].get("use").unwrap_or(member);
            let path = format!("{prefix}::{}", text(&export["name"]));
            match self.resolve(module, &export["id"]) {
                Some(item) if export["is_glob"] == true => {
                    self.walk(item, prefix, &ancestors, &mut globbed);
                }
                Some(item) if self.get(item)["inner"]["module"].is_object() => {
                    self.walk(item, &path, &ancestors, paths);
                }
                item => paths.push((path, item)),
            }
        }
        // An explicit name shadows that of a glob.
        globbed.retain(|(path, _)| paths.iter().skip(start).all(|(explicit, _)| explicit != path));
        paths.extend(globbed);
    }
}

fn definition(summary: &Value) -> String {
    format!("{} {}", summary["kind"], summary["path"])
}

pub(super) fn array(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The variant name and the content of a serialized enum.
pub(super) fn tagged(value: &Value) -> (&str, &Value) {
    let first = value.as_object().and_then(|object| object.iter().next());
    first.map_or((text(value), &Value::Null), |(tag, content)| (tag, content))
}
