import { useMemo, useState } from "preact/hooks";
import type { Value } from "../api";
import { editableText, elementName, valueBytes, valueHex } from "../bytes";
import { bytes, plural, timestamp } from "../format";
import { Button } from "./controls";
import { Table } from "./Table";

const CHARACTERS_AT_FIRST = 4000;

interface Layout {
  name: string;
  unit: string;
  columns: ("Index" | "Field" | "Value" | "Member" | "Score")[];
}

const COLLECTIONS: Record<string, Layout> = {
  hash: { name: "Hash", unit: "field", columns: ["Field", "Value"] },
  set: { name: "Set", unit: "member", columns: ["Member"] },
  list: { name: "List", unit: "element", columns: ["Index", "Value"] },
  zset: { name: "Sorted set", unit: "member", columns: ["Member", "Score"] },
};

export function ValueView({ value }: { value: Value }) {
  const layout = COLLECTIONS[value.type ?? ""];
  return (
    <div class="value">{layout ? <CollectionView layout={layout} value={value} /> : <StringView value={value} />}</div>
  );
}

function StringView({ value }: { value: Value }) {
  const [all, setAll] = useState(false);
  const { text, summary } = useMemo(() => describe(value), [value]);
  const cut = !all && text.length > CHARACTERS_AT_FIRST;
  return (
    <>
      <pre>{cut ? `${text.slice(0, CHARACTERS_AT_FIRST)}…` : text}</pre>
      {cut && (
        <Button kind="quiet" onClick={() => setAll(true)}>
          Show the whole value
        </Button>
      )}
      <Metadata summary={summary} value={value} />
    </>
  );
}

function describe(value: Value): { text: string; summary: string } {
  const size = bytes(valueBytes(value).length);
  const editable = editableText([value]);
  if (!editable) return { text: valueHex(value), summary: `${size}, in hexadecimal` };
  return { text: editable.text, summary: editable.newline === "\n" ? size : `${size}, with CRLF line endings` };
}

function CollectionView({ layout, value }: { layout: Layout; value: Value }) {
  const { name, unit, columns } = layout;
  // The page renders every second, and a collection can have 100,000 elements.
  const table = useMemo(() => {
    const rows = (value.elements ?? []).map((element, index) => {
      const text = elementName(element.value, element.value_base64);
      const field = elementName(element.field, element.field_base64);
      const cells = { Index: index, Field: field, Value: text, Member: text, Score: element.score };
      return columns.map((title) => String(cells[title]));
    });
    return (
      <Table
        rows={rows}
        id={(row) => row.join("\n")}
        columns={columns.map((title, index) => ({ title, cell: (row: string[]) => <code>{row[index]}</code> }))}
      />
    );
  }, [value, columns]);
  return (
    <>
      {table}
      <Metadata summary={`${name} with ${plural(value.elements?.length ?? 0, unit)}`} value={value} />
    </>
  );
}

function Metadata({ summary, value }: { summary: string; value: Value }) {
  return (
    <small>
      {summary}
      {value.flags && ` · memcached flags ${value.flags}`} · written {timestamp(value.written_at)}
      {value.expires_at && ` · expires ${timestamp(value.expires_at)}`}
    </small>
  );
}
