// The part of the HTTP API (docs/clients/http.md) that the console uses. Types only.
//
// Files: /console/ (index.html), /console/app.js, /console/app.css and /console/NOTICES.txt. Pages are routed by the URL fragment.
// Their content security policy allows scripts, styles and requests of the same origin, `data:` images, and nothing inline.
//
// Login:
// 1. `atoll console` opens /console/#login=TOKEN. The token works once, for a minute.
// 2. `POST /v1/console/session` with `Authorization: Bearer TOKEN`, or with a client password instead, returns a session token.
// 3. All other requests send that token as `Authorization: Bearer`. There are no cookies.
// 4. A 401 means that the session has ended: by logout, expiry, revocation of its password, or a restart of the node that holds it.
//
// Request bodies other than values are JSON, and unknown fields or parameters are refused. Errors are a `Problem`. Times are RFC 3339.
// In a query, percent-encode the bytes of a key.

/** `who` is any `login`, a `read` or `write` grant for the keyspace, or an `admin`. A reply of `null` is a 204. */
export interface Routes {
  "POST /v1/console/session": { who: "link or password"; reply: Session & { token: string } };
  "GET /v1/console/session": { who: "login"; reply: Session };
  "DELETE /v1/console/session": { who: "login"; reply: null };

  /** The only route meant to be polled every second. It takes up to a second while a node is silent. */
  "GET /v1/admin/overview": { who: "login"; reply: Overview };
  /** Changes only with `Overview.epoch`. */
  "GET /v1/admin/topology": { who: "login"; reply: Topology };
  "GET /v1/admin/moves": { who: "login"; reply: Moves };
  /** Changes nothing. */
  "POST /v1/admin/topology/plan": { who: "admin"; body: Changes; reply: Plan };
  /** `confirm` is the cluster's name, and `epoch` that of the plan (409 `stale-plan` if it has passed). Data moves afterwards. */
  "POST /v1/admin/topology/apply": { who: "admin"; body: { changes: Changes; epoch: number; confirm: string }; reply: Topology };
  "POST /v1/admin/moves/pause": { who: "admin"; reply: Topology };
  "POST /v1/admin/moves/resume": { who: "admin"; reply: Topology };
  /** Empty unless `atoll scale set` was used. */
  "GET /v1/admin/scaling": { who: "login"; reply: DcScaling[] };

  "GET /v1/keyspaces": { who: "login"; reply: { keyspaces: Keyspace[] } };
  /** Changes only with `Overview.epoch`. */
  "GET /v1/admin/keyspaces/{keyspace}/ring": { who: "read"; query: { limit?: number }; reply: Ring };
  /** Scans a sample of the keys, so do not poll it. */
  "GET /v1/admin/keyspaces/{keyspace}/usage": { who: "read"; reply: Usage };
  "GET /v1/admin/keyspaces/{keyspace}/replicas": { who: "read"; query: { key: string }; reply: Replicas };
  "GET /v1/keyspaces/{keyspace}/scan": { who: "read"; query: ScanQuery; reply: Page };
  /** A write with the `context` of a read resolves its siblings. A serial key needs `If-Match` instead. */
  "PUT /v1/keyspaces/{keyspace}/keys": { who: "write"; query: WriteQuery & { ttl?: number; flags?: number }; body: Blob; reply: null };
  "DELETE /v1/keyspaces/{keyspace}/keys": { who: "write"; query: WriteQuery; reply: null };
  /** Reads any key as JSON. Check `failed`. */
  "POST /v1/keyspaces/{keyspace}/batch": {
    who: "read";
    query: { level?: Level; timeout?: string; types?: boolean };
    body: { operations: (Key & { op: "get" })[] };
    reply: { failed: number; results: OperationResult[] };
  };

  "GET /v1/admin/repair": { who: "login"; reply: PerNode<Repair> };
  "POST /v1/admin/repair/start": { who: "admin"; reply: PerNode<Repair> };
  "POST /v1/admin/repair/pause": { who: "admin"; reply: PerNode<Repair> };
  "GET /v1/admin/hints": { who: "login"; reply: PerNode<Hints> };
  "POST /v1/admin/hints/replay": { who: "admin"; reply: PerNode<Hints> };
  /** `target` is a node, and `confirm` repeats it. */
  "POST /v1/admin/hints/drop": { who: "admin"; body: { target: string; confirm: string }; reply: PerNode<Hints> };
  "GET /v1/admin/tombstones": { who: "login"; reply: PerNode<Tombstones> };
  "GET /v1/admin/storage": { who: "login"; reply: { nodes: NodeStorage[] } };
  "GET /v1/admin/certificates": { who: "login"; reply: PerNode<Certificate> };

