// The cuts, delays and rate limits that are in force.

import type { NodeFaults, NodeOverview } from "../../api";
import { call } from "../../client";
import { useResource } from "../../hooks/useResource";
import { Failure } from "../../ui/feedback";

/** Finds changes by `atoll fault`. Each poll runs a command on the serving node. */
const POLL_MS = 30_000;

/** Reloads when `version` changes. */
export function Faults({ nodes, version }: { nodes: NodeOverview[]; version: number }) {
  const { data = [], error } = useResource(() => call("GET /v1/dev/faults"), { everyMs: POLL_MS, version });
  return (
    <>
      <ul aria-label="Active faults">
        {describe(data, nodes).map((line) => (
          <li key={line}>
            <small>{line}</small>
          </li>
        ))}
      </ul>
      <Failure text={error} />
    </>
  );
}

/** One line for each fault from one datacenter to another. The latency of `--wan` is not a fault. */
function describe(reports: NodeFaults[], nodes: NodeOverview[]): string[] {
  const dcOf = (name: string) => nodes.find(({ node }) => node === name)?.dc;
  const links = reports.flatMap(({ node: from, links }) =>
    links.flatMap((line) => {
      const [, to = "", faults = ""] = line.match(/^→ (\S+): (.*)/) ?? [];
      return faults.split(", ").flatMap((fault) => (fault.startsWith("wan ") ? [] : { from, to, fault }));
    }),
  );
  function side(names: string[]) {
    const [distinct, dc] = [new Set(names), dcOf(names[0] ?? "")];
    const isWhole = nodes.every((node) => node.dc !== dc || node.state !== "up" || distinct.has(node.node));
    return isWhole && dc ? dc : [...distinct].join(", ");
  }
  const groups = Map.groupBy(links, ({ from, to, fault }) => `${dcOf(from)} ${dcOf(to)} ${fault}`);
  return [...groups.values()].map(
    (group) => `${side(group.map(({ from }) => from))} → ${side(group.map(({ to }) => to))}: ${group[0]?.fault}`,
  );
}
