// States, always shown by a word or shape as well as by colour.

import type { ComponentChildren } from "preact";
import type { Overview } from "../api";
import { markDatacenters } from "../format";
import { Prose } from "./feedback";

export type Tone = "good" | "warn" | "bad" | "neutral";

export const TONES = { up: "good", silent: "warn", partial: "warn", down: "bad", unknown: "neutral" } as const;

export const HEALTH = {
  ok: { tone: "good", label: "Healthy" },
  full: { tone: "warn", label: "Keyspace full" },
  degraded: { tone: "warn", label: "Degraded" },
  // The word of `atoll status`. The summary says what fails.
  unavailable: { tone: "bad", label: "Degraded" },
  unknown: { tone: "neutral", label: "Unknown" },
} as const;

/** The state to display. A full keyspace refuses writes even if the cluster is healthy. */
export function healthOf({ health, quotas }: Overview): keyof typeof HEALTH {
  if (health === "ok") return quotas === "full" ? "full" : "ok";
  return health === "degraded" || health === "unavailable" ? health : "unknown";
}

export function toneOfShare(share: number): Tone {
  if (share >= 1) return "good";
  return share > 0 ? "warn" : "bad";
}

export function Badge({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function Health({ overview }: { overview: Overview }) {
  const { summary, node, problems, dcs } = overview;
  const cutOff = problems.filter(({ code }) => code === "dc-cut-off");
  return (
    <>
      <p class={`health ${HEALTH[healthOf(overview)].tone}`} role="status">
        <Prose text={markDatacenters(summary, dcs)} />
      </p>
      {cutOff.map(({ subject }) => (
        <p key={subject} class="note warn">
          This is the view from <code>{node}</code>. Other nodes reach <code>{subject}</code>, so a link is probably
          broken, and <code>{subject}</code> may be serving its own clients.
        </p>
      ))}
    </>
  );
}

export function Stat({ label, value, note, tone }: { label: string; value: string; note?: string; tone?: Tone }) {
  return (
    <div class={`stat ${tone ?? ""}`}>
      <span class="muted">{label}</span>
      <strong class={value.length > 20 ? "long" : undefined}>{value}</strong>
      <span class="muted">{note && <Prose text={note} />}</span>
    </div>
  );
}
