//! Key distributions.
//!
//! Keys are numbered from 0. The first `count` are loaded before a run. Inserts use the numbers after them, assigned to the
//! processes round-robin. All processes have the same hot keys.
//!
//! | distribution | key |
//! |---|---|
//! | `uniform` | any loaded key |
//! | `zipf:S` | rank `k` with probability ∝ `1/k^S`, ranks scattered over the keys (`scramble.rs`) |
//! | `latest` | zipf:0.99 over the age of keys: the newest own key most often |
//! | `hotspot:K:O` | the share `K` of the keys gets the share `O` of the operations; scattered, too |
//!
//! Invariants
//! - A drawn key was either loaded, or inserted by this process in a request that has completed.

use std::fmt;
use std::str::FromStr;

use atoll_prng::Prng;
use serde::{Deserialize, Serialize};

use super::scramble::Scramble;
use super::zipf::Zipf;
use crate::units;

#[cfg(test)]
mod tests;

/// The Zipf exponent with which the `latest` distribution favours recently inserted keys.
const LATEST_EXPONENT: f64 = 0.99;

/// The largest accepted exponent: at 10, one key gets 99.9% of all operations.
const EXPONENT_MAX: f64 = 10.0;

/// A key popularity distribution.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) enum Distribution {
    /// All keys are equally likely.
    Uniform,
    /// Zipf's law.
    Zipf {
        /// The skew; greater than zero.
        exponent: f64,
    },
    /// Recently inserted keys are the most likely.
    Latest,
    /// A set of hot keys receives a fixed fraction of the operations.
    Hotspot {
        /// The fraction of keys that are hot.
        keys: f64,
        /// The fraction of operations on hot keys.
        operations: f64,
    },
}

/// Draws keys of one process.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    distribution: Distribution,
    count: u64,
    agent: u64,
    agents: u64,
    /// The inserts that each process may have made in earlier steps of a sweep.
    skipped: u64,
    scramble: Scramble,
    zipf: Zipf,
}

impl Keys {
    /// Creates the key generator for process `agent` of `agents`, with `count` preloaded keys.
    pub(crate) fn new(distribution: Distribution, count: u64, (agent, agents): (u64, u64)) -> Self {
        let exponent = match distribution {
            Distribution::Zipf { exponent } => exponent,
            Distribution::Uniform | Distribution::Latest | Distribution::Hotspot { .. } => {
                LATEST_EXPONENT
            }
        };
        let zipf = Zipf::new(count, exponent);
        Self {
            distribution,
            count,
            agent,
            agents,
            skipped: 0,
            scramble: Scramble::new(count),
            zipf,
        }
    }

    /// Draws a key. `inserted` is the length of this process's contiguous prefix of completed inserts.
    pub(crate) fn draw(&self, inserted: u64, prng: &mut Prng) -> u64 {
        match self.distribution {
            Distribution::Uniform => self.draw_uniformly(prng),
            Distribution::Zipf { .. } => self.scramble.apply(self.zipf.draw(prng) - 1),
            Distribution::Latest => {
                let all = self.count + inserted;
                let zipf = if inserted == 0 { self.zipf } else { Zipf::new(all, LATEST_EXPONENT) };
                let position = all - zipf.draw(prng);
                match position.checked_sub(self.count) {
                    Some(insertion) => self.inserted(insertion),
                    None => position,
                }
            }
            Distribution::Hotspot { keys, operations } => {
                let hot = units::floor(self.count as f64 * keys).clamp(1, self.count);
                let is_hot = prng.fraction() < operations || hot == self.count;
                let index =
                    if is_hot { prng.below(hot) } else { hot + prng.below(self.count - hot) };
                self.scramble.apply(index)
            }
        }
    }

    pub(crate) fn draw_uniformly(&self, prng: &mut Prng) -> u64 {
        prng.below(self.count)
    }

    /// The key of this process's insertion number `index`.
    pub(crate) fn inserted(&self, index: u64) -> u64 {
        self.count + (self.skipped + index) * self.agents + self.agent
    }

    /// Begins the inserts after `skipped` earlier ones of each process.
    pub(crate) fn skipping(self, skipped: u64) -> Self {
        Self { skipped, ..self }
    }

    /// The key next to `key` that belongs to this process, if the keys are dealt round-robin.
    pub(crate) fn own(&self, key: u64) -> u64 {
        match key - key % self.agents + self.agent {
            _ if key >= self.count => key,
            own if own >= self.count => self.agent,
            own => own,
        }
    }
}

/// How many of `count` items process `agent` of `agents` gets when they are assigned round-robin.
pub(crate) fn share(count: u64, (agent, agents): (u64, u64)) -> u64 {
    (count + agents - 1 - agent) / agents
}

impl FromStr for Distribution {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let form = || {
            format!(
                "`{text}` is not a distribution; use uniform, zipf:0.99, latest or hotspot:0.2:0.8"
            )
        };
        let parts: Vec<&str> = text.split(':').collect();
        let number = |text: &str| text.parse::<f64>().ok().filter(|value| value.is_finite());
        let fraction = |text: &str| number(text).filter(|value| (0.0..=1.0).contains(value));
        match parts.as_slice() {
            ["uniform"] => Ok(Self::Uniform),
            ["latest"] => Ok(Self::Latest),
            ["zipf"] => Ok(Self::Zipf { exponent: LATEST_EXPONENT }),
            ["zipf", exponent] => match number(exponent) {
                Some(exponent) if exponent > 0.0 && exponent <= EXPONENT_MAX => {
                    Ok(Self::Zipf { exponent })
                }
                _ => Err(format!(
                    "`{exponent}` is not an exponent of Zipf's law: above 0 and at most {EXPONENT_MAX}, such as 0.99"
                )),
            },
            ["hotspot", keys, operations] => match (fraction(keys), fraction(operations)) {
                (Some(keys), Some(operations)) if keys > 0.0 => {
                    Ok(Self::Hotspot { keys, operations })
                }
                _ => Err(form()),
            },
            _ => Err(form()),
        }
    }
}

impl fmt::Display for Distribution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Uniform => f.pad("uniform"),
            Self::Zipf { exponent } => f.pad(&format!("zipf:{exponent}")),
            Self::Latest => f.pad("latest"),
            Self::Hotspot { keys, operations } => f.pad(&format!("hotspot:{keys}:{operations}")),
        }
    }
}

impl TryFrom<String> for Distribution {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Distribution> for String {
    fn from(distribution: Distribution) -> Self {
        distribution.to_string()
    }
}
