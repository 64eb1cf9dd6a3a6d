//! Atoll from outside: the real binary as real processes, with real certificates, over real QUIC.
//!
//! One test binary, a module per subject; `harness` is what they are written with.
//!
//! | module | promise |
//! |---|---|
//! | `bad_input` | every bad input has a clear error, and nothing is lost or stored by it |
//! | `setup` | a topology file is enough to make certificates and configurations |
//! | `init` | the set-up page works as written; certificates are renewed and the CA is rotated |
//! | `single` | a node alone: values, contexts, siblings, expiry, loads, restarts |
//! | `typed` | words, units and arguments are understood as people know them |
//! | `contexts` | a put replaces what its client saw, and nothing else (P2) |
//! | `long_siblings` | a key can always be read, merged and deleted |
//! | `keyspaces` | made anywhere, known everywhere, never twice |
//! | `keyspaces_apart` | created on both sides of a cut, nothing is lost; refused by a disk, nothing is there |
//! | `altered` | keyspaces are altered, dropped and restored, and stay so |
//! | `grants` | a client without a grant gets nothing of a keyspace, not even its name |
//! | `gateway` | the HTTP API, its logins and its limits |
//! | `console` | the web console shows nothing without a login, obeys grants, and follows faults |
//! | `redis` | the Redis and memcached gateways answer as the real servers do, or refuse with the reason |
//! | `languages` | the packages install and work, and the examples survive the loss of a datacenter |
//! | `conformance` | all four SDKs behave alike, also with a killed node, a frozen node and a lost reply |
//! | `manual` | the commands of the tutorials work as written |
//! | `scans` | keys are found, exported and loaded again |
//! | `indexes` | every interface finds and patches JSON values; bad definitions, operands and patches change nothing |
//! | `feeds` | feeds, watches and mirrors deliver every change, or say why they cannot |
//! | `backups` | a backup restores completely into any cluster, or says what is wrong |
//! | `files` | a load accounts for every row, and an export file is complete |
//! | `batches` | each item has its result; a touch reaches all replicas |
//! | `leases` | a cancelled acquisition is undone; `lease run` supervises all processes of its command |
//! | `local_reads` | gets stay in their region, and never return a replaced value |
//! | `faults` | only on nodes that allow them, only for admins |
//! | `certificates` | renewed ones are taken, and revoked ones refused, without another failed request |
//! | `topology` | nodes join, move and leave while the others serve |
//! | `lost_machines` | they are replaced, and one that comes back serves nothing |
//! | `founders` | a reinstalled one joins, or is refused by nodes and clients |
//! | `maximums` | a node stores, sends and reports the largest documented clusters |
//! | `operator` | commands are checked as a whole, lose no data silently, and lead out of every state |
//! | `storage` | `atoll storage` verifies and shows a store, and changes nothing |
//! | `released_data` | the data directories, backups and cursors of every release work, also after finalization |
//! | `broken_disk` | a disk that fails stops the node or the request, and nothing acknowledged is lost |
//! | `unwritable_log` | a log that cannot be written holds up neither requests nor the end of a node |
//! | `admin` | health and metrics over HTTP, whatever port there is |
//! | `metrics` | each is defined, and a collector gets them |
//! | `lag` | grows while a link is cut, with and without writes, and goes when it is healed |
//! | `large_reports` | the reports of the largest cluster fit a frame, and keep its problems; without processes |
//! | `dev` | a local cluster of processes that comes back, and goes |
//! | `scaling` | servers come with the traffic and leave after it, and no data goes with them |
//! | `bursts` | more requests than the queues hold: each is answered, and says what is true (P9, P11) |
//! | `threads` | a node serves with as many threads, stripes and sockets as a large machine gives it |
//! | `wan` | a request at a local level does not wait for another datacenter |
//! | `directories` | what was emptied, restored or copied answers no reads before it has caught up |
//! | `repair` | replicas become equal by themselves (P7) |
//! | `tombstones` | deletions are forgotten once every replica has seen them, and never come back |
//! | `detection` | a dead node is marked down by the others, and no other one is |
//! | `kills` | an acknowledged write survives kill -9 (P1) |
//!
//! No test asserts that something is fast, except where the promise is that a local level does not wait for another
//! datacenter; and those compare with a round trip that is slowed down on purpose.

mod bad_input;
mod setup;
mod init;

mod contexts;
mod sessions;
mod sick_nodes;
mod single;
mod transactions;
mod transactions_across;
mod typed;
mod data_types;

mod hints;
mod long_siblings;
mod in_process;
mod keyspaces;
mod keyspaces_apart;

mod calls;
mod sdk;
mod certificates;
mod topology;
mod lost_machines;
mod founders;
mod maximums;
mod divergence;
mod faults;

mod sorted_values;

mod storage;
mod released_data;
mod upgrade;

mod broken_disk;
mod corruption;
mod unwritable_log;

mod admin;
mod lag;
mod large_reports;
mod network;
mod metrics;
mod dev;
mod scaling;
mod scans;
mod indexes;
mod audit;
mod feeds;
mod backups;
mod files;
mod batches;
mod altered;
mod default_access;
mod grants;
mod residency;
mod serial;
mod leases;
mod local_reads;

mod client_limits;
mod console;
mod gateway;
mod redis;
mod languages;
mod conformance;
mod large_reads;
mod manual;

mod bulk;
mod bursts;
mod threads;

mod wan;

mod directories;
mod openapi;
mod operator;
mod repair;
mod evacuation;
mod consumers;

mod tombstones;

mod traces;

mod detection;

mod kills;

mod harness;
