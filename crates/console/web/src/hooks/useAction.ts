import { useState } from "preact/hooks";
import { messageOf } from "../client";

export interface Action {
  busy?: boolean;
  message?: string;
  error?: string;
  /** Runs `work` unless the action is busy. If it returns a string, that becomes the message. */
  run: (work: () => Promise<unknown>) => void;
  /** Forgets the outcome, unless the action is busy. */
  clear: () => void;
}

/** The progress and outcome of something that the user started. */
export function useAction(): Action {
  const [state, setState] = useState<Omit<Action, "run" | "clear">>({});
  function run(work: () => Promise<unknown>) {
    if (state.busy) return;
    setState({ busy: true });
    work().then(
      (message) => setState(typeof message === "string" ? { message } : {}),
      (error) => setState({ error: messageOf(error) }),
    );
  }
  return { ...state, run, clear: () => setState((last) => (last.busy ? last : {})) };
}
