import type { EditableText } from "../bytes";

interface Props {
  label: string;
  draft: EditableText;
  onChange: (draft: EditableText) => void;
}

export function TextEditor({ label, draft, onChange }: Props) {
  return (
    <label>
      {label}
      <textarea
        rows={5}
        spellcheck={false}
        autocapitalize="off"
        value={draft.text}
        onInput={(event) => onChange({ ...draft, text: event.currentTarget.value })}
      />
    </label>
  );
}