  "GET /v1/admin/access": { who: "admin"; reply: Access };
  /** Reads the logs of all nodes, so do not poll it. */
  "GET /v1/admin/audit": { who: "admin"; query: AuditQuery; reply: Audit };
  "GET /v1/admin/top": { who: "admin"; reply: Top };

  // These exist only if `Session.dev` is true. `target`, `one` and `other` are nodes or datacenters.
  /** `confirm` repeats `target`. The node that serves the console, and its datacenter, are refused. */
  "POST /v1/dev/kill": { who: "admin"; body: { target: string; confirm: string }; reply: Done };
  "POST /v1/dev/start": { who: "admin"; body: { target: string }; reply: Done };
  /** Without `other`, the links to all other nodes. */
  "POST /v1/dev/cut": { who: "admin"; body: { one: string; other?: string }; reply: Done };
  /** `delay_ms`, from 1 to 2000, is added in each direction. */
  "POST /v1/dev/delay": { who: "admin"; body: { one: string; other?: string; delay_ms: number }; reply: Done };
  /** `kbit_per_second`, at least 100, is what each node can send to the other side. */
  "POST /v1/dev/rate": { who: "admin"; body: { one: string; other?: string; kbit_per_second: number }; reply: Done };
  /** Clears cuts, delays and rate limits. It starts no nodes. */
  "POST /v1/dev/heal": { who: "admin"; reply: Done };
  /** As `atoll dev add`: a name such as `eu-4` selects the datacenter, and the default is the smallest one. */
  "POST /v1/dev/add": { who: "admin"; body: { node?: string }; reply: Done };
  /** About 100 requests per second from all datacenters, on expiring keys `console-load/…` in `default`. Up to 600 s; 0 stops it. */
  "POST /v1/dev/load": { who: "admin"; body: { seconds: number }; reply: Load };
  "GET /v1/dev/load": { who: "admin"; reply: Load };
}

export interface Problem {
  title: string;
  status: number;
  /** Such as `unauthenticated`, `denied`, `invalid-request`, `stale-plan`, `cross-site` or `unknown-host`. */
  code: string;
  /** Cause and fix, for people. */
  detail: string;
  may_have_applied: boolean;
}

export interface Session {
  /** The name of the admin certificate, or of the client. */
  name: string;
  admin: boolean;
  cluster: string;
  /** The node that serves the console, and its datacenter. */
  node: string;
  dc: string;
  dev: boolean;
  expires_in_seconds: number;
}

export type Level = "ONE" | "LOCAL_QUORUM" | "QUORUM" | "EACH_QUORUM" | "ALL";

/** The cluster as the answering node sees it: nodes behind a cut link are `down`. */
export interface Overview {
  cluster: string;
  node: string;
  epoch: number;
  /** Unix time of the sample. All callers share a sample, so it can repeat. */
  sampled_at_ms: number;
  /** How often there is a new sample: 1000, or more in a large cluster. */
  interval_ms: number;
  /** `unavailable`: LOCAL_QUORUM fails for some keys in some datacenter. */
  health: "ok" | "degraded" | "unavailable";
  /** `full`: the storage quota of some keyspace refuses writes. It does not affect `health`. */
  quotas: "ok" | "full";
  /** One sentence. */
  summary: string;
  /** The worst first, and at most 50. */
  problems: ClusterProblem[];
  problems_omitted: number;
  /** All problems, combined by code. Present with more than 64 nodes. */
  problem_groups?: ClusterProblem[];
  /** Which serial keyspaces fail in a running datacenter, as the start of a sentence. Absent if none does. */
  serial_failures?: string;
  /** Absent if a node of an older release answers, as behind a load balancer during an upgrade. */
  residency?: Residency[];
  requests: Requests | null;
  dcs: Dc[];
  /** One for each ordered pair of different datacenters. */
  links: Link[];
  replication: DcReplication[];
  nodes: NodeOverview[];
  /** Partitions that are changing owners. */
  moving: number;
  paused: boolean;
}

