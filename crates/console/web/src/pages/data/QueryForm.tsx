import { useState } from "preact/hooks";
import type { IndexReport } from "../../api";
import type { IndexQuery } from "../../hooks/useScan";
import { type Fields, Form, Select } from "../../ui/controls";
import { Failure } from "../../ui/feedback";

interface Props {
  index: IndexReport;
  onQuery: (query: IndexQuery) => void;
}

/** Operands are sent as text, so that no number is rounded. */
export function QueryForm({ index, onQuery }: Props) {
  const [mistake, setMistake] = useState<string>();
  function submit({ group, gte, lte, order, ...values }: Fields) {
    const given = index.fields.map((_, position) => values[`eq${position}`] ?? "");
    const eq = given.slice(0, given.findLastIndex(Boolean) + 1);
    const skipped = index.fields[eq.indexOf("")];
    setMistake(skipped && `A query cannot skip a field. Enter \`${skipped}\` too.`);
    if (skipped) return;
    const bounds = { group, eq, gte: gte || undefined, lte: lte || undefined };
    onQuery({ index: index.name, bounds, reverse: order === "descending" });
  }
  return (
    <>
      <Form onSubmit={submit}>
        {index.per_group && <Operand label="Group" name="group" required />}
        {index.fields.map((field, position) => (
          <Operand key={field} label={`${field} equals`} name={`eq${position}`} />
        ))}
        <Operand label="Next field at least" name="gte" />
        <Operand label="Next field at most" name="lte" />
        <Select label="Order" name="order" options={["ascending", "descending"]} />
        <button type="submit">Query</button>
      </Form>
      <Failure text={mistake} />
    </>
  );
}

function Operand({ label, ...input }: { label: string; name: string; required?: boolean }) {
  return (
    <label>
      {label}
      <input {...input} autocapitalize="off" />
    </label>
  );
}
