package atoll

// What an application sees of each attempt, for traces, metrics and logs.

import (
	"context"
	"regexp"
)

// Attempt is one request to one gateway.
type Attempt struct {
	// Operation is "get", "set", "delete", "touch", "add", "edit", "patch", "check", "lookup", "batch", "scan",
	// "query", "changes", "settings" or "probe".
	Operation string
	Keyspace  string
	// Gateway is the gateway's URL.
	Gateway string
	// Number counts from 1. Retries and hedges of a request have higher numbers.
	Number int
	// Traceparent is the W3C header to send: at first that of [WithTraceparent]. The hook may replace it.
	// An invalid one is not sent.
	Traceparent string
}

// AttemptResult is how an [Attempt] ended.
type AttemptResult struct {
	// Status is the HTTP status, or 0 without a response.
	Status int
	// Err is nil or an [*Error]. It is [ErrAborted] if the client stopped waiting for this attempt.
	Err error
}

// AttemptHook is called before each attempt, with a context that has the call's values; a probe belongs to no call.
// Unless it returns nil, its result is called once when the attempt ends. Hooks run concurrently, and must not block.
type AttemptHook func(ctx context.Context, attempt *Attempt) func(AttemptResult)

type traceparentKey struct{}

var traceparentSyntax = regexp.MustCompile(`^[\da-f]{2}-[\da-f]{32}-[\da-f]{16}-[\da-f]{2}(-[!-~]*)?$`)

// WithTraceparent returns a context whose calls send a W3C traceparent header, which adds the gateway's work to that trace.
func WithTraceparent(ctx context.Context, traceparent string) context.Context {
	return context.WithValue(ctx, traceparentKey{}, traceparent)
}

// observe reports the start of an attempt. It returns the header to send, and the function that reports the end.
func (c *Client) observe(ctx context.Context, attempt Attempt) (traceparent string, end func(status int, failure *Error)) {
	attempt.Traceparent, _ = ctx.Value(traceparentKey{}).(string)
	var report func(AttemptResult)
	if c.config.OnAttempt != nil {
		report = c.config.OnAttempt(ctx, &attempt)
	}
	if traceparentSyntax.MatchString(attempt.Traceparent) {
		traceparent = attempt.Traceparent
	}
	return traceparent, func(status int, failure *Error) {
		switch {
		case report == nil:
		case failure == nil:
			report(AttemptResult{Status: status})
		case failure.Code == ErrUnreachable && ctx.Err() != nil:
			aborted := ErrAborted.with("the attempt was cancelled").because(ctx.Err())
			aborted.MayHaveApplied = failure.MayHaveApplied
			report(AttemptResult{status, aborted})
		default:
			report(AttemptResult{status, failure})
		}
	}
}
