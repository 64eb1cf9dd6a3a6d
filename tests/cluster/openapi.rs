//! Checks replies against a node's OpenAPI document.
//!
//! It is stricter than JSON Schema: a member that the schema does not name is an error. An unsupported keyword fails the test.

use std::collections::BTreeSet;

use serde_json::Value;

/// The members of a value that a schema describes, or the first violation.
type Checked<'a> = Result<BTreeSet<&'a String>, String>;

pub(crate) struct OpenApi(pub(crate) Value);

impl OpenApi {
    /// Checks the body of a 200 response. `route` is a key of the document's `paths`.
    pub(crate) fn check(&self, method: &str, route: &str, reply: &Value) -> Result<(), String> {
        let response = &self.0["paths"][route][method]["responses"]["200"];
        self.check_value(&response["content"]["application/json"]["schema"], reply)
    }

    fn check_value(&self, schema: &Value, value: &Value) -> Result<(), String> {
        let described = self.apply(schema, value)?;
        match members(value).find(|(name, _)| !described.contains(name)) {
            Some((name, _)) => Err(format!("`{name}` is not documented")),
            None => Ok(()),
        }
    }

    fn apply<'a>(&self, schema: &Value, value: &'a Value) -> Checked<'a> {
        let mut described = BTreeSet::new();
        for (keyword, rule) in schema.as_object().ok_or("there is no schema")? {
            match keyword.as_str() {
                "$ref" => {
                    let target = self.0.pointer(&rule.as_str().unwrap()[1..]).unwrap();
                    described.extend(self.apply(target, value)?);
                }
                "anyOf" | "oneOf" => {
                    let results: Vec<_> =
                        items(rule).map(|subschema| self.apply(subschema, value)).collect();
                    let matches = results.iter().flatten().count();
                    if matches == 0 || (keyword == "oneOf" && matches > 1) {
                        return Err(format!("{keyword} has {matches} matches: {results:?}"));
                    }
                    described.extend(results.into_iter().flatten().flatten());
                }
                "properties" | "additionalProperties" => {
                    for (name, member) in members(value) {
                        let found =
                            schema["properties"].get(name).or(schema.get("additionalProperties"));
                        let Some(found) = found else { continue };
                        self.check_value(found, member)
                            .map_err(|error| format!("{name}: {error}"))?;
                        described.insert(name);
                    }
                }
                "items" => items(value).try_for_each(|item| self.check_value(rule, item))?,
                _ if satisfies(keyword, rule, value) => {}
                _ => return Err(format!("{value} violates {keyword} {rule}")),
            }
        }
        Ok(described)
    }
}

fn satisfies(keyword: &str, rule: &Value, value: &Value) -> bool {
    match keyword {
        "description" | "format" => true,
        "type" => items(rule).chain([rule]).any(|name| match value {
            Value::Null => name == "null",
            Value::Bool(_) => name == "boolean",
            Value::Number(number) => name == "number" || (name == "integer" && !number.is_f64()),
            Value::String(_) => name == "string",
            Value::Array(_) => name == "array",
            Value::Object(_) => name == "object",
        }),
        "const" => value == rule,
        "required" => items(rule).all(|name| value.get(name.as_str().unwrap()).is_some()),
        "minimum" => !value.is_number() || value.as_f64() >= rule.as_f64(),
        "maximum" => !value.is_number() || value.as_f64() <= rule.as_f64(),
        _ => panic!("add support for the keyword `{keyword}`"),
    }
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}
