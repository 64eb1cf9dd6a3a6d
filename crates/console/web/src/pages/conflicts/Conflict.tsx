import { useState } from "preact/hooks";
import type { BatchResult, Page, Value } from "../../api";
import { contentOf, type EditableText, editableText, keyId, keyName, keyOnly } from "../../bytes";
import type { Scope } from "../../client";
import { useAction } from "../../hooks/useAction";
import { useDraft } from "../../hooks/useDraft";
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

/** Keeps the read that the text was made from, so that saving it later cannot replace an unseen sibling. */
interface MergeDraft {
  read: BatchResult;
  text: EditableText;
}

export function Conflict({ scope, item, writable }: Props) {
  const key = keyOnly(item);
  const [latest, setLatest] = useState<BatchResult>(item);
  const [edited, setEdited] = useDraft<MergeDraft>("conflicts", scope.keyspace, keyId(key));
  const [choice, setChoice] = useState<Value | "merge" | null>(edited ? "merge" : null);
  const action = useAction();
  const read = edited?.read ?? latest;
  const values = oldestFirst(read.values ?? []);
  const open = values.length > 1;
  const merging = choice === "merge";
  // Flags tell memcached clients how a value is encoded.
  const merged = new Set(values.map(({ flags }) => flags)).size === 1 ? editableText(values) : undefined;
  const text = edited?.text ?? merged;

  function reset() {
    setEdited(undefined);
    setChoice(null);
  }

  async function save() {
    if (choice === null) return;
    if (choice !== "merge") await writeKey(scope, key, read, choice, [choice]);
    else if (text) await writeKey(scope, key, read, contentOf(text), values);
    reset();
    const after = await readKey(scope, key).catch(() => null);
    if (!after) return "Saved, but the key could not be read back. Search again to check it.";
    setLatest(after);
    return (after.values?.length ?? 0) > 1
      ? "Saved, but another write arrived meanwhile. Resolve these values too."
      : "Saved.";
  }

  return (
    <Card
      title={keyName(key)}
      step={choice !== null}
      actions={
        <>
          <a href={href("data", { ...scope, ...key })}>Replicas</a>
          <Badge tone={open ? "warn" : "good"}>{open ? `${values.length} siblings` : "Resolved"}</Badge>
        </>
      }
    >
      <div class="siblings">
        {values.map((value, index) => (
          <div key={value} class={value === choice ? "sibling chosen" : "sibling"}>
            {open && (
              <div class="heading">
                <h3>
                  Value {index + 1}
                  {index === values.length - 1 && <span class="muted"> · newest</span>}
                </h3>
                {writable && (
                  <Button label={`Keep value ${index + 1}`} pressed={value === choice} onClick={() => setChoice(value)}>
                    Keep
                  </Button>
                )}
              </div>
            )}
            <ValueView value={value} />
          </div>
        ))}
      </div>
      {merging && text && (
        <TextEditor label="Merged value" draft={text} onChange={(text) => setEdited({ read, text })} />
      )}
      {open && !writable && <p class="muted">Resolving needs a write grant for {scope.keyspace}.</p>}
      {open && writable && (
        <div class="row end">
          {choice !== null && <span class="muted">This replaces the {values.length} siblings.</span>}
          {edited && <Button onClick={reset}>Discard draft</Button>}
          {merged && (
            <Button pressed={merging} onClick={() => setChoice(merging ? null : "merge")}>
              Merge
            </Button>
          )}
          <Button kind="primary" disabled={choice === null} onClick={() => action.run(save)}>
            Save
          </Button>
        </div>
      )}
      <Outcome action={action} />
    </Card>
  );
}
