"""Exceptions: one class for each error kind of the Rust SDK. All of them can be pickled."""

lazy from .results import Result, Versions


class AtollError(Exception):
    """The base class of all errors."""

    operation: int | None = None
    """After an atomic batch: the index of the operation whose condition, bound or limit failed."""
    key: bytes | None = None
    """After transact(): the key whose condition, bound or limit failed."""
    keyspace: str | None = None
    """The keyspace of that key."""

    def __init__(
        self,
        message: str,
        may_have_applied: bool = False,
        retryable: bool = False,
        retry_after: float | None = None,
    ) -> None:
        super().__init__(message)
        self.may_have_applied = may_have_applied
        """Whether the write may have been applied, or may still be."""
        self.retryable = retryable
        """Whether the same request can succeed later."""
        self.retry_after = retry_after
        """Seconds that an overloaded node asks to wait."""


class InvalidError(AtollError, ValueError):
    """An argument, the keyspace name or the profile is wrong."""


class WrongTypeError(InvalidError):
    """The key holds another type than the request needs, or add() or patch() cannot parse it."""


class DecodeError(InvalidError):
    """The codec cannot decode a stored value. __cause__ is the codec's exception."""


class DeniedError(AtollError):
    """The client's grant does not allow this operation. Without any, it gets InvalidError."""


class AuthError(AtollError):
    """A certificate is unusable, expired or revoked."""


class UnavailableError(AtollError):
    """Too few replicas are up for the consistency level."""


class UnreachableError(AtollError):
    """No node could be reached."""


class UnknownOutcomeError(AtollError):
    """The write may or may not have been applied."""


class DeadlineError(AtollError):
    """The request timed out, and no value was written."""


class OverloadedError(AtollError):
    """The node refused the request before starting it."""


class SessionBehindError(AtollError):
    """The reachable replicas have less than the session has seen."""


class StorageError(AtollError):
    """A node could not read its storage."""


class InternalError(AtollError):
    """A defect in Atoll."""


class ClosedError(AtollError):
    """The client was closed."""


class ConditionFailedError(AtollError):
    """A condition or bound does not hold, or a lease is taken. Nothing was written."""

    version: int | None = None
    """After a conditional write: the version of the value, or None if the key has none."""
    value: int | None = None
    """After add(): the value of the counter."""


class LeaseLostError(AtollError):
    """A lease ended before its block did, so another holder may have run at the same time."""


class CursorExpiredError(InvalidError):
    """A feed may have missed deletions. Discard your copy, and read from the start."""


class QuotaExceededError(InvalidError):
    """The keyspace has reached its storage quota. Delete data, or raise the quota."""


class RequestExpiredError(InvalidError):
    """The ID in once= is not from the last ten minutes. An earlier attempt may have counted."""


class TooManyTalliesError(InvalidError):
    """The key tracks too many request IDs or counted fields. Wait, or use several keys."""


class StaleContextError(InvalidError):
    """A merged or serial key has changed since the context was read. Read it again."""


class IndexNotFoundError(InvalidError):
    """The keyspace has no index of that name."""


class IndexBuildingError(UnavailableError):
    """Too few replicas have built the index. Retry later."""


class KeyNotFoundError(ConditionFailedError):
    """A patch found no value. create=True starts from an empty object."""


class PatchFailedError(ConditionFailedError):
    """An operation of a patch names a path that the value does not have."""


class StaleError(AtollError):
    """A mirror may be older than the read allows."""

    age: float
    """The age of the mirror, in seconds."""


class ConflictError(AtollError):
    """The key has too many siblings, or any for a patch, or other writers overtake an update."""


class SiblingsError(ConflictError):
    """One value was asked for, and the key has concurrent ones."""

    versions: Versions
    """The values, and the context that replaces them."""


class BatchError(AtollError):
    """Some operations of a batch failed. The others were executed."""

    results: list[Result | AtollError]
    """The result or error of each operation, in their order."""
