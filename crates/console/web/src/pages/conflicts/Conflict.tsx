import { useState } from "preact/hooks";
import type { OperationResult, Page, Value } from "../../api";
import { keyName, keyOnly } from "../../bytes";
import { operate, type Scope } from "../../client";
import { secondsUntil } from "../../format";
import { useAction } from "../../hooks/useAction";
import { href } from "../../hooks/useRoute";
import { oldestFirst } from "../../lists";
import { Card } from "../../ui/Card";
import { Button } from "../../ui/controls";
import { Outcome } from "../../ui/feedback";
import { Badge } from "../../ui/status";
import { ValueView } from "../../ui/ValueView";

/** The result lives as long as the longest-lived value that it was made from. */
function remainingTtl(sources: Value[]): number | undefined {
  const longest = Math.max(...sources.map(({ expires_at }) => (expires_at ? secondsUntil(expires_at) : Infinity)));
  return Number.isFinite(longest) ? Math.max(1, Math.ceil(longest)) : undefined;
}

interface Props {
  scope: Scope;
  item: Page["items"][number];
  writable: boolean;
}

export function Conflict({ scope, item, writable }: Props) {
  const [read, setRead] = useState<OperationResult>(item);
  /** A chosen sibling, or merged text. */
  const [draft, setDraft] = useState<Value | string | null>(null);
  const action = useAction();
  const key = keyOnly(item);
  const values = oldestFirst(read.values ?? []);
  const open = values.length > 1;
  const merging = typeof draft === "string";

  async function save() {
    if (draft === null) return;
    const result = merging ? { value: draft } : { value: draft.value, value_base64: draft.value_base64 };
    await operate(scope, {
      op: "put",
      ...key,
      ...result,
      context: read.context,
      ttl: remainingTtl(merging ? values : [draft]),
    });
    setDraft(null);
    const after = await operate(scope, { op: "get", ...key }).catch(() => null);
    if (!after) return "Saved, but the key could not be read back. Search again to check it.";
    setRead(after);
    return (after.values?.length ?? 0) > 1
      ? "Saved, but another write arrived meanwhile. Resolve these values too."
      : "Saved.";
  }

  return (
    <Card
      title={keyName(key)}
      actions={
        <>
          <a href={href("data", { ...scope, ...key })}>Replicas</a>
          <Badge tone={open ? "warn" : "good"}>{open ? `${values.length} siblings` : "Resolved"}</Badge>
        </>
      }
    >
      <div class="siblings">
        {values.map((value, index) => (
          <div key={value} class={value === draft ? "sibling chosen" : "sibling"}>
            {open && (
              <div class="heading">
                <h3>
                  Value {index + 1}
                  {index === values.length - 1 && <span class="muted"> · newest</span>}
                </h3>
                {writable && (
                  <Button label={`Keep value ${index + 1}`} pressed={value === draft} onClick={() => setDraft(value)}>
                    Keep
                  </Button>
                )}
              </div>
            )}
            <ValueView value={value} />
          </div>
        ))}
      </div>
      {merging && (
        <label>
          Merged value
          <textarea
            rows={5}
            spellcheck={false}
            value={draft}
            onInput={(event) => setDraft(event.currentTarget.value)}
          />
        </label>
      )}
      {open && !writable && <p class="muted">Resolving needs a write grant for {scope.keyspace}.</p>}
      {open && writable && (
        <div class="row end">
          {draft !== null && <span class="muted">This replaces the {values.length} siblings.</span>}
          {values.every(({ value }) => value !== undefined) && (
            <Button
              pressed={merging}
              onClick={() => setDraft(merging ? null : values.map(({ value }) => value).join("\n"))}
            >
              Merge
            </Button>
          )}
          <Button kind="primary" disabled={draft === null} onClick={() => action.run(save)}>
            Save
          </Button>
        </div>
      )}
      <Outcome action={action} />
    </Card>
  );
}
