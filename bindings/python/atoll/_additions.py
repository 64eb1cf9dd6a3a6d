"""The additions of a transaction, as in the Rust SDK's request/transact/state.rs."""

import re
from typing import NamedTuple

from .arguments import Duration
from .errors import ConditionFailedError, InvalidError, WrongTypeError

LOWEST = -(2**63)
HIGHEST = 2**63 - 1
INTEGER = re.compile(rb"[ \t\n\f\r]*([+-]?)0*(\d{1,19})[ \t\n\f\r]*")


class Addition(NamedTuple):
    amount: int
    at_least: int
    at_most: int
    ttl: Duration | None

    def after(self, first: Addition | None) -> Addition:
        """Return the addition that equals first, followed by this one."""
        both = self
        if first is not None:
            both = Addition(
                first.amount + self.amount,
                max(first.at_least + self.amount, self.at_least),
                min(first.at_most + self.amount, self.at_most),
                first.ttl,
            )
        if both.at_least > both.at_most or not LOWEST <= both.amount <= HIGHEST:
            raise InvalidError(
                "no counter can meet the bounds of these additions, or their total overflows; "
                "correct them"
            )
        return both

    def sum(self, value: bytes | None) -> bytes:
        """Add as a node does."""
        found = INTEGER.fullmatch(b"0" if value is None else value)
        if not found or not LOWEST <= (current := int(found[1] + found[2])) <= HIGHEST:
            raise WrongTypeError(
                "the value is not a 64-bit integer in decimal; set it to a number, or delete it"
            )
        if not self.at_least <= current + self.amount <= self.at_most:
            error = ConditionFailedError(
                f"the sum would be out of bounds: the counter is {current}"
            )
            error.value = current
            raise error
        return b"%d" % (current + self.amount)
