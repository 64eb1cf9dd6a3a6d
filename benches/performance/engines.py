"""Compares the storage engine with RocksDB, through the program in benches/rivals."""

from contextlib import ExitStack
from statistics import median

from clusters import note
from harness import in_turn, run, scratch
from tables import ATOLL, Table, number, spread

MAPPED = "uncompressed, mmap"
# The configurations of RocksDB. benches/rivals/src/rocks.rs has what they share.
CONFIGURATIONS = {
    MAPPED: "compression=kNoCompression;allow_mmap_reads=true",
    "LZ4": "compression=kLZ4Compression",
    "Zstandard": "compression=kZSTD;"
    "compression_opts={level=1;max_dict_bytes=65536;zstd_max_train_bytes=1048576}",
    "blob files": "compression=kLZ4Compression;enable_blob_files=true;min_blob_size=512;"
    "enable_blob_garbage_collection=true",
}
RATES = {
    "fill": "fill without syncs",
    "synced": "synced puts, 64 threads",
    "mixed": "half gets, half puts",
    "get": "gets",
    "cold": "gets after emptying the page cache",
    "scan": "scan",
}
# The label and the unit of each figure for which less is better.
COSTS = {
    "cpu": ("CPU per record of the fill, until settled", "µs"),
    "space": ("disk space per record", "bytes"),
}


def compare(rival: str, rounds: int, records: int, seconds: float) -> Table:
    """Each row has the configuration of RocksDB with the best median in that row."""
    engines = {ATOLL: "atoll"} | CONFIGURATIONS
    results: dict[str, list[dict[str, float]]] = {name: [] for name in engines}
    for index in range(rounds):
        for name in in_turn(engines, index):
            with ExitStack() as stack:
                output = run("engines", engines[name], scratch(stack), str(records), str(seconds))
            figures = {of: float(text) for of, text in map(str.split, output.splitlines())}
            results[name].append(figures)
            note(f"  {name}: {', '.join(f'{of} {number(n)}' for of, n in figures.items())}")
    table = Table("engine", f"workload | Atoll | {rival} | its best configuration | ratio (range)")
    for figure in (*RATES, *COSTS):
        values = {name: [one[figure] for one in runs] for name, runs in results.items()}
        medians = {name: median(of) for name, of in values.items()}
        # Mapped files cannot be dropped from the page cache.
        eligible = [name for name in CONFIGURATIONS if (figure, name) != ("cold", MAPPED)]
        best = (min if figure in COSTS else max)(eligible, key=medians.__getitem__)
        label, unit = COSTS.get(figure) or (RATES[figure], "k/s")
        scale = 1000 if figure in RATES else 1
        cells = (f"{number(medians[name] / scale)} {unit}" for name in (ATOLL, best))
        ratios = [a / b for a, b in zip(values[ATOLL], values[best], strict=True)]
        table.add(label, *cells, best, spread(ratios))
    return table
