//! Creates, lists and drops secondary indexes.

use atoll_protocol::ids::Name;
use atoll_protocol::topology::{IndexDefinition, IndexDefinitions};
use atoll_protocol::wire::methods::{CreateIndex, DropIndex, GetIndexes, NodeIndexes};
use atoll_protocol::wire::{Invalid, NodeReply};

use super::Client;
use crate::error::Error;

impl Client {
    /// Creates a secondary index. Returns `false` if it already existed with this definition, so it is safe to retry.
    ///
    /// The nodes build it in the background; see [`index_progress`](Self::index_progress). Needs an admin certificate, or a grant to
    /// administer the keyspace.
    ///
    /// ```no_run
    /// # async fn show(client: atoll_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use atoll_client::admin::IndexDefinition;
    ///
    /// let mut index = IndexDefinition::new(vec!["customer:number".parse()?, "date:string".parse()?]);
    /// index.key_prefix = "order:".to_owned();
    /// client.create_index("shop", "by_customer", index).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`change`](Self::change). [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if the name has another definition, the keyspace
    /// is merged, or the cluster version is below 8.
    pub async fn create_index(
        &self,
        keyspace: &str,
        index: &str,
        definition: IndexDefinition,
    ) -> Result<bool, Error> {
        self.call(&CreateIndex::new(name(keyspace)?, name(index)?, definition)).await
    }

    /// Drops a secondary index. The values stay. Needs the same rights as [`create_index`](Self::create_index).
    ///
    /// # Errors
    /// As [`change`](Self::change), and the [code](Error::code) `IndexNotFound`.
    pub async fn drop_index(&self, keyspace: &str, index: &str) -> Result<(), Error> {
        self.call(&DropIndex::new(name(keyspace)?, name(index)?)).await
    }

    /// Returns the definitions of a keyspace's indexes, by name.
    ///
    /// # Errors
    /// Those of any read, and [`Invalid::UnknownKeyspace`].
    pub async fn indexes(&self, keyspace: &str) -> Result<IndexDefinitions, Error> {
        let name = name(keyspace)?;
        let found = self.keyspaces().await?.into_iter().find(|known| known.name == name);
        let id = found.ok_or(Invalid::UnknownKeyspace { name })?.id;
        let settings = self.keyspace_settings().await?.remove(&id);
        Ok(settings.and_then(|settings| settings.indexes).unwrap_or_default())
    }

    /// Returns how much of each index every node has built, and the disk space of its indexes.
    ///
    /// # Errors
    /// Those of any read. A node that does not answer has an error in its own reply.
    pub async fn index_progress(&self) -> Result<Vec<NodeReply<NodeIndexes>>, Error> {
        self.call(&GetIndexes::default()).await
    }
}

fn name(text: &str) -> Result<Name, Error> {
    Name::new(text).map_err(|error| Error::message(&error))
}
