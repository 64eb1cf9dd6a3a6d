import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { useAction } from "../hooks/useAction";
import { Button, Form } from "./controls";
import { Outcome } from "./feedback";

interface Props {
  verb: string;
  title: string;
  /** What the user must type. */
  name: string;
  consequence: string;
  disabled?: boolean;
  onConfirm: (typed: string) => Promise<unknown>;
}

/** A button for a destructive action, which first asks for the object's name. */
export function Confirm(props: Props) {
  const [open, setOpen] = useState(false);
  return (
    <>
      <Button kind="danger" label={props.title} disabled={props.disabled} onClick={() => setOpen(true)}>
        {props.verb}…
      </Button>
      {open && <Dialog {...props} onClose={() => setOpen(false)} />}
    </>
  );
}

function Dialog({ verb, title, name, consequence, onConfirm, onClose }: Props & { onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement | null>(null);
  const [typed, setTyped] = useState("");
  const action = useAction();
  const close = () => dialog.current?.close();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} aria-label={title} onClose={onClose}>
      <Form class="stack" onSubmit={() => action.run(() => onConfirm(typed).then(close))}>
        <h2>{title}?</h2>
        <p>{consequence}</p>
        <label>
          <span>
            Type <code>{name}</code> to confirm
          </span>
          <input
            autocomplete="off"
            autocapitalize="off"
            value={typed}
            onInput={(event) => setTyped(event.currentTarget.value)}
          />
        </label>
        <Outcome action={action} />
        <div class="row end">
          <Button onClick={close}>{action.busy ? "Close" : "Cancel"}</Button>
          <button type="submit" class="danger" disabled={typed !== name}>
            {verb}
          </button>
        </div>
      </Form>
    </dialog>
  );
}
