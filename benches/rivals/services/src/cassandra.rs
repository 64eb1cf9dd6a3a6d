//! Three nodes of Cassandra on loopback, which sync their logs before they acknowledge a write.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rig::{Asked, Asker, Failure, Loop, group, key};
use rustix::process::Pid;
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::Consistency;
use scylla::statement::prepared::PreparedStatement;
use tokio::process::Command;

use crate::Arguments;
use crate::compare::{Clients, Service};
use crate::server::{Servers, free_ports};

const NODES: usize = 3;

/// Load before each measurement, so that the JVMs have compiled what it runs.
const WARM_UP: Duration = Duration::from_secs(90);

/// Packages of the JDK that Cassandra reaches into.
const OPENED: &str = "java.base/java.io java.base/java.lang java.base/java.lang.module java.base/java.lang.reflect java.base/java.math \
    java.base/java.net java.base/java.nio java.base/java.util java.base/java.util.concurrent java.base/java.util.concurrent.atomic \
    java.base/jdk.internal.loader java.base/jdk.internal.math java.base/jdk.internal.misc java.base/jdk.internal.module \
    java.base/jdk.internal.ref java.base/jdk.internal.reflect java.base/sun.nio.ch java.management/com.sun.jmx.remote.security \
    java.rmi/sun.rmi.registry java.rmi/sun.rmi.server java.sql/java.sql jdk.management/com.sun.management.internal";

/// Warnings alone: without a configuration every debug line is written.
const LOGGING: &str = r#"<configuration>
<appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%level %msg%n</pattern></encoder></appender>
<root level="WARN"><appender-ref ref="out"/></root>
</configuration>"#;

const SCHEMA: [&str; 3] = [
    "CREATE KEYSPACE IF NOT EXISTS bench WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE IF NOT EXISTS bench.plain (k text PRIMARY KEY, v blob)",
    "CREATE TABLE IF NOT EXISTS bench.grouped (g text, k text, v blob, PRIMARY KEY (g, k))",
];

/// A running cluster.
pub(crate) struct Cassandra {
    pub(crate) servers: Servers,
    asker: CassandraAsker,
    clients: Vec<Clients<CassandraAsker>>,
}

/// Asks through a session that its clones share.
#[derive(Clone)]
pub(crate) struct CassandraAsker(Arc<Prepared>);

struct Prepared {
    session: Session,
    put: PreparedStatement,
    get: PreparedStatement,
    put_in_group: PreparedStatement,
    scan: PreparedStatement,
}

/// The jar in the folder `jars` whose name begins with `name`.
pub(crate) fn jar(jars: &Path, name: &str) -> Option<PathBuf> {
    let mut files = std::fs::read_dir(jars).ok()?.flatten();
    Some(files.find(|file| file.file_name().to_string_lossy().starts_with(name))?.path())
}

impl Cassandra {
    /// Starts one, with its data in `dir`, which must not exist.
    pub(crate) async fn start(jars: &Path, dir: &Path) -> Result<Self, Failure> {
        let (ports, mut servers) = (free_ports()?, Servers::default());
        let agent = jar(jars, "jamm").ok_or("the jar of jamm is missing")?;
        for number in 0..NODES {
            let home = std::path::absolute(dir.join(number.to_string()))?;
            std::fs::create_dir_all(&home)?;
            std::fs::write(home.join("cassandra.yaml"), configuration(number, ports))?;
            std::fs::write(home.join("logback.xml"), LOGGING)?;
            let mut java = Command::new("java");
            java.args(
                OPENED.split(' ').map(|package| format!("--add-opens={package}=ALL-UNNAMED")),
            )
            .args(["-Xms2G", "-Xmx2G", "-XX:+UseG1GC", "-Dcassandra-foreground=yes"])
            .arg(format!("-javaagent:{}", agent.display()))
            .arg(format!("-Dcassandra.storagedir={}", home.display()))
            .args(["-cp", &format!("{}:{}/*", home.display(), jars.display())])
            .arg("org.apache.cassandra.service.CassandraDaemon");
            servers.spawn(&mut java, &home.join("cassandra.log"))?;
        }
        let asker =
            CassandraAsker(Arc::new(servers.wait_for(async || connect(ports[0]).await).await?));
        Ok(Self { servers, asker, clients: Vec::new() })
    }
}

/// The settings of a node that differ from Cassandra's defaults, or have none.
fn configuration(number: usize, [clients, peers]: [u16; 2]) -> String {
    let address = format!("127.0.0.{}", number + 1);
    let token = (number as i128 - 1) * (1 << 64) / NODES as i128;
    format!(
        "commitlog_sync: batch
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
endpoint_snitch: SimpleSnitch
auto_bootstrap: false
num_tokens: 1
initial_token: {token}
listen_address: {address}
rpc_address: {address}
native_transport_port: {clients}
storage_port: {peers}
seed_provider:
  - class_name: org.apache.cassandra.locator.SimpleSeedProvider
    parameters:
      - seeds: 127.0.0.1:{peers}
"
    )
}

/// Connects once all nodes serve, and creates the tables.
async fn connect(port: u16) -> Result<Prepared, Failure> {
    let session = SessionBuilder::new().known_node(format!("127.0.0.1:{port}")).build().await?;
    let state = session.get_cluster_state();
    if state.get_nodes_info().iter().filter(|node| node.is_connected()).count() < NODES {
        return Err("not all nodes of Cassandra serve".into());
    }
    for statement in SCHEMA {
        session.query_unpaged(statement, ()).await?;
    }
    let prepare = async |text: &str| -> Result<_, Failure> {
        let mut statement = session.prepare(text).await?;
        statement.set_consistency(Consistency::Quorum);
        Ok(statement)
    };
    Ok(Prepared {
        put: prepare("INSERT INTO bench.plain (k, v) VALUES (?, ?)").await?,
        get: prepare("SELECT v FROM bench.plain WHERE k = ?").await?,
        put_in_group: prepare("INSERT INTO bench.grouped (g, k, v) VALUES (?, ?, ?)").await?,
        scan: prepare("SELECT k, v FROM bench.grouped WHERE g = ?").await?,
        session,
    })
}

impl Service for Cassandra {
    const NAME: &str = "Cassandra";

    type Asker = CassandraAsker;

    fn pids(&self) -> Result<Vec<Pid>, Failure> {
        self.servers.pids()
    }

    async fn prepare(
        &mut self,
        lap: &Loop,
        _: &Arguments,
    ) -> Result<&mut [Clients<CassandraAsker>], Failure> {
        let mut askers = vec![self.asker.clone(); lap.askers.try_into()?];
        lap.fill(&mut askers).await?;
        Loop { span: WARM_UP, ..lap.clone() }.run(&mut askers).await?;
        self.clients = vec![("QUORUM".to_owned(), askers)];
        Ok(&mut self.clients)
    }
}

impl Asker for CassandraAsker {
    async fn ask(&mut self, lap: &Loop, number: u64) -> Result<(), Failure> {
        let Prepared { session, put, get, put_in_group, scan } = &*self.0;
        let answer = match lap.asked {
            Asked::Put => session.execute_unpaged(put, (key(number), lap.value(number))).await?,
            Asked::PutInGroup => {
                session
                    .execute_unpaged(put_in_group, (group(number), key(number), lap.value(number)))
                    .await?
            }
            Asked::Get => session.execute_unpaged(get, (key(number),)).await?,
            Asked::Scan => session.execute_unpaged(scan, (group(number),)).await?,
        };
        match answer.is_rows() {
            true => lap.check_found(number, answer.into_rows_result()?.rows_num()),
            false => Ok(()),
        }
    }
}
