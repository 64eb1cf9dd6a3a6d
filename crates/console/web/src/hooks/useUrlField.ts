import { useLayoutEffect, useRef } from "preact/hooks";

/** The ref of a form field that can be edited freely, and shows `value` whenever that changes, as it does after Back. */
export function useUrlField<Field extends HTMLInputElement | HTMLSelectElement>(value = "") {
  const ref = useRef<Field | null>(null);
  useLayoutEffect(() => {
    if (ref.current) ref.current.value = value;
  }, [value]);
  return ref;
}
