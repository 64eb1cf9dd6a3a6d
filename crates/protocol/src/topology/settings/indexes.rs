//! The definitions of secondary indexes, which are a keyspace setting.
//!
//! Invariant: a stored definition has passed [`IndexDefinition::check`], and fits the kind and the grouping of its keyspace.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use jsonptr::PointerBuf;
use serde::{Deserialize, Serialize};

use super::KeyspaceSettings;
use crate::ids::{KeyspaceId, Name};
use crate::limits::{INDEX_FIELDS_MAX, INDEXES_MAX, KEY_BYTES_MAX};
use crate::token::Grouping;
use crate::topology::Refusal;

/// The longest path of a field, in bytes.
const PATH_BYTES_MAX: usize = 256;

/// The indexes of a keyspace, by name.
pub type IndexDefinitions = BTreeMap<Name, IndexDefinition>;

/// What a secondary index sorts, and by which fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct IndexDefinition {
    /// One to four fields, the most significant first. A value without the first one is not indexed.
    pub fields: Vec<IndexField>,
    /// Only keys with this prefix are indexed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key_prefix: String,
    /// Which fields a value needs.
    #[serde(default)]
    pub requires: RequiredFields,
    /// Which keys are sorted together.
    #[serde(default)]
    pub scope: IndexScope,
}

/// One field of an index. It is written as `PATH:TYPE`, such as `address/city:string`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct IndexField {
    pub(crate) pointer: PointerBuf,
    pub(crate) field_type: FieldType,
}

/// How a field is read and sorted. A JSON value of another type counts as missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FieldType {
    /// A string, sorted by its UTF-8 bytes.
    String,
    /// A number, or a string that holds one, sorted as an exact decimal.
    Number,
    /// `false` sorts before `true`.
    Boolean,
    /// A base64 string, sorted by its decoded bytes.
    Bytes,
}

/// The fields without which a value is not indexed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RequiredFields {
    /// The first one. A missing later field sorts before all values.
    #[default]
    First,
    /// All of them: a sparse index.
    All,
}

/// The keys that an index sorts together, and that one query reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IndexScope {
    /// The whole keyspace. A query asks up to all nodes.
    #[default]
    Keyspace,
    /// Each key group. A query names a group, and asks only its replicas.
    Group,
}

impl IndexDefinition {
    /// An index of the whole keyspace.
    pub fn new(fields: Vec<IndexField>) -> Self {
        Self { fields, ..Self::default() }
    }

    /// Validates what does not depend on the keyspace.
    ///
    /// # Errors
    /// The first problem.
    pub fn check(&self) -> Result<(), Refusal> {
        let count = self.fields.len();
        if !(1..=INDEX_FIELDS_MAX).contains(&count) {
            let fix = format!("give 1 to {INDEX_FIELDS_MAX}, such as `customer:number`");
            return Err(Refusal::new(format!("the index has {count} fields"), fix));
        }
        let is_repeated =
            |field: &&IndexField| self.fields.iter().filter(|it| it == field).count() > 1;
        if let Some(field) = self.fields.iter().find(is_repeated) {
            return Err(Refusal::new(
                format!("the index has the field `{field}` twice"),
                "list it once",
            ));
        }
        if self.key_prefix.len() > KEY_BYTES_MAX {
            let found = format!("the key prefix has {} bytes", self.key_prefix.len());
            return Err(Refusal::new(found, format!("keys have at most {KEY_BYTES_MAX}")));
        }
        Ok(())
    }
}

impl IndexField {
    /// Its JSON Pointer, such as `/address/city`.
    pub fn pointer(&self) -> &str {
        self.pointer.as_str()
    }

    /// Its type.
    pub fn field_type(&self) -> FieldType {
        self.field_type
    }
}

impl FieldType {
    const ALL: [Self; 4] = [Self::String, Self::Number, Self::Boolean, Self::Bytes];

    /// Its name in a definition.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Number => "number",
            Self::Boolean => "boolean",
            Self::Bytes => "bytes",
        }
    }
}

impl FromStr for IndexField {
    type Err = Refusal;

    fn from_str(text: &str) -> Result<Self, Refusal> {
        let (path, type_name) = text.rsplit_once(':').unwrap_or((text, ""));
        if path.len() > PATH_BYTES_MAX || type_name.len() > PATH_BYTES_MAX {
            let found = format!("a field has {} bytes", text.len());
            return Err(Refusal::new(found, format!("its path may have {PATH_BYTES_MAX}")));
        }
        let refusal = |problem: &str, fix: &str| {
            Refusal::new(format!("the field `{}` {problem}", text.escape_debug()), fix)
        };
        let is_named = |known: &FieldType| known.name().eq_ignore_ascii_case(type_name);
        let Some(field_type) = FieldType::ALL.into_iter().find(is_named) else {
            let fix = "end it with `:string`, `:number`, `:boolean` or `:bytes`";
            return Err(refusal("has no known type", fix));
        };
        if path.is_empty() {
            return Err(refusal("has no path", "name a member, as in `address/city:string`"));
        }
        if FieldType::ALL.iter().any(|known| path.contains(&format!(":{},", known.name()))) {
            return Err(refusal("is a list", "give each field separately, with its own --field"));
        }
        let pointer = PointerBuf::parse(format!("/{}", path.strip_prefix('/').unwrap_or(path)));
        let fix = "in a member's name, write `~0` for `~` and `~1` for `/`";
        Ok(Self { pointer: pointer.map_err(|_| refusal("is no JSON Pointer", fix))?, field_type })
    }
}

impl TryFrom<String> for IndexField {
    type Error = Refusal;

    fn try_from(text: String) -> Result<Self, Refusal> {
        text.parse()
    }
}

impl From<IndexField> for String {
    fn from(field: IndexField) -> Self {
        field.to_string()
    }
}

impl fmt::Display for IndexField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The first slash is needed only before an empty name.
        let short = self.pointer().strip_prefix('/');
        let short = short.filter(|rest| !rest.is_empty() && !rest.starts_with('/'));
        write!(f, "{}:{}", short.unwrap_or(self.pointer()), self.field_type.name())
    }
}

impl KeyspaceSettings {
    /// The definitions of the indexes, with their names.
    pub fn index_definitions(&self) -> impl Iterator<Item = (&Name, &IndexDefinition)> {
        self.indexes.iter().flatten()
    }

    pub(super) fn check_indexes(&self) -> Result<(), Refusal> {
        if self.index_definitions().count() > INDEXES_MAX {
            let found = format!("a keyspace has at most {INDEXES_MAX} indexes");
            return Err(Refusal::new(found, "drop one with `atoll index drop`"));
        }
        self.index_definitions().try_for_each(|(_, definition)| definition.check())
    }

    /// Checks that `keyspace`, which has these settings, can have their indexes.
    pub(super) fn check_indexes_fit(&self, keyspace: KeyspaceId) -> Result<(), Refusal> {
        for (name, definition) in self.index_definitions() {
            if self.is_merged() {
                return Err(Refusal::new(
                    "a merged keyspace cannot have an index, because a merged value may exist on no replica",
                    "keep these values in a keyspace of another kind",
                ));
            }
            if definition.scope == IndexScope::Group
                && keyspace.grouping() == Ok(Grouping::WholeKey)
            {
                return Err(Refusal::new(
                    format!("index `{name}` sorts each key group, but the keyspace has no groups"),
                    "index the whole keyspace, or create one with --group-by",
                ));
            }
        }
        Ok(())
    }
}
