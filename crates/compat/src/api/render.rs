//! Renders types and signatures independently of where items are defined, and of the names of parameters.

use std::collections::BTreeMap;

use serde_json::Value;

use super::SDK;
use super::docs::{Docs, Item, array, tagged, text};

/// The path under which each public item is listed.
pub(super) type Names = BTreeMap<Item, String>;

/// Renders the signatures within one item.
pub(super) struct Renderer<'a> {
    pub(super) docs: &'a Docs,
    pub(super) names: &'a Names,
    pub(super) item: Item,
    /// The items that the rendered signatures mention.
    pub(super) reached: Vec<Item>,
}

/// The path of `item`, or its name if it is reachable only through signatures.
pub(super) fn name(docs: &Docs, names: &Names, item: Item) -> String {
    names.get(&item).cloned().unwrap_or_else(|| format!("_::{}", text(&docs.get(item)["name"])))
}

impl Renderer<'_> {
    pub(super) fn function(&mut self, function: &Value) -> String {
        let qualifier = |word| {
            if function["header"][format!("is_{word}")] == true {
                format!("{word} ")
            } else {
                String::new()
            }
        };
        let inputs = self.join(&function["sig"]["inputs"], ", ", |this, input| {
            let receiver = if input[0] == "self" { "self: " } else { "" };
            format!("{receiver}{}", this.term(&input[1]))
        });
        let generics = self.generics(&function["generics"]);
        let output = wrap(" -> ", &self.term(&function["sig"]["output"]), "");
        format!("{}{}fn{generics}({inputs}){output}", qualifier("async"), qualifier("unsafe"))
    }

    pub(super) fn generics(&mut self, generics: &Value) -> String {
        let parameters = self.join(&generics["params"], ", ", |this, parameter| {
            let (_, kind) = tagged(&parameter["kind"]);
            if kind["is_synthetic"] == true {
                return String::new();
            }
            let bounds = wrap(": ", &this.bounds(&kind["bounds"]), "");
            let default = wrap(" = ", &this.term(&kind["default"]), "");
            format!("{}{bounds}{default}", text(&parameter["name"]))
        });
        let predicates = self.join(&generics["where_predicates"], ", ", Self::term);
        wrap("<", &(parameters + &wrap(" where ", &predicates, "")), ">")
    }

    pub(super) fn bounds(&mut self, bounds: &Value) -> String {
        let mut bounds: Vec<_> = array(bounds).map(|bound| self.term(bound)).collect();
        bounds.sort();
        bounds.join(" + ")
    }

    /// A type, bound, predicate or generic argument.
    pub(super) fn term(&mut self, term: &Value) -> String {
        let (tag, inner) = tagged(term);
        let mutable = if inner["is_mutable"] == true { "mut " } else { "" };
        let lifetime = text(&inner["lifetime"]);
        let of = &inner["type"];
        match tag {
            "resolved_path" => self.path(inner),
            "generic" | "primitive" | "lifetime" | "outlives" | "param" => text(inner).to_owned(),
            "type" | "equality" => self.term(inner),
            "const" => text(&inner["expr"]).to_owned(),
            "tuple" => format!("({})", self.join(inner, ", ", Self::term)),
            "use" => format!("use<{}>", self.join(inner, ", ", Self::term)),
            "slice" => format!("[{}]", self.term(inner)),
            "array" => format!("[{}; {}]", self.term(of), text(&inner["len"])),
            "borrowed_ref" => format!("&{}{mutable}{}", wrap("", lifetime, " "), self.term(of)),
            "raw_pointer" => format!("*{mutable}{}", self.term(of)),
            "function_pointer" => self.function(inner),
            "impl_trait" | "constraint" => format!("impl {}", self.bounds(inner)),
            "dyn_trait" => {
                let traits =
                    self.join(&inner["traits"], " + ", |this, bound| this.path(&bound["trait"]));
                format!("dyn {traits}{}", wrap(" + ", lifetime, ""))
            }
            "qualified_path" => {
                format!("{}::{}", self.term(&inner["self_type"]), text(&inner["name"]))
            }
            "trait_bound" if inner["modifier"] == "maybe" => {
                format!("?{}", self.path(&inner["trait"]))
            }
            "trait_bound" => self.path(&inner["trait"]),
            "bound_predicate" => format!("{}: {}", self.term(of), self.bounds(&inner["bounds"])),
            "angle_bracketed" => {
                let mut all: Vec<_> =
                    array(&inner["args"]).map(|argument| self.term(argument)).collect();
                for it in array(&inner["constraints"]) {
                    all.push(format!("{} = {}", text(&it["name"]), self.term(&it["binding"])));
                }
                wrap("<", &all.join(", "), ">")
            }
            "parenthesized" => {
                let inputs = self.join(&inner["inputs"], ", ", Self::term);
                format!("({inputs}){}", wrap(" -> ", &self.term(&inner["output"]), ""))
            }
            _ if inner.is_null() => tag.to_owned(),
            _ => term.to_string(),
        }
    }

    /// A type or trait with its arguments. The modules of foreign items are omitted, because they change between versions.
    pub(super) fn path(&mut self, path: &Value) -> String {
        let name = match self.docs.resolve(self.item, &path["id"]) {
            Some(item) if item == self.item => "Self".to_owned(),
            Some(item) => {
                self.reached.push(item);
                name(self.docs, self.names, item).replace(SDK, "sdk::")
            }
            None => {
                let segments = &self.docs.summary(self.item, &path["id"])["path"];
                let last = text(array(segments).last().unwrap_or(&path["path"]));
                match text(&segments[0]) {
                    "std" | "core" | "alloc" | "" => last.to_owned(),
                    krate => format!("{krate}::{last}"),
                }
            }
        };
        name + &self.term(&path["args"])
    }

    fn join(&mut self, list: &Value, by: &str, render: fn(&mut Self, &Value) -> String) -> String {
        let parts = array(list).map(|value| render(self, value));
        parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join(by)
    }
}

/// `text` between `before` and `after`, unless it is empty.
pub(super) fn wrap(before: &str, text: &str, after: &str) -> String {
    if text.is_empty() { String::new() } else { format!("{before}{text}{after}") }
}
