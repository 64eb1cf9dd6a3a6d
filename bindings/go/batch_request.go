package atoll

// The batch request, and how the results of its attempts combine.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

// How a stopping gateway's error begins. Any other "unavailable" is about replicas.
const notStarted = "not started"

// Enough to be a valid header. The gateway checks the version and the time.
var uuidSyntax = regexp.MustCompile(`^[\da-fA-F-]{32,36}$`)

type batchBody struct {
	Atomic     bool             `json:"atomic,omitempty"`
	Operations []map[string]any `json:"operations"`
	Session    string           `json:"session,omitempty"`
}

type batchResponse struct {
	Results []response
	Session string
}

// batchParts implements [parts].
type batchParts struct {
	operations []operation
	// Two tokens cannot be merged, and a session must cover every result that it returns.
	hasSession bool
}

// runBatch runs a batch that is not atomic. All its requests share one timeout, and one turn of the session.
func (s scope) runBatch(ctx context.Context, operations []operation) (results []response, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	sent := slices.DeleteFunc(slices.Clone(operations), operation.isSkipped)
	err = s.inSession(ctx, func(ctx context.Context, token string) (string, error) {
		batch, err := s.completeBatch(ctx, sent, token)
		results = batch.Results
		return batch.Session, err
	})
	if err != nil {
		return nil, err
	}
	for i, o := range operations {
		if o.isSkipped() {
			results = slices.Insert(results, i, response{})
		}
	}
	return results, nil
}

// runAtomic runs one transaction. Its ID makes it safe to repeat, and the results of attempts are never merged.
func (s scope) runAtomic(ctx context.Context, operations []operation, id string) (results []response, err error) {
	if !uuidSyntax.MatchString(id) {
		return nil, ErrInvalid.with("Once needs the result of NewRequestID, not %q", id)
	}
	if i := slices.IndexFunc(operations, func(o operation) bool { return o.isEmptyEdit }); i >= 0 {
		failure := ErrInvalid.with("operation %d is not a get, set, delete, addition, patch or check", i)
		failure.operation = &i
		return nil, failure
	}
	err = s.inSession(ctx, func(ctx context.Context, token string) (string, error) {
		r, err := s.batchRequest(operations, batchBody{Atomic: true, Session: token}, response.hasSucceeded)
		if err != nil {
			return "", err
		}
		// With the canonical spelling, net/http would resend the request itself, and hide that it may have been applied.
		r.header = http.Header{"idempotency-key": {id}}
		r.effect, r.isSlow = min(r.effect, idempotent), true
		// A gateway also names the operation that it finds invalid, which says nothing about other attempts.
		r.isResult = func(failure *Error) bool { return failure.operation != nil && failure.Code != ErrInvalid }
		batch, err := r.send(ctx, s)
		if err == nil {
			results = batch.Results
		}
		return batch.Session, err
	})
	return results, err
}

// completeBatch sends a batch, and then the operations that a stopping gateway has not started, with the session that
// it returned. Once there are results, a failure is that of the resent operations, because the others have run.
func (s scope) completeBatch(ctx context.Context, operations []operation, token string) (batchResponse, error) {
	batch, err := s.sendBatch(ctx, operations, token)
	if err != nil {
		return batch, err
	}
	rest := resendable(operations, batch.Results)
	if len(rest) == 0 {
		return batch, nil
	}
	batch.Session = cmp.Or(batch.Session, token)
	later, err := s.completeBatch(ctx, convert(rest, func(i int) operation { return operations[i] }), batch.Session)
	for position, i := range rest {
		earlier := batch.Results[i].Error
		if err == nil {
			batch.Results[i] = later.Results[position]
		} else if operations[i].effect() != reads || !MayHaveApplied(err) {
			// An unknown outcome concerns only writes, so a read keeps its error.
			batch.Results[i].Error = problemOf(err)
		}
		if earlier.doubted != nil {
			batch.Results[i].doubt()
		}
	}
	batch.Session = cmp.Or(later.Session, batch.Session)
	return batch, nil
}

// sendBatch treats a batch whose operations are all refused as one failed attempt, which may be retried.
func (s scope) sendBatch(ctx context.Context, operations []operation, token string) (batchResponse, error) {
	r, err := s.batchRequest(operations, batchBody{Session: token}, func(r response) bool { return !r.Error.isRefusal() })
	if err != nil {
		return batchResponse{}, err
	}
	r.parts = batchParts{operations, token != ""}
	return r.send(ctx, s)
}

// resendable returns the indexes of the operations that were not started, unless a later one on their key has run.
// Only a batch that is safe to repeat has doubted results, so those are included.
func resendable(operations []operation, results []response) (rest []int) {
	overtaken := map[string]bool{}
	for i, o := range slices.Backward(operations) {
		found := results[i].Error
		if found != nil && found.doubted != nil {
			found = found.doubted
		}
		if found.isNotStarted() && !overtaken[o.key] {
			rest = append(rest, i)
		} else if found == nil || found.Code != ErrInvalid { // An invalid operation fails before the batch starts.
			overtaken[o.key] = true
		}
	}
	slices.Reverse(rest)
	return rest
}

