import { useState } from "preact/hooks";
import type { Key, OperationResult, Value } from "../../api";
import { contentOf, type EditableText, editableText } from "../../bytes";
import type { Scope } from "../../client";
import { useAction } from "../../hooks/useAction";
import { writeKey } from "../../keys";
import { Button, Form } from "../../ui/controls";
import { Outcome } from "../../ui/feedback";
import { TextEditor } from "../../ui/TextEditor";

/** Keeps the read that the edit began with, so that a refresh cannot make it overwrite a newer value. */
export interface Edit {
  read: OperationResult;
  value: Value;
  original: EditableText;
}

/** Undefined unless the key has one value, which is text. */
export function editOf(read: OperationResult): Edit | undefined {
  const [value, sibling] = read.values ?? [];
  if (!value || sibling) return undefined;
  const original = editableText([value]);
  return original && { read, value, original };
}

interface Props {
  scope: Scope;
  item: Key;
  edit: Edit;
  hint: string;
  defaultTtl: number | null;
  onClose: () => void;
}

export function ValueEditor({ scope, item, edit: { read, value, original }, hint, defaultTtl, onClose }: Props) {
  const [draft, setDraft] = useState(original);
  const action = useAction();
  const save = () => writeKey(scope, item, read, contentOf(draft), [value]).then(onClose);
  return (
    <Form class="stack" onSubmit={() => action.run(save)}>
      <TextEditor label="New value" draft={draft} onChange={setDraft} />
      <small>{hint}</small>
      {defaultTtl !== null && !value.expires_at && (
        <p class="note warn">This value has no expiry. Saving applies the keyspace's default TTL.</p>
      )}
      <Outcome action={action} />
      <div class="row end">
        <Button onClick={onClose}>Cancel</Button>
        <button type="submit" class="primary" disabled={draft.text === original.text}>
          Save
        </button>
      </div>
    </Form>
  );
}
