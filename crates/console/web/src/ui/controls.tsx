import type { ComponentChildren } from "preact";
import { useUrlField } from "../hooks/useUrlField";

interface ButtonProps {
  kind?: "primary" | "danger" | "quiet" | "link";
  /** The name for screen readers, where the text alone is ambiguous. */
  label?: string;
  disabled?: boolean;
  busy?: boolean;
  pressed?: boolean;
  onClick: () => void;
  children: ComponentChildren;
}

export function Button({ kind, label, busy, pressed, ...rest }: ButtonProps) {
  return <button type="button" class={kind} aria-label={label} aria-busy={busy} aria-pressed={pressed} {...rest} />;
}

interface SelectProps<T> {
  label: string;
  options: readonly T[];
  name?: string;
  value?: T;
  onChange?: (value: T) => void;
}

export function Select<T extends string>({ label, options, name, value, onChange }: SelectProps<T>) {
  return (
    <label>
      {label}
      <select
        aria-label={label}
        name={name}
        value={value}
        required
        onChange={(event) => onChange?.(event.currentTarget.value as T)}
      >
        {options.map((option) => (
          <option key={option} value={option}>
            {option}
          </option>
        ))}
      </select>
    </label>
  );
}

interface FilterProps {
  label: string;
  name: string;
  /** The parameter of the URL. */
  value?: string;
  placeholder?: string;
}

export function TextFilter({ label, value, ...rest }: FilterProps) {
  return (
    <label>
      {label}
      <input ref={useUrlField<HTMLInputElement>(value)} autocapitalize="off" spellcheck={false} {...rest} />
    </label>
  );
}

export type Fields = Record<string, string | undefined>;

interface FormProps {
  class?: string;
  /** Gets the named fields, including the button that was pressed. */
  onSubmit: (fields: Fields) => void;
  children: ComponentChildren;
}

export function Form({ class: layout = "fields", onSubmit, children }: FormProps) {
  return (
    <form
      class={layout}
      onSubmit={(event) => {
        event.preventDefault();
        onSubmit(Object.fromEntries(new FormData(event.currentTarget, event.submitter)) as Fields);
      }}
    >
      {children}
    </form>
  );
}
