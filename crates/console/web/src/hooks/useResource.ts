import { useEffect, useRef, useState } from "preact/hooks";
import { messageOf } from "../client";

export interface Resource<T> {
  /** The last answer. It stays while reloading, and after an error. */
  data?: T;
  error?: string;
  reloading: boolean;
  reload: () => void;
}

interface Options<T> {
  /** The pause between loads. Without it, there is one load. */
  everyMs?: number | ((last: T | undefined) => number);
  /** Reloads when this changes. */
  version?: number | string;
}

/** Loads data, and pauses while the tab is hidden. To load a different object, give the component a new `key`. */
export function useResource<T>(load: (last: T | undefined) => Promise<T>, options: Options<T> = {}): Resource<T> {
  const [state, setState] = useState<{ data?: T; error?: string }>({});
  const [reloads, setReloads] = useState(0);
  const [reloadsDone, setReloadsDone] = useState(0);
  const last = useRef<T | undefined>(undefined);

  useEffect(() => {
    const { everyMs } = options;
    const stop = new AbortController();
    let timer = 0;
    async function run() {
      if (document.hidden) {
        document.addEventListener("visibilitychange", run, { once: true, signal: stop.signal });
        return;
      }
      const next = await load(last.current).then(
        (data) => ({ data }),
        (error) => ({ data: last.current, error: messageOf(error) }),
      );
      if (stop.signal.aborted) return;
      last.current = next.data;
      setState(next);
      setReloadsDone(reloads);
      if (everyMs) timer = window.setTimeout(run, typeof everyMs === "number" ? everyMs : everyMs(next.data));
    }
    run();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [options.version, reloads]);

  return { ...state, reloading: reloadsDone < reloads, reload: () => setReloads((count) => count + 1) };
}
