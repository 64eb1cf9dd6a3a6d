package atoll

import (
	"errors"
	"fmt"
	"time"
)

// Code is the kind of an [Error], for use with [errors.Is]. Every code of the HTTP API works, as in
// errors.Is(err, atoll.Code("quota-exceeded")).
type Code string

// The most common codes of the HTTP API.
const (
	ErrNotFound        Code = "key-not-found"
	ErrSiblings        Code = "siblings"
	ErrConditionFailed Code = "condition-failed"
	ErrOutOfBounds     Code = "out-of-bounds"
	ErrStaleContext    Code = "stale-context"
	ErrWrongType       Code = "wrong-type"
	ErrInvalid         Code = "invalid-request"
	ErrCursorExpired   Code = "cursor-expired"
	ErrIndexNotFound   Code = "index-not-found"
	ErrIndexBuilding   Code = "index-building"
	ErrPatchFailed     Code = "patch-failed"
	ErrUnavailable     Code = "unavailable"
	ErrOverloaded      Code = "overloaded"
	ErrTimeout         Code = "timeout"
	ErrOutcomeUnknown  Code = "outcome-unknown"
)

// The codes that the client adds.
const (
	ErrUnreachable Code = "unreachable"  // no gateway could be reached
	ErrBadResponse Code = "bad-response" // the response was not that of a gateway
	ErrAborted     Code = "aborted"      // the context was canceled
	ErrCodec       Code = "codec"        // a value cannot be encoded or decoded
	ErrConflict    Code = "conflict"     // an update was written, but siblings may remain
	ErrBatch       Code = "batch"        // some operations of a batch failed
)

// The codes that only the client's own rules need.
const (
	errCursorNotLocal  Code = "cursor-not-local"
	errRouteNotFound   Code = "route-not-found"
	errSessionTooLarge Code = "session-too-large"
	errDenied          Code = "denied"
	errNotAnInteger    Code = "not-an-integer"
)

const unknownDetail = "the write may or may not have been applied; read the key before you repeat it"

// Error describes a failed call.
type Error struct {
	Code   Code
	Detail string
	// Status is the HTTP status, or 0 if no gateway answered.
	Status int
	// MayHaveApplied reports whether a write may have been applied, or may still be.
	MayHaveApplied bool `json:"may_have_applied"`
	// RetryAfter is how long to wait before another attempt, or 0 if a retry does not help.
	RetryAfter time.Duration `json:"-"`
	// Version is the current version after ErrConditionFailed, or 0 if the key has no value.
	Version uint64
	// Key is the key whose condition, bound or limit has failed [Keyspace.Transact], or empty.
	Key string `json:"-"`
	// Keyspace is the keyspace of Key.
	Keyspace string `json:"-"`

	operation *int
	cause     error
}

// MayHaveApplied reports whether the call that returned err may have written something.
func MayHaveApplied(err error) bool {
	failure, ok := errors.AsType[*Error](err)
	return ok && failure.MayHaveApplied
}

// FailedOperation returns the index of the operation that has failed an atomic batch, if err is the error of one.
func FailedOperation(err error) (index int, ok bool) {
	failure, ok := errors.AsType[*Error](err)
	if !ok || failure.operation == nil {
		return 0, false
	}
	return *failure.operation, true
}

func (c Code) Error() string { return "atoll: " + string(c) }

func (e *Error) Error() string {
	if e.cause != nil {
		return fmt.Sprintf("atoll: %s: %v", e.Detail, e.cause)
	}
	return "atoll: " + e.Detail
}

// Is reports whether target is the error's [Code].
func (e *Error) Is(target error) bool { return target == e.Code }

// Unwrap returns the error of the network, context or codec. It skips the errors of earlier attempts,
// so that an unknown outcome never matches a code that means "not applied".
func (e *Error) Unwrap() error {
	if inner, ok := e.cause.(*Error); ok {
		return inner.Unwrap()
	}
	return e.cause
}

func (c Code) with(format string, arguments ...any) *Error {
	return &Error{Code: c, Detail: fmt.Sprintf(format, arguments...)}
}

func (e *Error) because(cause error) *Error {
	e.cause = cause
	return e
}

// problem is an error as the gateway sends it (RFC 9457).
type problem struct {
	Error
	RetryAfterSeconds int `json:"retry_after"`
	Operation         *int

	doubted *problem // the error that this unknown outcome replaces
}

func (p problem) failure() *Error {
	p.RetryAfter = time.Duration(p.RetryAfterSeconds) * time.Second
	p.operation = p.Operation
	return &p.Error
}
