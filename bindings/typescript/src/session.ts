// Session tokens. Two tokens cannot be merged here, so the requests of a session take turns.

import type { Deadline } from "./deadline.js";

/** Gives read-your-writes and monotonic reads at any level and gateway. Keep one per user or task. */
export class Session {
  /** Pass it to the constructor to continue the session in another process. */
  token: string;

  constructor(token = "new") {
    this.token = token;
  }
}

const queues = new WeakMap<Session, Promise<true>>();

/** Runs `send` after the session's earlier requests. */
export function inTurn<R>(session: Session, deadline: Deadline, send: () => Promise<R>): Promise<R> {
  const earlier = queues.get(session) ?? true;
  const result = deadline.race([earlier]).then((isFree) => (isFree ? send() : Promise.reject(deadline.error())));
  queues.set(
    session,
    Promise.allSettled([earlier, result]).then(() => true),
  );
  return result;
}
