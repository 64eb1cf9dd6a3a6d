import { call } from "../../client";
import { useAction } from "../../hooks/useAction";
import { useResource } from "../../hooks/useResource";
import { Button } from "../../ui/controls";
import { Failure } from "../../ui/feedback";

const LOAD_SECONDS = 600;

export function LoadButton() {
  const load = useResource(() => call("GET /v1/dev/load"), { everyMs: 10_000 });
  const action = useAction();
  const running = Boolean(load.data?.seconds_left);
  const toggle = () => call("POST /v1/dev/load", { body: { seconds: running ? 0 : LOAD_SECONDS } }).then(load.reload);
  return (
    <>
      <Button onClick={() => action.run(toggle)}>{running ? "Stop the load" : "Start a light load"}</Button>
      <Failure text={action.error} />
    </>
  );
}
