//! The JSON of a lookup, which reads a part of a collection. The command line prints it too.

use atoll_client::{Collection, PartValue};
use schemars::JsonSchema;
use serde::Serialize;

use super::json::{Element, Elements, score_text, text_or_base64};

/// A part of a collection.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct LookupResult {
    /// Whether the field or member exists. For `top`: whether there are any elements.
    found: bool,
    /// For `field`: the value, if it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    /// The value in base64, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    /// For `score`. It is a string because it can be `inf` or `-inf`.
    #[serde(skip_serializing_if = "Option::is_none")]
    score: Option<String>,
    /// For `rank`: the position, from 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    rank: Option<u64>,
    /// For `top`: the members with their scores, by rank.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<Element>>")]
    elements: Option<Elements>,
}

impl From<PartValue> for LookupResult {
    fn from(part: PartValue) -> Self {
        let mut result = Self { found: part != PartValue::Missing, ..Self::default() };
        match part {
            PartValue::Field(value) => (result.value, result.value_base64) = text_or_base64(&value),
            PartValue::Score(score) => result.score = Some(score_text(score)),
            PartValue::Rank(rank) => result.rank = Some(rank),
            PartValue::Top(members) => {
                result.found = !members.is_empty();
                result.elements = Some(Collection::SortedSet(members).into());
            }
            _ => {}
        }
        result
    }
}
