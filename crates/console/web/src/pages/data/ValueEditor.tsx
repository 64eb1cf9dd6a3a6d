import { useState } from "preact/hooks";
import type { BatchResult, Keyspace, Value } from "../../api";
import { contentOf, type EditableText, editableText, type Key } from "../../bytes";
import type { Scope } from "../../client";
import { useAction } from "../../hooks/useAction";
import { createKey, writeKey } from "../../keys";
import { Button, Form } from "../../ui/controls";
import { Outcome } from "../../ui/feedback";
import { TextEditor } from "../../ui/TextEditor";

/** Keeps the read that the edit began with, so that a refresh cannot make it overwrite a newer value. */
export interface Edit {
  read: BatchResult;
  /** Absent for a new key. */
  value?: Value;
  original: EditableText;
}

/** Undefined unless the key has one text value, or none. */
export function editOf(read: BatchResult): Edit | undefined {
  const [value, sibling] = read.values ?? [];
  if (!value) return { read, original: { text: "", newline: "\n" } };
  if (sibling) return undefined;
  const original = editableText([value]);
  return original && { read, value, original };
}

interface Props {
  scope: Scope;
  item: Key;
  edit: Edit;
  hint: string;
  keyspace: Keyspace;
  onClose: () => void;
}

export function ValueEditor({ scope, item, edit: { read, value, original }, hint, keyspace, onClose }: Props) {
  const [draft, setDraft] = useState(original);
  const action = useAction();
  async function save() {
    if (value) await writeKey(scope, item, read, contentOf(draft), [value]);
    else await createKey(scope, item, read, contentOf(draft), keyspace);
    onClose();
  }
  return (
    <Form class="stack" onSubmit={() => action.run(save)}>
      <TextEditor label="New value" draft={draft} onChange={setDraft} />
      <small>{hint}</small>
      {keyspace.ttl_seconds !== null && !value && <small>The key gets the keyspace's default TTL.</small>}
      <Outcome action={action} />
      <div class="row end">
        <Button onClick={onClose}>Cancel</Button>
        <button type="submit" class="primary" disabled={value && draft.text === original.text}>
          Save
        </button>
      </div>
    </Form>
  );
}
