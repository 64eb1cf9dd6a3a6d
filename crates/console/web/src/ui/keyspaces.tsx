// The choice of a keyspace and a consistency level, which is kept in the URL.

import type { ComponentChildren } from "preact";
import type { Keyspace } from "../api";
import { call, type Scope } from "../client";
import { useResource } from "../hooks/useResource";
import { useRoute } from "../hooks/useRoute";
import type { Level } from "../routes";
import { Select } from "./controls";
import { Failure, Loaded } from "./feedback";

const LEVELS: Level[] = ["ONE", "LOCAL_QUORUM", "QUORUM", "EACH_QUORUM", "ALL"];

export interface Choice {
  all: Keyspace[];
  chosen: Keyspace;
  scope: Scope;
}

/** How concurrent writes are handled. A merged keyspace stores siblings, but shows only their merged value. */
export function conflictMode({ conflict, data_types }: Keyspace): string {
  return data_types ? "merged" : conflict;
}

export function WithKeyspace({ dc, children }: { dc: string; children: (choice: Choice) => ComponentChildren }) {
  const { params, link } = useRoute();
  const list = useResource(() => call("GET /v1/keyspaces"), { everyMs: 10_000 });
  return (
    <Loaded from={list}>
      {({ keyspaces: all }) => {
        const named = all.find(({ name }) => name === (params.keyspace ?? "default"));
        const chosen = params.keyspace ? named : (named ?? all[0]);
        if (all.length === 0) return <p class="card empty">You have no grant for any keyspace.</p>;
        if (!chosen) {
          return (
            <div class="card">
              <Failure text={`The keyspace ${params.keyspace} does not exist, or you have no grant for it.`} />
              <a href={link({ keyspace: undefined })}>Show the other keyspaces</a>
            </div>
          );
        }
        const level =
          LEVELS.find((level) => level === params.level) ?? (chosen.replication_factor[dc] ? "LOCAL_QUORUM" : "QUORUM");
        return children({ all, chosen, scope: { keyspace: chosen.name, level } });
      }}
    </Loaded>
  );
}

export function KeyspaceSelect({ all, chosen }: Choice) {
  const { change } = useRoute();
  return (
    <Select
      label="Keyspace"
      options={all.map(({ name }) => name)}
      value={chosen.name}
      onChange={(keyspace) =>
        change({ keyspace, index: undefined, prefix: undefined, key: undefined, key_base64: undefined })
      }
    />
  );
}

export function LevelSelect({ level }: Scope) {
  const { change } = useRoute();
  return <Select label="Level" options={LEVELS} value={level} onChange={(level) => change({ level })} />;
}
