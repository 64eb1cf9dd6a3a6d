// What operators ask first: can I write, who is slow, and how far behind is the other region?

import type { Overview } from "../../api";
import { bytes, code, micros, millis, plural } from "../../format";
import { highest, sum } from "../../lists";
import { Stat, toneOfShare } from "../../ui/status";
import { isUnknown } from "./visibility";

export function Answers({ overview }: { overview: Overview }) {
  const { nodes } = overview;
  const up = nodes.filter(({ state }) => state === "up").length;
  const slowest = highest(nodes, (node) => node.p99_us);
  return (
    <div class="tiles">
      <Writable {...overview} />
      <Stat
        label="Nodes up"
        value={`${up} of ${nodes.length}`}
        tone={up < nodes.length ? "warn" : undefined}
        note={`holding ${bytes(sum(nodes, (node) => node.data_bytes ?? 0))}`}
      />
      <Stat
        label="Slowest node"
        value={slowest?.node ?? "–"}
        note={slowest ? `${micros(slowest.p99_us)} at p99` : "no requests"}
      />
      <Lag {...overview} />
    </div>
  );
}

function Writable(overview: Overview) {
  const { dcs, quotas, serial_failures = "some serial keyspaces fail" } = overview;
  const shares = dcs.flatMap(({ levels }) => levels.find(({ level }) => level === "LOCAL_QUORUM")?.share ?? []);
  const able = shares.filter((share) => share === 1).length;
  const failing = dcs
    .filter((dc) => dc.up > 0 && (dc.serial_share ?? 1) < 1 && !isUnknown(overview, dc, "QUORUM"))
    .map(({ dc }) => code(dc));
  const unknown = dcs.filter((dc) => isUnknown(overview, dc, "LOCAL_QUORUM")).map(({ dc }) => code(dc));
  if (able > 0 && failing.length > 0)
    return <Stat label="Writable" value="Partly" note={`${serial_failures} in ${failing.join(", ")}`} tone="bad" />;
  if (able > 0 && able === shares.length && quotas === "full")
    return <Stat label="Writable" value="Partly" note="a keyspace is at its quota" tone="warn" />;
  const value = able === dcs.length ? "Everywhere" : `${able} of ${shares.length}`;
  const note = able === dcs.length ? "at LOCAL_QUORUM" : "datacenters, at LOCAL_QUORUM";
  if (able < shares.length && unknown.length > 0)
    return <Stat label="Writable" value={`At least ${value}`} note={`unknown in ${unknown.join(", ")}`} tone="warn" />;
  return <Stat label="Writable" value={value} note={note} tone={toneOfShare(able / shares.length)} />;
}

function Lag({ links, dcs, replication }: Overview) {
  const label = "Worst replication lag";
  const worst = highest(links, (link) => link.lag_ms);
  const broken = highest(links, (link) => (link.state === "down" ? (link.lag_ms ?? 0) : null));
  if (broken && (!broken.lag_ms || broken.lag_ms === worst?.lag_ms))
    return (
      <Stat
        label={label}
        value={broken.lag_ms ? millis(broken.lag_ms) : "Interrupted"}
        tone="bad"
        note={`${code(broken.from)} cannot reach ${code(broken.to)}`}
      />
    );
  if (!worst) return <Stat label={label} value="–" note={plural(dcs.length, "datacenter")} />;
  const report = replication.find(({ from, to }) => from === worst.from && to === worst.to);
  const value = `${report?.lag_is_upper_bound ? "≤ " : ""}${millis(worst.lag_ms)}`;
  return (
    <Stat label={label} value={value} tone={broken && "bad"} note={`${code(worst.to)} behind ${code(worst.from)}`} />
  );
}
