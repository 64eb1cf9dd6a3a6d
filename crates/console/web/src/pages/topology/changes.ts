// The kinds of topology change: their fields, and their form in the API.

import type { TopologyChanges, TopologyDocument } from "../../api";
import type { Fields } from "../../ui/controls";

export interface Change {
  option: keyof TopologyChanges;
  value: string;
  text: string;
  /** A sentence about the data that it deletes. */
  loss?: string;
}

/** A choice if it has `options`, and text otherwise. */
interface Field {
  name: string;
  label: string;
  example?: string;
  options?: (topology: TopologyDocument) => string[];
}

interface Kind {
  fields: Field[];
  change: (fields: Fields) => Change;
}

const NODE: Field = { name: "node", label: "Node", options: ({ nodes }) => nodes.map(({ node }) => node) };
const DC: Field = { name: "dc", label: "Datacenter", example: "eu" };

export const KINDS: Record<string, Kind> = {
  "Change a weight": {
    fields: [NODE, { name: "weight", label: "Weight", example: "2, or 0 to drain" }],
    change: ({ node, weight }) => ({
      option: "weigh",
      value: `${node}=${weight}`,
      text: `Set the weight of ${node} to ${weight}`,
    }),
  },
  "Add a node": {
    fields: [
      DC,
      { name: "rack", label: "Rack", example: "a" },
      { name: "node", label: "Name", example: "eu-4" },
      { name: "address", label: "Address", example: "10.0.0.4:7400" },
    ],
    change: ({ dc, rack, node, address }) => ({
      option: "add",
      value: `${dc}/${rack}/${node}=${address}`,
      text: `Add ${node} at ${address} to rack ${rack} of ${dc}`,
    }),
  },
  "Remove a node": {
    fields: [NODE],
    change: ({ node = "" }) => ({ option: "remove", value: node, text: `Remove ${node}` }),
  },
  "Add a datacenter": {
    fields: [DC],
    change: ({ dc = "" }) => ({ option: "add_dc", value: dc, text: `Add the datacenter ${dc}` }),
  },
  "Change a replication factor": {
    fields: [
      { name: "keyspace", label: "Keyspace", example: "default" },
      DC,
      { name: "factor", label: "Replicas", example: "3" },
    ],
    change: ({ keyspace, dc, factor }) => ({
      option: "factor",
      value: `${keyspace}:${dc}=${factor}`,
      text: `Set the replication factor of ${keyspace} in ${dc} to ${factor}`,
      loss: Number(factor) === 0 ? `The copy of ${keyspace} in ${dc} is deleted.` : undefined,
    }),
  },
  "Restore earlier weights": {
    fields: [{ name: "epoch", label: "Epoch", options: ({ earlier }) => earlier.map(String) }],
    change: ({ epoch = "" }) => ({ option: "revert", value: epoch, text: `Restore the weights of epoch ${epoch}` }),
  },
};

/** Adds a change, in place of an earlier one to the same setting. */
export function stage(staged: Change[], change: Change): Change[] {
  const setting = ({ option, value }: Change) => (option === "revert" ? option : `${option} ${value.split("=")[0]}`);
  return [...staged.filter((other) => setting(other) !== setting(change)), change];
}

export function combine(staged: Change[]): TopologyChanges {
  const changes: TopologyChanges = {};
  for (const { option, value } of staged) {
    if (option === "revert") changes.revert = Number(value);
    else changes[option] = [...(changes[option] ?? []), value];
  }
  return changes;
}
