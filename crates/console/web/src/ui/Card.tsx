import type { ComponentChildren } from "preact";
import { useFocusRescue } from "../hooks/useFocusRescue";

interface Props {
  title: string;
  hint?: ComponentChildren;
  actions?: ComponentChildren;
  /** Changes when controls are replaced, so that the card can keep the focus. */
  step?: string | number | boolean;
  children: ComponentChildren;
}

export function Card({ title, hint, actions, step, children }: Props) {
  return (
    <section ref={useFocusRescue(step)} tabIndex={step === undefined ? undefined : -1} class="card" aria-label={title}>
      <header class="heading">
        <div>
          <h2>{title}</h2>
          {hint && <p class="muted">{hint}</p>}
        </div>
        {actions && <div class="row">{actions}</div>}
      </header>
      {children}
    </section>
  );
}