export interface Residency {
  keyspace: string;
  /** The datacenters that may store the keyspace. */
  datacenters: string[];
  state: "holds" | "adopting";
  /** The nodes in other datacenters whose files may still contain the keyspace. */
  unclean_nodes: string[];
}

/** Commands in `detail` and `remedy` are in backticks. */
export interface ClusterProblem {
  /** Such as `node-down` or `disk-full`; docs/reference/status.md lists them. */
  code: string;
  severity: "degraded" | "notice";
  /** The node, datacenter, link or cluster. */
  subject: string;
  detail: string;
  remedy: string | null;
  since_ms: number | null;
}

/** Requests between the last two samples. It is null in the first sample, and where no node answers. */
export interface Requests {
  reads: Rate;
  writes: Rate;
}

/** Percentiles are of successful requests, estimated from histograms; null without any. */
export interface Rate {
  per_second: number;
  errors_per_second: number;
  p50_us: number | null;
  p95_us: number | null;
  p99_us: number | null;
}

export interface Availability {
  /** The share of partitions, from 0 to 1, that clients can use in the worst keyspace; null if there are too few replicas. */
  share: number | null;
  /** Present if the level fails in some keyspaces, but works in others. */
  keyspaces?: { working: number; failing: number };
}

export interface Dc {
  dc: string;
  nodes: number;
  /** Nodes that are not `down`. */
  up: number;
  levels: ({ level: Level } & Availability)[];
  serial_share: number | null;
  requests: Requests | null;
}

export interface Link {
  from: string;
  to: string;
  /** `partial`: some running nodes are not connected. `unknown`: no node of `from` answers. */
  state: "up" | "partial" | "down" | "unknown";
  rtt_us: number | null;
  /** How far `to` is behind the writes of `from`. */
  lag_ms: number | null;
  bytes_per_second: number | null;
}

/** The figures cover the nodes of `from` that have reported, and are null if none has. */
export interface DcReplication {
  from: string;
  to: string;
  lag_ms: number | null;
  lag_is_upper_bound: boolean;
  backlog_hints: number | null;
  queued_bytes: number | null;
  sent_bytes: number | null;
  uncompressed_bytes: number | null;
  bytes_per_second: number | null;
  /** Null without a limit. */
  bytes_per_second_max: number | null;
  /** Null if the backlog is not shrinking. */
  catch_up_ms: number | null;
  detours: string[];
  unreachable_nodes: string[];
  /** The nodes of `from` that have not reported. */
  unknown_nodes: string[];
}

export interface NodeOverview {
  node: string;
  dc: string;
  rack: string;
  /** `silent`: it has not answered in time, but is not marked down yet. */
  state: "up" | "silent" | "down";
  version: string | null;
  /** The commit of its build, if known. */
  commit?: string;
  uptime_seconds: number | null;
  data_bytes: number | null;
  requests_per_second: number | null;
  p99_us: number | null;
}

export interface Topology {
  cluster: string;
  epoch: number;
  partitions: number;
  votes_needed: number;
  moving: number;
  paused: boolean;
  /** Epochs that `Changes.revert` can return to, the latest first. */
  earlier: number[];
  nodes: {
    node: string;
    dc: string;
    rack: string;
    address: string | null;
    /** The weight; a standard node has 1. */
    capacity: number;
    data: "none" | "some" | "lost";
    voter: boolean;
    added: number | null;
  }[];
  factor_changes?: { keyspace: string; replication_factor: Record<string, number>; stage: string }[];
}

export interface Moves {
  /** Partitions left, including those of replication factor changes. Progress is its decline: the cluster keeps no total. */
  remaining: number;
  paused: boolean;
  /** What the moves are waiting for, with the remedy. */
  obstacle: string | null;
  /** Partitions that are being copied, and those that are copied and about to change owners. */
  transfers: { dc: string; from: string; to: string; copying: number; switching: number }[];
}

/** The options of `atoll topology plan`, in the same syntax. */
export interface Changes {
  add_dc?: string[];
  /** `DC/RACK/NODE=HOST:PORT` */
  add?: string[];
  /** `NODE=WEIGHT` */
  weigh?: string[];
  remove?: string[];
  /** `KEYSPACE:DC=N` */
  factor?: string[];
  revert?: number;
}

