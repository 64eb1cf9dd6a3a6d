// Answers of all nodes, some of which may be missing.

import type { ComponentChildren } from "preact";
import { plural } from "../../format";
import type { Resource } from "../../hooks/useResource";
import { Loaded } from "../../ui/feedback";

export interface TopicProps {
  admin: boolean;
  everyMs: number;
}

/** The other members of a node's entry are present if `error` is null. */
export interface NodeEntry {
  node: string;
  error: string | null;
}

interface Props<Entry> {
  from: Resource<Entry[]>;
  children: (answers: Required<Entry>[]) => ComponentChildren;
}

export function Report<Entry extends NodeEntry>({ from, children }: Props<Entry>) {
  return (
    <Loaded from={from}>
      {(nodes) => {
        const missing = nodes.filter(({ error }) => error !== null);
        return (
          <>
            {missing.length > 0 && (
              <details class="note warn">
                <summary>These figures leave out {plural(missing.length, "node")} that did not answer.</summary>
                {missing.map(({ node, error }) => (
                  <p key={node}>
                    {node}: {error}
                  </p>
                ))}
              </details>
            )}
            {children(nodes.filter((node): node is Entry & Required<Entry> => node.error === null))}
          </>
        );
      }}
    </Loaded>
  );
}

export function reached(done: string, nodes: NodeEntry[]): string {
  return `${done} on ${nodes.filter(({ error }) => error === null).length} of ${plural(nodes.length, "node")}.`;
}
