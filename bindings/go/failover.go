package atoll

// The attempts of one request: retries and hedges. bindings/typescript/src/failover.ts has the same rules.
//
// Invariants:
//   - A write that is not idempotent is sent again only if its previous attempt is known to have had no effect.
//   - An error says "not applied" only if that holds for every attempt.

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"
)

const (
	// The next gateway is also asked after a fifth of the time.
	hedgesMax = 5
	// A batch with failed writes waits this many hedge delays for its other attempts, which may have started one later.
	mergeHedges = 2
	backoffMin  = 50 * time.Millisecond
	backoffMax  = time.Second
)

// scope is what the requests of a handle share.
type scope struct {
	client   *Client
	keyspace string
	level    Level
	timeout  time.Duration
	session  *Session
}

type settings struct {
	Conflict   string
	TTLSeconds float64 `json:"ttl_seconds"`
}

var settingsRequest = request[settings]{name: "settings", method: http.MethodGet, decode: decodeJSON[settings]}

// feedRoute says where a feed's cursor is valid. At a local level, that is only in one datacenter.
type feedRoute struct {
	accepting *gateway
	refusing  map[*gateway]bool
}

// parts has the rules for a result whose operations succeed or fail separately.
type parts[R any] interface {
	// stopping returns the error of the operations that the gateway has not started because it is stopping, or nil.
	stopping(result R) *Error
	// isIncomplete reports whether the result of another attempt could complete it.
	isIncomplete(result R) bool
	merge(first, later R) R
	// doubt reports its failed writes as unknown, because another attempt may have applied them.
	doubt(result R) R
}

type outcome[R any] struct {
	gateway *gateway
	value   R
	failure *Error
}

// flight holds the attempts of one request.
type flight[R any] struct {
	request[R]
	scope
	hedge    time.Duration
	next     *gateway
	running  []*gateway        // in the order of their start
	unsuited map[*gateway]bool // cannot serve this request, although others may
	outcomes chan outcome[R]
	attempts int
	last     *Error
	// Whether an attempt without a result may have been applied.
	mayHaveApplied bool
}

// send tries the gateways until one decides the request. No attempt outlives it.
func (r request[R]) send(ctx context.Context, s scope) (R, error) {
	// A long poll may wait at two gateways.
	ctx, cancel := context.WithTimeout(ctx, s.timeout+2*r.wait)
	f := flight[R]{request: r, scope: s, next: s.client.first(), unsuited: map[*gateway]bool{}, outcomes: make(chan outcome[R])}
	f.hedge = r.wait + max(backoffMin, (timeLeft(ctx)-r.wait)/hedgesMax)
	if r.feed != nil && r.feed.refusing[f.next] && r.feed.accepting != nil {
		f.next = r.feed.accepting
	}
	s.recheck()
	value, err := f.run(ctx)
	if err == nil && r.parts != nil {
		value = f.merged(ctx, value)
	} else if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		s.client.suspect(f.running...)
	}
	cancel()
	for len(f.running) > 0 {
		late := <-f.outcomes
		if f.finish(late); late.failure == nil && err != nil {
			value, err = late.value, nil
		} else if late.failure == nil && r.parts != nil {
			value = r.parts.merge(value, late.value)
		}
	}
	if err != nil && f.last != nil && r.isResult != nil && r.isResult(f.last) {
		return value, f.last
	}
	if f.mayHaveApplied && err == nil && r.parts != nil {
		value = r.parts.doubt(value)
	} else if f.mayHaveApplied && err != nil && !errors.Is(err, ErrOutcomeUnknown) {
		err = &Error{Code: ErrOutcomeUnknown, Detail: unknownDetail, MayHaveApplied: true, cause: err}
	}
	return value, err
}

