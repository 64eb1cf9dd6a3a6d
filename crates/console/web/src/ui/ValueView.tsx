import { useMemo, useState } from "preact/hooks";
import type { Value } from "../api";
import { valueBytes, valueText } from "../bytes";
import { bytes, timestamp } from "../format";
import { Button } from "./controls";

const CHARACTERS_AT_FIRST = 4000;

export function ValueView({ value }: { value: Value }) {
  const [all, setAll] = useState(false);
  const [text, size] = useMemo(() => [valueText(value), valueBytes(value).length] as const, [value]);
  const cut = !all && text.length > CHARACTERS_AT_FIRST;
  return (
    <div class="value">
      <pre>{cut ? `${text.slice(0, CHARACTERS_AT_FIRST)}…` : text}</pre>
      {cut && (
        <Button kind="quiet" onClick={() => setAll(true)}>
          Show the whole value
        </Button>
      )}
      <small>
        {bytes(size)}
        {value.value_base64 && ", in hexadecimal"} · written {timestamp(value.written_at)}
        {value.expires_at && ` · expires ${timestamp(value.expires_at)}`}
      </small>
    </div>
  );
}
