"""Creates and changes the Redis databases of a cluster, and finds its gateways."""

from harness import attempts, run
from store_atoll import Atoll
from store_caches import RedisClient

# The number of each kind's database.
KINDS = {"lww": 5, "merged": 6, "serial": 7}


def database(cluster: Atoll, kind: str, *modes: str) -> RedisClient:
    """A client of a new database, through a gateway in eu. Its keyspace has the name `kind`."""
    gateway = cluster.exports("--dc", "eu")["ATOLL_REDIS"].rsplit("/", 1)[0]
    cluster.atoll("redis", "create", str(KINDS[kind]), kind, "--kind", kind, *modes)
    for _ in attempts(f"the {kind} database"):
        if f"atoll_db{KINDS[kind]}:" in run("redis-cli", "-u", gateway, "info", "atoll"):
            break
    cluster.wait_healthy()
    return RedisClient(["-u", f"{gateway}/{KINDS[kind]}"], cluster.pids())


def set_pipelines(cluster: Atoll, client: RedisClient, keyspace: str, mode: str) -> None:
    """Makes the pipelines of the client's database `ordered` or `concurrent`."""
    cluster.atoll("keyspace", "alter", keyspace, "--pipelines", mode)
    own = f"atoll_db{client.connection[1].rsplit('/', 1)[1]}:"
    for _ in attempts(f"{mode} pipelines"):
        lines = run("redis-cli", *client.connection, "info", "atoll").splitlines()
        if any(line.startswith(own) and f"pipelines={mode}" in line for line in lines):
            return


def http_url(cluster: Atoll) -> str:
    """A gateway in eu, with its login."""
    exports = cluster.exports("--dc", "eu")
    return exports["ATOLL_HTTP"].replace("//", f"//client:{exports['ATOLL_PASSWORD']}@")
