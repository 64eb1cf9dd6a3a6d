//! What a program can rely on in one item: members, signatures, trait implementations, and that a list of members is complete.

use serde_json::Value;

use super::docs::{Docs, Item, array, tagged, text};
use super::render::{Names, Renderer, wrap};
use crate::listing::Facts;

/// The compiler implements further auto traits and markers, which differ between its versions.
const AUTO_TRAITS: [&str; 3] = ["Send", "Sync", "Unpin"];
const UNSTABLE_MARKERS: [&str; 2] = ["StructuralPartialEq", "TrivialClone"];

struct Collector<'a> {
    renderer: Renderer<'a>,
    facts: Facts,
}

/// The facts of `item`, and the items that its signatures reach.
pub(super) fn of(docs: &Docs, names: &Names, item: Item) -> (Facts, Vec<Item>) {
    let renderer = Renderer { docs, names, item, reached: Vec::new() };
    let mut collector = Collector { renderer, facts: Facts::new() };
    collector.item(docs.get(item));
    (collector.facts, collector.renderer.reached)
}

impl<'a> Collector<'a> {
    fn item(&mut self, item: &Value) {
        let (kind, inner) = tagged(&item["inner"]);
        let signature = self.signature("is", item);
        self.facts.insert(format!("is: {signature}"));
        match kind {
            "struct" => self.fields("", item),
            "enum" => {
                let variants = self.members(&inner["variants"]);
                for variant in &variants {
                    let name = text(&variant["name"]);
                    self.facts.insert(name.to_owned());
                    self.fields(name, variant);
                }
                if !has_attribute(item, "non_exhaustive") {
                    self.facts.insert(format!("all variants: {}", sorted_names(&variants)));
                }
            }
            "trait" => return self.trait_items(inner),
            _ => {}
        }
        for block in self.members(&inner["impls"]) {
            self.implementation(&block["inner"]["impl"]);
        }
    }

    /// The fields of a struct, or of the variant `prefix`.
    fn fields(&mut self, prefix: &str, item: &Value) {
        let (_, inner) = tagged(&item["inner"]);
        let (shape, content) = tagged(&inner["kind"]);
        let fields = self.members(content.get("fields").unwrap_or(content));
        for field in fields.iter().filter(|field| !field.is_null()) {
            self.member(&format!("{prefix}."), field);
        }
        let is_open = has_attribute(item, "non_exhaustive")
            || content["has_stripped_fields"] == true
            || fields.iter().any(|field| field.is_null());
        if !is_open {
            let list = match shape {
                "tuple" => format!("({})", sorted_names(&fields)),
                _ if content.is_null() => "unit".to_owned(),
                _ => format!("{{{}}}", sorted_names(&fields)),
            };
            self.facts.remove(prefix);
            let name = if prefix.is_empty() { "all fields" } else { prefix };
            self.facts.insert(format!("{name}: {list}"));
        }
    }

    fn trait_items(&mut self, inner: &Value) {
        let mut members = self.members(&inner["items"]);
        members.iter().for_each(|member| self.member("", member));
        members.retain(|member| match tagged(&member["inner"]) {
            ("function", function) => function["has_body"] == false,
            ("assoc_const", constant) => constant["value"].is_null(),
            (_, associated) => associated["type"].is_null(),
        });
        self.facts.insert(format!("required items: {{{}}}", sorted_names(&members)));
        if inner["is_dyn_compatible"] == true {
            self.facts.insert("dyn compatible".to_owned());
        }
        for block in self.members(&inner["implementations"]) {
            self.implementation(&block["inner"]["impl"]);
        }
    }

    fn implementation(&mut self, block: &Value) {
        let name = text(&block["trait"]["path"]);
        if !block["blanket_impl"].is_null()
            || block["is_negative"] == true
            || (block["is_synthetic"] == true && !AUTO_TRAITS.contains(&name))
            || UNSTABLE_MARKERS.contains(&name)
        {
            return;
        }
        // A conversion from or to a private type does not make that type public.
        let reached = self.renderer.reached.len();
        let generics = self.renderer.generics(&block["generics"]);
        let implemented = wrap("", &self.renderer.path(&block["trait"]), " for ");
        let header = format!("impl{generics} {implemented}{}", self.renderer.term(&block["for"]));
        let header = header.trim_end_matches(" for Self");
        self.renderer.reached.truncate(reached);
        for member in self.members(&block["items"]) {
            if block["trait"].is_null() {
                self.member("", member);
            } else if let Some(associated) = member["inner"].get("assoc_type") {
                let target = self.renderer.term(&associated["type"]);
                self.facts.insert(format!("{header}, type {}: {target}", text(&member["name"])));
            }
        }
        if header != "impl Self" {
            self.facts.insert(header.to_owned());
        }
    }

    /// A field or an associated item.
    fn member(&mut self, prefix: &str, member: &Value) {
        let name = format!("{prefix}{}", text(&member["name"]));
        let signature = self.signature(&name, member);
        self.facts.insert(format!("{name}: {signature}"));
    }

    fn signature(&mut self, name: &str, item: &Value) -> String {
        match tagged(&item["inner"]) {
            ("struct_field", field) => self.renderer.term(field),
            ("function", function) => {
                // A separate fact, because a function may become const.
                if function["header"]["is_const"] == true {
                    self.facts.insert(format!("{name} const"));
                }
                self.renderer.function(function)
            }
            (kind, inner) => {
                let generics = self.renderer.generics(&inner["generics"]);
                let bounds = wrap(": ", &self.renderer.bounds(&inner["bounds"]), "");
                let of = wrap(" ", &self.renderer.term(&inner["type"]), "");
                format!("{kind}{generics}{bounds}{of}")
            }
        }
    }

    fn members(&self, ids: &Value) -> Vec<&'a Value> {
        array(ids).map(|id| self.renderer.docs.member(self.renderer.item, id)).collect()
    }
}

fn has_attribute(item: &Value, name: &str) -> bool {
    item["attrs"].to_string().contains(name)
}

fn sorted_names(items: &[&Value]) -> String {
    let mut names: Vec<_> = items.iter().map(|item| text(&item["name"])).collect();
    names.sort_unstable();
    names.join(", ")
}