export interface Plan {
  epoch: number;
  /** Partition replicas that move, the fewest possible, and all that exist. */
  moves: number;
  moves_least: number;
  replicas: number;
  bytes: number;
  bytes_between_dcs: number;
  seconds: number;
  speed_is_known: boolean;
  nodes: {
    node: string;
    dc: string;
    partitions: number;
    partitions_after: number;
    bytes: number;
    bytes_most: number;
    bytes_after: number;
    disk_free: number | null;
    busy_percent: number | null;
    busy_percent_most: number | null;
  }[];
  links: { from: string; to: string; partitions: number; bytes: number }[];
  /** The losses that LOCAL_QUORUM survives. */
  survives: { dc: string; now: Survives | null; after: Survives | null }[];
}

export interface Survives {
  nodes: number;
  racks: number;
}

/** `demand` and `capacity` are in thousandths of a server; `load` and `disk_used` in thousandths. */
export interface DcScaling {
  dc: string;
  objective_ms: number;
  per_rack_min: number;
  per_rack_max: number;
  paused: string | null;
  decided_by: string | null;
  decision: string | null;
  trouble: string | null;
  demand: number | null;
  capacity: number | null;
  nodes: {
    node: string;
    load: number | null;
    requests_per_second: number | null;
    refused_per_second: number | null;
    p99_us: number | null;
    disk_used: number | null;
  }[];
  servers: { request: number; rack: string; stage: "ordered" | "joined" | "leaving" | "ending"; since: string }[];
  announced: { from: string; to: string; demand: number }[];
  /** The oldest first. */
  changes: { at: string; change: "more" | "fewer" | "failed" | "paused"; servers: number; why: string }[];
}

export interface Keyspace {
  name: string;
  /** `siblings`, `lww` or `serial`. */
  conflict: string;
  data_types: boolean;
  replication_factor: Record<string, number>;
  ttl_seconds: number | null;
  record_bytes_max: number;
  grouping: string | null;
  writable: boolean;
  quota_bytes: number | null;
  size: { bytes: number; keys: number; dead_bytes: number; dead_keys: number; is_full: boolean } | null;
}

export interface Ring {
  keyspace: string;
  partitions: number;
  epoch: number;
  /** `share` is the weight, and `leads` counts the partitions where the node is the first replica. */
  nodes: { dc: string; node: string; rack: string; capacity: number; share: number; partitions: number; leads: number }[];
  /** Datacenters with replicas. `owners[partition]` has indices into `nodes`, and `moving` has partitions. `limit` truncates `owners`. */
  dcs: { dc: string; owners: number[][]; moving: number[] }[];
}

export interface Usage {
  keyspace: string;
  keys: number;
  bytes: number;
  /** The share that was counted; below 1, the totals are estimates. */
  counted: number;
  largest_groups: { group: string; keys: number; bytes: number }[];
}

export interface Replicas {
  token: string;
  partition: number;
  replicas: Replica[];
  fallbacks: string[];
  agree: boolean;
  without_local_quorum: string[];
}

/** The `bytes` of a deletion are null. */
export type Replica = { dc: string; node: string; rack: string; serves_local_quorum: boolean; rtt_us: number | null } & (
  | { state: "present"; digest: string; versions: { dot: string; written_at: string; bytes: number | null }[] }
  | { state: "absent" }
  | { state: "unreachable"; reason: string }
);

export interface ScanQuery {
  timeout?: string;
  prefix?: string;
  limit?: number;
  cursor?: string;
  level?: Level;
  keys_only?: boolean;
  /** Of the up to `limit` keys of a page, returns only those with siblings. Not with `keys_only`. */
  siblings_only?: boolean;
}

/** Continue until `cursor` is null, even after an empty page. */
export interface Page {
  items: (Key & { values?: Value[]; context?: string })[];
  cursor: string | null;
}

/** Exactly one of the two: base64 is for bytes that are not UTF-8. */
export interface Key {
  key?: string;
  key_base64?: string;
}

export interface Content {
  value?: string;
  value_base64?: string;
}

export interface CollectionElement extends Content {
  field?: string;
  field_base64?: string;
  score?: string;
}

/** A string, or a Redis collection with `type` and `elements`. */
export interface Value extends Content {
  type?: "hash" | "set" | "list" | "zset";
  elements?: CollectionElement[];
  /** The memcached flags, unless they are 0. */
  flags?: number;
  written_at: string;
  expires_at?: string;
}

