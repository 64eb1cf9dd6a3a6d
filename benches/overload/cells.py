"""The combinations of a limiting resource and a workload."""

from dataclasses import dataclass

LIMITS = {"cpu": "CPU", "disk": "disk", "link": "link between regions"}
WORKLOADS = {"get": "gets", "put": "puts", "serial": "serial writes", "http": "HTTP puts"}


@dataclass(frozen=True)
class Cell:
    """Limits are per node, and 0 means none. The search for the capacity starts at `callers`."""

    limit: str
    workload: str
    callers: int = 32
    value_bytes: int = 100
    cores: float = 0
    sync_ms: int = 0
    read_ms: int = 0
    link_kbit: int = 0
    partitions: int = 64
    is_default: bool = True
    # Set only for callers that reconnect: the scheme of their URL.
    scheme: str = ""
    has_simple_pool: bool = False

    @property
    def name(self) -> str:
        return f"{self.limit}-{self.workload}"

    @property
    def level(self) -> str:
        return "QUORUM" if self.limit == "link" else "LOCAL_QUORUM"


CELLS = [
    Cell("cpu", "get", callers=128, value_bytes=400, cores=0.05),
    Cell("cpu", "put", callers=256, value_bytes=1024, cores=0.05),
    Cell("cpu", "serial", callers=128, cores=0.05),
    Cell("cpu", "http", callers=64, cores=0.05, is_default=False),
    Cell("disk", "get", callers=48, value_bytes=1024, read_ms=1),
    Cell("disk", "put", callers=800, sync_ms=200),
    Cell("disk", "serial", callers=512, sync_ms=100),
    Cell("disk", "http", callers=800, sync_ms=200, is_default=False),
    Cell("link", "get", callers=64, link_kbit=500, is_default=False),
    Cell("link", "put", callers=96, value_bytes=2048, link_kbit=1600),
    Cell("link", "serial", callers=32, value_bytes=2048, link_kbit=1600),
    Cell("link", "http", callers=96, value_bytes=2048, link_kbit=1600),
]

CLOSED_CELLS = [
    *(cell for cell in CELLS if cell.limit != "cpu" and cell.workload != "http"),
    *(cell for cell in CELLS if cell.name == "cpu-http"),
    Cell("disk", "batch", sync_ms=200),
    Cell("disk", "pipeline", sync_ms=100),
    # With larger values, release 40105c18 has errors too, which removes the target.
    Cell("link", "batch", value_bytes=400, link_kbit=4000),
    Cell("link", "pipeline", value_bytes=700, link_kbit=4000),
]

RECONNECTING_CELLS = [
    Cell("cpu", scheme, cores=0.05, partitions=16, scheme=scheme)
    for scheme in ("http", "https", "redis", "rediss", "memcached")
]

# Moving a partition takes several syncs, which `--haste` does not shorten.
DAY_CELL = Cell("disk", "put", callers=800, value_bytes=50, sync_ms=250, partitions=16)
