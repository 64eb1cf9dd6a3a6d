// Unsaved edits. They outlive their components, so that no other level, key or page discards one.

import { useState } from "preact/hooks";

const drafts = new Map<string, unknown>();

/** The draft that `page` has for an object. Setting it to undefined discards it. */
export function useDraft<T>(page: string, ...object: string[]): [T | undefined, (draft?: T) => void] {
  const id = JSON.stringify([page, ...object]);
  const [, setChanges] = useState(0);
  function set(draft?: T) {
    if (draft === undefined) drafts.delete(id);
    else drafts.set(id, draft);
    setChanges((last) => last + 1);
  }
  return [drafts.get(id) as T | undefined, set];
}

/** Drafts contain values, which the next user of this tab may not be allowed to read. */
export function discardDrafts() {
  drafts.clear();
}
