import type { BatchResult, Keyspace, Value } from "../../api";
import { type EditableText, editableText } from "../../bytes";
import { Button, Form } from "../../ui/controls";
import { TextEditor } from "../../ui/TextEditor";

/** Keeps the read that the edit began with, so that a refresh cannot make it overwrite a newer value. */
export interface Edit {
  read: BatchResult;
  /** Absent for a new key. */
  value?: Value;
  original: EditableText;
  draft: EditableText;
}

/** Undefined unless the key has one text value, or none. */
export function editOf(read: BatchResult): Edit | undefined {
  const [value, sibling] = read.values ?? [];
  if (sibling) return undefined;
  const original: EditableText | undefined = value ? editableText([value]) : { text: "", newline: "\n" };
  return original && { read, value, original, draft: original };
}

interface Props {
  edit: Edit;
  hint: string;
  keyspace: Keyspace;
  onChange: (draft: EditableText) => void;
  onSave: () => void;
  onCancel: () => void;
}

export function ValueEditor({ edit: { value, original, draft }, hint, keyspace, onChange, onSave, onCancel }: Props) {
  return (
    <Form class="stack" onSubmit={onSave}>
      <TextEditor label="New value" draft={draft} onChange={onChange} />
      <small>{hint}</small>
      {keyspace.ttl_seconds !== null && !value && <small>The key gets the keyspace's default TTL.</small>}
      <div class="row end">
        <Button onClick={onCancel}>Cancel</Button>
        <button type="submit" class="primary" disabled={value && draft.text === original.text}>
          Save
        </button>
      </div>
    </Form>
  );
}