export interface WriteQuery {
  key: string;
  level: Level;
  timeout: string;
  context?: string;
}

export interface OperationResult {
  values?: Value[];
  context?: string;
  /** Only in a serial keyspace. */
  version?: number;
  error?: Problem;
}

export type PerNode<Facts> = ({ node: string; dc: string } & (({ error: null } & Facts) | { error: string }))[];

export interface Repair {
  paused: boolean;
  cycle_seconds: number;
  pending: number;
  last_round_seconds: number | null;
  compared: number;
  differed: number;
  records_fetched: number;
  records_sent: number;
  wire_bytes: number;
  failed: number;
  wrong_trees: number;
}

export interface Hints {
  waiting: { target: string; hints: number; bytes: number; oldest_seconds: number }[];
  /** For each target. */
  bytes_max: number;
  written: number;
  delivered: number;
  superseded: number;
  expired: number;
  dropped: number;
  overflowed: number;
}

export interface Tombstones {
  purge_after_seconds: number;
  waiting: number;
  bytes: number;
  oldest_seconds: number | null;
  purged: number;
  obstacles: { node: string; reason: string; keys: number; since_seconds: number }[];
}

export type NodeStorage = { node: string; dc: string } & (({ state: "up" } & Engine) | { state: "silent"; reason: string });

/** A subset of `atoll status --storage -o json`. */
export interface Engine {
  disk_bytes: number | null;
  disk_free_bytes: number | null;
  levels: { files: number; bytes: number }[];
  value_files: { files: number; bytes: number };
  value_live_bytes: number;
  memtable_bytes: number;
  wal_bytes: number;
  written_bytes: number;
  flushes: { units: number; bytes: number };
  compactions: { units: number; bytes: number };
  stalls: number;
  write_amplification_per_mille: number;
  space_amplification_per_mille: number;
  cache: { bytes: number; block_hits: number; block_misses: number; value_hits: number; value_misses: number };
  scrub: { cycles: number; found: number; mended: number; damaged: number; unmendable: number };
  syncs: { kind: "log" | "table" | "values" | "manifest" | "other"; since_start: SyncTimes; last_minute: SyncTimes }[];
}

export interface SyncTimes {
  count: number;
  p50_us: number;
  p99_us: number;
  max_us: number;
}

export interface Certificate {
  /** Of the node's own certificate. */
  expires_at: string | null;
  /** The node's conditions about any certificate, with their remedies. */
  warnings: string[];
}

export interface Done {
  message: string;
}

export interface Load {
  /** 0 if no load is running. */
  seconds_left: number;
}

export interface Access {
  default_access: "open" | "closed";
  keyspaces: KeyspaceAccess[];
  clients: ClientAccess[];
}

export interface KeyspaceAccess {
  name: string;
  open: boolean;
  grants: { client: string; right: "read" | "write" | "administer" }[];
}

export interface ClientAccess {
  name: string;
  passwords: { id: string; created_at: string }[];
  /** Requests per second on each node. */
  rate_limit: number | null;
}

/** Why a node's part of a merged report is missing or incomplete. */
export interface NodeProblem {
  node: string;
  detail: string;
}

export interface AuditQuery {
  /** Exclusive. */
  until?: string;
  caller?: string;
  /** A prefix. */
  action?: string;
  object?: string;
  outcome?: string;
  limit?: number;
}

export interface Audit {
  /** The newest first. */
  records: AuditRecord[];
  more: boolean;
  problems: NodeProblem[];
}

export interface AuditRecord {
  time: string;
  id: string;
  node: string;
  caller: string | null;
  role: "admin" | "client" | "node" | null;
  address: string | null;
  protocol: string;
  action: string;
  object: string | null;
  details: Record<string, string>;
  outcome: "ok" | "failed" | "denied" | "unknown" | "started";
  error: string | null;
  /** Above 1 for aggregated refusals. */
  count: number;
}

export interface Traffic {
  name: string;
  reads_per_second: number;
  writes_per_second: number;
}

/** Each list starts with the busiest. */
export interface Top {
  clients: (Traffic & { refused_per_second: number; failed_per_second: number; in_flight: number; rate_limit: number | null })[];
  keyspaces: Traffic[];
  /** `key` is escaped for display. */
  keys: { keyspace: string; key: string; requests_per_second: number }[];
  problems: NodeProblem[];
}
