import { useState } from "preact/hooks";
import type { BatchResult, Page, Value } from "../../api";
import { contentOf, type EditableText, editableText, keyName, keyOnly } from "../../bytes";
import type { Scope } from "../../client";
import { useAction } from "../../hooks/useAction";
import { href } from "../../hooks/useRoute";
import { readKey, writeKey } from "../../keys";
import { oldestFirst } from "../../lists";
import { Card } from "../../ui/Card";
import { Button } from "../../ui/controls";
import { Outcome } from "../../ui/feedback";
import { Badge } from "../../ui/status";
import { TextEditor } from "../../ui/TextEditor";
import { ValueView } from "../../ui/ValueView";

interface Props {
  scope: Scope;
  item: Page["items"][number];
  writable: boolean;
}

export function Conflict({ scope, item, writable }: Props) {
  const [read, setRead] = useState<BatchResult>(item);
  /** A chosen sibling, or merged text. */
  const [draft, setDraft] = useState<Value | EditableText | null>(null);
  const action = useAction();
  const key = keyOnly(item);
  const values = oldestFirst(read.values ?? []);
  const open = values.length > 1;
  const merging = draft !== null && "text" in draft;
  // Flags tell memcached clients how a value is encoded.
  const merged = new Set(values.map(({ flags }) => flags)).size === 1 ? editableText(values) : undefined;

  async function save() {
    if (draft === null) return;
    if (merging) await writeKey(scope, key, read, contentOf(draft), values);
    else await writeKey(scope, key, read, draft, [draft]);
    setDraft(null);
    const after = await readKey(scope, key).catch(() => null);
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
      {merging && <TextEditor label="Merged value" draft={draft} onChange={setDraft} />}
      {open && !writable && <p class="muted">Resolving needs a write grant for {scope.keyspace}.</p>}
      {open && writable && (
        <div class="row end">
          {draft !== null && <span class="muted">This replaces the {values.length} siblings.</span>}
          {merged && (
            <Button pressed={merging} onClick={() => setDraft(merging ? null : merged)}>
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
