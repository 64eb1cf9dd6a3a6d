//! A client of Atoll for a closed loop.

use std::collections::BTreeMap;

use atoll_client::admin::{Grouping, KeyspaceRequest};
use atoll_client::{Client, Conflict, Context, Keyspace};

use crate::Failure;
use crate::closed::{Asked, Asker, Loop, group, key};

/// The keyspace whose keys lie in groups.
const GROUPED: &str = "grouped";

/// Asks Atoll through its SDK. Knows the last version of every key of its own, which a put supersedes: a run that forgot
/// them would leave a sibling per key to all that follow.
pub struct AtollAsker {
    keyspace: Keyspace,
    grouped: Keyspace,
    contexts: BTreeMap<u64, Context>,
}

impl AtollAsker {
    /// So many askers, dealt to `clients`.
    pub fn deal(clients: &[Client], askers: u64) -> Vec<Self> {
        let dealt = (0..askers).zip(clients.iter().cycle());
        dealt
            .map(|(_, client)| Self {
                keyspace: client.keyspace("default"),
                grouped: client.keyspace(GROUPED),
                contexts: BTreeMap::new(),
            })
            .collect()
    }

    /// Creates the keyspace that scans read.
    ///
    /// # Errors
    /// The cluster refuses it.
    pub async fn prepare_scans(admin: &Client) -> Result<(), Failure> {
        let request = KeyspaceRequest {
            name: GROUPED.parse()?,
            replication_factor: Vec::new(),
            conflict: Conflict::Siblings,
            ttl: None,
            record_bytes_max: None,
        };
        admin.create_grouped_keyspace(request, Grouping::First(group(0).len().try_into()?)).await?;
        Ok(())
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

    async fn scan(&self, lap: &Loop, number: u64) -> Result<(), Failure> {
        let mut items = self.grouped.scan().prefix(group(number)).level(lap.level).items();
        let mut found = 0;
        while items.next().await?.is_some() {
            found += 1;
        }
        lap.check_found(number, found)
    }
}

impl Asker for AtollAsker {
    async fn ask(&mut self, lap: &Loop, number: u64) -> Result<(), Failure> {
        match lap.asked {
            Asked::Get => {
                let found = self.keyspace.get(key(number)).level(lap.level).await?;
                lap.check_found(number, usize::from(!found.is_none()))
            }
            Asked::Put => self.put(lap, number).await,
            Asked::PutInGroup => {
                Ok(self.grouped.set(key(number), lap.value(number)).await.map(drop)?)
            }
            // Its future is large, and would make those of gets and puts so.
            Asked::Scan => Box::pin(self.scan(lap, number)).await,
        }
    }
}
