import { useAction } from "../hooks/useAction";
import { Form } from "../ui/controls";
import { Failure } from "../ui/feedback";
import { Brand } from "./Brand";

export function Login({ notice, onSubmit }: { notice?: string; onSubmit: (password: string) => Promise<void> }) {
  const action = useAction();
  return (
    <main class="login card">
      <Brand />
      <h1>Log in</h1>
      {!action.busy && <Failure text={notice} />}
      <p>
        As an administrator, run <code>atoll console</code> in a terminal. It opens this page and logs you in.
      </p>
      <Form class="stack" onSubmit={({ password = "" }) => action.run(() => onSubmit(password.trim()))}>
        <label>
          Or use a client password
          <input name="password" type="password" autocomplete="current-password" required />
        </label>
        <button type="submit" class="primary" aria-busy={action.busy}>
          Log in
        </button>
      </Form>
      <p class="muted">A password gives you the grants of its client.</p>
    </main>
  );
}
