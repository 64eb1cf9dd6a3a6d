//! A client of Atoll for a closed loop.

use std::collections::BTreeMap;

use atoll_client::{Client, Context, Keyspace};

use crate::Failure;
use crate::closed::{Asked, Asker, Loop, key};

/// Asks Atoll through its SDK. Knows the last version of every key of its own, which a put supersedes: a run that forgot
/// them would leave a sibling per key to all that follow.
pub struct AtollAsker {
    keyspace: Keyspace,
    contexts: BTreeMap<u64, Context>,
}

impl AtollAsker {
    /// So many askers, dealt to `clients`.
    pub fn deal(clients: &[Client], askers: u64) -> Vec<Self> {
        let dealt = (0..askers).zip(clients.iter().cycle());
        dealt
            .map(|(_, client)| Self {
                keyspace: client.keyspace("default"),
                contexts: BTreeMap::new(),
            })
            .collect()
    }

    async fn put(&mut self, lap: &Loop, number: u64) -> Result<(), Failure> {
        let mut put = self.keyspace.put(key(number), lap.value(number)).level(lap.level);
        if let Some(context) = self.contexts.get(&number) {
            put = put.after(context);
        }
        let written = put.await?;
        self.contexts.insert(number, written.context().clone());
        Ok(())
    }
}

impl Asker for AtollAsker {
    async fn ask(&mut self, lap: &Loop, number: u64) -> Result<(), Failure> {
        match lap.asked {
            Asked::Get => {
                let found = self.keyspace.get(key(number)).level(lap.level).await?;
                if found.is_none() { Err("a key is missing".into()) } else { Ok(()) }
            }
            Asked::Put => self.put(lap, number).await,
        }
    }
}
