"""Counts of requests by outcome, with their latencies."""

import base64
import struct
import zlib
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

# The SDK's error kinds.
REFUSED = "Overloaded"
UNKNOWN = "Unknown"
HDR_HEADER = struct.Struct(">4I2Qd")
# Three significant digits need 2,048 sub-buckets, of which each further bucket uses half.
HDR_HALF_BUCKET = 1024


@dataclass
class Tally:
    """The requests that started in a period, and those that ended in it."""

    sent: int = 0
    errors: Counter[str] = field(default_factory=Counter)
    # Successes by their latency in ms, from the time at which they were due.
    latencies: Counter[float] = field(default_factory=Counter)

    @property
    def successes(self) -> int:
        return self.latencies.total()

    def share(self, count: int) -> float:
        """`count` as a share of the requests that ended."""
        return count / max(1, self.successes + self.errors.total())

    def quantile(self, share: float) -> float | None:
        left = share * self.successes
        for latency, count in sorted(self.latencies.items()):
            left -= count
            if left <= 0:
                return latency
        return None


def total(tallies: Iterable[Tally]) -> Tally:
    result = Tally()
    for tally in tallies:
        result.sent += tally.sent
        result.errors.update(tally.errors)
        result.latencies.update(tally.latencies)
    return result


def describe(errors: Mapping[str, int]) -> str:
    return ", ".join(f"{kind} {count}" for kind, count in sorted(errors.items()))


def decode_histogram(text: str) -> Counter[float]:
    """Converts loadgen's deflated V2 HdrHistogram of nanoseconds to milliseconds."""
    data = zlib.decompress(base64.b64decode(text)[8:])
    unit_bits = HDR_HEADER.unpack_from(data)[4].bit_length() - 1
    latencies: Counter[float] = Counter()
    index = 0
    for count in _zigzag_varints(data[HDR_HEADER.size :]):
        if count > 0:
            bucket = max(0, index // HDR_HALF_BUCKET - 1)
            latencies[((index - bucket * HDR_HALF_BUCKET) << (bucket + unit_bits)) / 1e6] = count
        index += max(1, -count)  # A negative count is a run of zeros.
    return latencies


def _zigzag_varints(data: bytes) -> Iterator[int]:
    value = shift = 0
    for byte in data:
        value |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            yield (value >> 1) ^ -(value & 1)
            value = shift = 0
