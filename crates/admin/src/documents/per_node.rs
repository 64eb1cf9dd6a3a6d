//! The two JSON layouts of a report with one entry per node.

use atoll_client::Name;
use schemars::JsonSchema;
use serde::Serialize;

/// The report of one node, or the reason why it is missing.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Node{T}")]
pub struct NodeResult<T> {
    #[schemars(with = "String")]
    node: Name,
    #[schemars(with = "String")]
    dc: Name,
    /// Null if the node has answered.
    error: Option<String>,
    #[serde(flatten)]
    report: Option<T>,
}

/// The reports of all nodes, each tagged with the node's state.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Cluster{T}")]
pub struct NodeList<T> {
    nodes: Vec<Entry<T>>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Node{T}")]
struct Entry<T> {
    #[schemars(with = "String")]
    node: Name,
    #[schemars(with = "String")]
    dc: Name,
    #[serde(flatten)]
    state: State<T>,
}

#[derive(Serialize, JsonSchema)]
#[serde(tag = "state", rename_all = "lowercase")]
enum State<T> {
    Up(T),
    Silent { reason: String },
}

impl<T> NodeResult<T> {
    /// The entry for `node` in `dc`.
    pub fn new(node: &Name, dc: &Name, answer: Result<T, impl ToString>) -> Self {
        let error = answer.as_ref().err().map(ToString::to_string);
        Self { node: node.clone(), dc: dc.clone(), error, report: answer.ok() }
    }
}

impl<T> NodeList<T> {
    /// Collects the name, datacenter and answer of each node.
    pub fn of<'a>(
        answers: impl Iterator<Item = (&'a Name, &'a Name, Result<T, &'a String>)>,
    ) -> Self {
        let nodes = answers.map(|(node, dc, answer)| Entry {
            node: node.clone(),
            dc: dc.clone(),
            state: answer.map_or_else(|reason| State::Silent { reason: reason.clone() }, State::Up),
        });
        Self { nodes: nodes.collect() }
    }
}