// run returns the first result.
func (f *flight[R]) run(ctx context.Context) (none R, err error) {
	due := time.After(0)
	for failures := 0; ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-due:
			if f.isSlow && f.wait == 0 {
				due = f.whenSilent(ctx, f.next, f.hedge/2)
			} else if f.effect != writes {
				due = time.After(f.hedge)
			} else if f.next = f.responsive(ctx); ctx.Err() != nil {
				continue
			}
			f.start(ctx)
		case ended := <-f.outcomes:
			overtaken := f.finish(ended)
			if ended.failure == nil {
				if f.feed != nil {
					f.feed.accepting = ended.gateway
				}
				f.client.answered(ended.gateway, overtaken)
				if f.parts != nil {
					if stopping := f.parts.stopping(ended.value); stopping != nil {
						f.client.failed(ended.gateway, stopping)
					}
				}
				return ended.value, nil
			}
			if ctx.Err() != nil && ended.failure.RetryAfter > 0 {
				if errors.Is(ctx.Err(), context.DeadlineExceeded) {
					f.client.suspect(ended.gateway)
				}
				continue
			}
			if !f.mayRetry(ended, overtaken) {
				return none, f.last
			}
			failures++
			pause := f.client.pause(ended.failure, failures)
			if len(f.running) == 0 && (pause >= timeLeft(ctx) || f.mayHaveApplied && f.effect == writes) {
				return none, orTimeout(f.last)
			}
			due = time.After(pause)
		}
	}
	return none, interrupted(ctx, f.last)
}

// merged completes the result of a batch with those of the attempts that are still running.
func (f *flight[R]) merged(ctx context.Context, result R) R {
	end := time.After(mergeHedges * f.hedge)
	for len(f.running) > 0 && f.parts.isIncomplete(result) {
		select {
		case ended := <-f.outcomes:
			if f.finish(ended); ended.failure == nil {
				result = f.parts.merge(result, ended.value)
			}
		case <-end:
			return result
		case <-ctx.Done():
			return result
		}
	}
	return result
}

func (f *flight[R]) start(ctx context.Context) {
	g := f.next
	if f.next = f.client.after(g); slices.Contains(f.running, g) {
		return
	}
	f.running, f.attempts = append(f.running, g), f.attempts+1
	go func(number int) {
		value, failure := f.attempt(ctx, f.scope, g, number)
		f.outcomes <- outcome[R]{g, value, failure}
	}(f.attempts)
}

// finish records the end of an attempt, and returns the gateways that were asked earlier and have not answered.
func (f *flight[R]) finish(ended outcome[R]) (overtaken []*gateway) {
	f.mayHaveApplied = f.mayHaveApplied || ended.failure != nil && ended.failure.MayHaveApplied
	position := slices.Index(f.running, ended.gateway)
	f.running = slices.Delete(f.running, position, position+1)
	return f.running[:position]
}

// mayRetry records a failed attempt, and reports whether another one may succeed.
func (f *flight[R]) mayRetry(ended outcome[R], overtaken []*gateway) bool {
	c, g, failure := f.client, ended.gateway, ended.failure
	hasOthers := func() bool {
		f.unsuited[g] = true
		return len(f.unsuited) < len(c.gateways)
	}
	if failure.Code == errCursorNotLocal && f.feed != nil {
		// The gateway still suits other calls. While any other may accept the cursor, the feed has only an outage.
		if f.feed.refusing[g] = true; hasOthers() {
			return true
		}
	}
	f.last = failure
	switch {
	case failure.Code == errRouteNotFound:
		// During an upgrade, another gateway may have the feature.
		c.failed(g, failure)
		return hasOthers()
	case failure.RetryAfter == 0:
		c.answered(g, overtaken)
		return false
	case failure.holdsAtAllGateways():
		f.next = g
	default:
		c.failed(g, failure)
	}
	return true
}

// A rate limit applies to the client, and a build to the index. Neither is a reason to leave the gateway.
func (e *Error) holdsAtAllGateways() bool {
	return e.Status == http.StatusTooManyRequests || e.Code == ErrIndexBuilding
}

// pause is positive after a refusal for load, and whenever every gateway has had its turn.
func (c *Client) pause(last *Error, failures int) time.Duration {
	count := len(c.gateways)
	if !last.holdsAtAllGateways() && last.Code != ErrOverloaded && failures%count != 0 {
		return 0
	}
	backoff := min(backoffMin<<min(failures/count, 16), backoffMax)
	return last.RetryAfter + (backoff+rand.N(backoff))/2
}

func timeLeft(ctx context.Context) time.Duration {
	deadline, _ := ctx.Deadline()
	return time.Until(deadline)
}

// interrupted is the error of a call whose context has ended. last is its latest failure, or nil.
func interrupted(ctx context.Context, last *Error) *Error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return ErrAborted.with("the call was aborted").because(ctx.Err())
	}
	// A copy, because the hook has seen the original.
	failure := *orTimeout(last)
	return failure.because(errors.Join(failure.cause, ctx.Err()))
}

func orTimeout(last *Error) *Error {
	if last == nil {
		return &Error{Code: ErrTimeout, Detail: "the call did not finish in time", RetryAfter: backoffMin}
	}
	return last
}