// sendBatchOfOne lets the operation's error fail the attempt, as on a route of its own.
func (s scope) sendBatchOfOne(ctx context.Context, o operation, token string) (batchResponse, error) {
	r, err := s.batchRequest([]operation{o}, batchBody{Session: token}, response.hasSucceeded)
	if err != nil {
		return batchResponse{}, err
	}
	r.name = o.op
	return r.send(ctx, s)
}

// batchRequest returns a request whose attempt fails if no result isDecided.
func (s scope) batchRequest(operations []operation, body batchBody, isDecided func(response) bool) (r request[batchResponse], err error) {
	r = request[batchResponse]{name: "batch", method: http.MethodPost, route: "batch", query: url.Values{"types": {"true"}}}
	body.Operations = convert(operations, operation.members)
	for i, o := range operations {
		if o.err != nil {
			return r, o.err
		}
		if o.in != nil {
			if !body.Atomic {
				return r, ErrInvalid.with("only an atomic batch takes In; call RunAtomic, or use that keyspace's handle")
			}
			other := o.in.ownScope()
			if err := s.checkSameClient(other); err != nil {
				return r, err
			}
			// An older gateway refuses the member, even if it names the batch's own keyspace.
			if other.keyspace != s.keyspace {
				body.Operations[i]["keyspace"] = other.keyspace
			}
		}
		r.effect = max(r.effect, o.effect())
	}
	r.decode = func(received reply) (batchResponse, error) {
		batch, err := decodeJSON[batchResponse](received)
		if err == nil && len(batch.Results) != len(operations) {
			err = fmt.Errorf("%d results for %d operations", len(batch.Results), len(operations))
		}
		if err == nil && len(operations) > 0 && !slices.ContainsFunc(batch.Results, isDecided) {
			err = batch.Results[0].Error.failure()
		}
		return batch, err
	}
	r.body, err = json.Marshal(body)
	return r, err
}

func (r response) hasSucceeded() bool { return r.Error == nil }

// doubt reports a failed write as unknown.
func (r *response) doubt() {
	if found := r.Error; found != nil && !found.MayHaveApplied {
		unknown := Error{Code: ErrOutcomeUnknown, Detail: unknownDetail, MayHaveApplied: true, cause: found.failure()}
		r.Error = &problem{Error: unknown, doubted: found}
	}
}

func (p *problem) isRefusal() bool { return p != nil && p.RetryAfterSeconds != 0 && !p.MayHaveApplied }

func (p *problem) isNotStarted() bool {
	return p.isRefusal() && p.Code == ErrUnavailable && strings.HasPrefix(p.Detail, notStarted)
}

// problemOf makes the error of a request that of an operation.
func problemOf(err error) *problem {
	failure, ok := errors.AsType[*Error](err)
	if !ok {
		failure = ErrInvalid.with("the request cannot be encoded").because(err)
	}
	return &problem{Error: *failure, RetryAfterSeconds: int((failure.RetryAfter + time.Second - 1) / time.Second)}
}

func (p batchParts) stopping(batch batchResponse) *Error {
	for _, result := range batch.Results {
		if result.Error.isNotStarted() {
			return result.Error.failure()
		}
	}
	return nil
}

func (p batchParts) isIncomplete(batch batchResponse) bool {
	for i, o := range p.operations {
		if !p.hasSession && o.effect() != reads && batch.Results[i].Error != nil {
			return true
		}
	}
	return false
}

func (p batchParts) merge(first, later batchResponse) batchResponse {
	if p.hasSession {
		return p.doubt(first)
	}
	// A read must see the earlier writes of its key, so it comes from the attempt that alone applied the latest.
	merged, sources := slices.Clone(first.Results), map[string][]response{}
	for i, o := range p.operations {
		result, other := first.Results[i], later.Results[i]
		switch isRead := o.effect() == reads; {
		case isRead && sources[o.key] != nil:
			merged[i] = sources[o.key][i]
		case isRead && result.Error != nil:
			merged[i] = other
		case isRead:
		case result.Error == nil && other.Error != nil:
			sources[o.key] = first.Results
		case result.Error != nil && other.Error == nil:
			merged[i], sources[o.key] = other, later.Results
		case result.Error != nil && other.Error.MayHaveApplied:
			merged[i] = other
		}
	}
	return batchResponse{Results: merged}
}

func (p batchParts) doubt(batch batchResponse) batchResponse {
	for i, o := range p.operations {
		if o.effect() != reads {
			batch.Results[i].doubt()
		}
	}
	return batch
}
