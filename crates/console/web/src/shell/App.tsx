// Owns the session: shows the login form without one, and the console with one.

import { useLayoutEffect, useState } from "preact/hooks";
import type { ConsoleSession } from "../api";
import { ApiError, call, messageOf, SESSION_ENDED, token } from "../client";
import { Console } from "./Console";
import { Login } from "./Login";

const ENDED =
  "Your session has ended: its password or certificate was revoked, 12 hours have passed, or its node has restarted. Log in again.";
const LINK_REFUSED = "This link was already used or has expired. Run `atoll console` for a new one.";

async function logIn(secret: string): Promise<ConsoleSession> {
  const { token: issued, ...session } = await call("POST /v1/console/session", { secret: encodeURI(secret) });
  if (issued) token.set(issued);
  return session;
}

export function App() {
  const [state, setState] = useState<{ session?: ConsoleSession; notice?: string } | null>(null);

  function enter(attempt: Promise<ConsoleSession>, ifRefused: string) {
    return attempt.then(
      (session) => setState({ session }),
      (error) => setState({ notice: error instanceof ApiError && error.status === 401 ? ifRefused : messageOf(error) }),
    );
  }

  function followLink(): boolean {
    const secret = location.hash.match(/^#login=(.+)/)?.[1];
    if (!secret) return false;
    history.replaceState(null, "", "#/overview");
    enter(logIn(secret), LINK_REFUSED);
    return true;
  }

  function logOut() {
    // If the node is unreachable, the session expires there by itself.
    call("DELETE /v1/console/session").catch(() => {});
    token.clear();
    setState({});
  }

  useLayoutEffect(() => {
    addEventListener("hashchange", followLink);
    addEventListener(SESSION_ENDED, () => setState({ notice: ENDED }));
    if (followLink()) return;
    if (token.get()) enter(call("GET /v1/console/session"), ENDED);
    else setState({});
  }, []);

  if (!state) return <p class="empty">Logging in…</p>;
  if (state.session) return <Console key={token.get()} session={state.session} onLogOut={logOut} />;
  return (
    <Login
      notice={state.notice}
      onSubmit={(password) => enter(logIn(password), "This password is wrong or was revoked.")}
    />
  );
}
