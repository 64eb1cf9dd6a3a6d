// Messages about requests: in progress, done or failed.

import type { ComponentChildren } from "preact";
import type { Action } from "../hooks/useAction";
import type { Resource } from "../hooks/useResource";

/** A message from the node, which puts commands in backticks. */
export function Prose({ text }: { text: string }) {
  return <span>{text.split("`").map((part, index) => (index % 2 ? <code key={part}>{part}</code> : part))}</span>;
}

export function Loading() {
  return (
    <p class="empty" aria-busy="true">
      Loading…
    </p>
  );
}

export function Failure({ text }: { text?: string | null }) {
  return text ? (
    <p class="note bad" role="alert">
      <Prose text={text} />
    </p>
  ) : null;
}

export function Outcome({ action }: { action: Action }) {
  const text = action.busy ? "Working…" : action.message;
  return text ? (
    <p class="note neutral" role="status">
      <Prose text={text} />
    </p>
  ) : (
    <Failure text={action.error} />
  );
}

export function Loaded<T>({ from, children }: { from: Resource<T>; children: (data: T) => ComponentChildren }) {
  return (
    <>
      {from.error && (
        <p class="note bad heading" role="alert">
          <Prose text={from.error} />
          <button type="button" aria-busy={from.reloading} onClick={from.reload}>
            Try again
          </button>
        </p>
      )}
      {from.data === undefined ? !from.error && <Loading /> : children(from.data)}
    </>
  );
}
