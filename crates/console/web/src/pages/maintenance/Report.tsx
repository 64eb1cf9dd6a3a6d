// Answers of all nodes, some of which may be missing.

import type { ComponentChildren } from "preact";
import type { PerNode } from "../../api";
import { plural } from "../../format";
import type { Resource } from "../../hooks/useResource";
import { Loaded } from "../../ui/feedback";

export interface TopicProps {
  admin: boolean;
  everyMs: number;
}

type Answer<Facts> = { node: string; dc: string; error: null } & Facts;

interface Props<Facts> {
  from: Resource<PerNode<Facts>>;
  children: (answers: Answer<Facts>[]) => ComponentChildren;
}

export function Report<Facts>({ from, children }: Props<Facts>) {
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
            {children(nodes.filter((node): node is Answer<Facts> => node.error === null))}
          </>
        );
      }}
    </Loaded>
  );
}

export function reached(done: string, nodes: PerNode<unknown>): string {
  return `${done} on ${nodes.filter(({ error }) => error === null).length} of ${plural(nodes.length, "node")}.`;
}
