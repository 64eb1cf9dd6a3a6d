import { useLayoutEffect, useRef } from "preact/hooks";

/**
 * The ref of an element whose controls come and go with `step`.
 * If a step has removed or disabled the focused control, the focus moves to the element's editor, or else to the element.
 */
export function useFocusRescue(step: unknown) {
  const ref = useRef<HTMLElement | null>(null);
  const last = useRef(step);
  useLayoutEffect(() => {
    const isLost = document.activeElement?.matches("body, :disabled");
    if (step !== last.current && isLost) (ref.current?.querySelector("textarea") ?? ref.current)?.focus();
    last.current = step;
  }, [step]);
  return ref;
}
