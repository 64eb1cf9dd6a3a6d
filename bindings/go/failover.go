package atoll

// Retries, hedges and the choice of a gateway. bindings/typescript/src/failover.ts has the same rules.
//
// Invariant: a write that is not idempotent is sent again only if its previous attempt is known to
// have had no effect.

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"time"
)

const (
	// After this much silence, a gateway is probed before it gets a write, which could not fail over.
	silenceMax = time.Second
	// The next gateway is also asked after a fifth of the time.
	hedgesMax  = 5
	backoffMin = 50 * time.Millisecond
	backoffMax = time.Second
)

// scope is what the requests of a handle share.
type scope struct {
	client   *Client
	keyspace string
	level    Level
	timeout  time.Duration
	session  *Session
}

type settings struct{ Conflict string }

var settingsRequest = request[settings]{method: http.MethodGet, decode: decodeJSON[settings]}

type outcome[R any] struct {
	gateway int
	value   R
	failure *Error
}

// flight holds the attempts of one request.
type flight[R any] struct {
	request[R]
	scope
	running        map[int]bool // by gateway
	outcomes       chan outcome[R]
	mayHaveApplied bool
}

// send tries the gateways until one decides the request. No attempt outlives it.
func (r request[R]) send(ctx context.Context, s scope) (R, error) {
	// A long poll may wait at two gateways.
	ctx, cancel := context.WithTimeout(ctx, s.timeout+2*r.wait)
	f := flight[R]{request: r, scope: s, running: map[int]bool{}, outcomes: make(chan outcome[R])}
	value, err := f.run(ctx)
	cancel()
	for range f.running {
		if late := <-f.outcomes; late.failure != nil {
			s.client.suspect(late.gateway)
			f.mayHaveApplied = f.mayHaveApplied || late.failure.MayHaveApplied
		} else if err != nil {
			value, err = late.value, nil
		}
	}
	if err != nil && f.mayHaveApplied && !errors.Is(err, ErrOutcomeUnknown) {
		const detail = "the write may or may not have been applied; read the key before you repeat it"
		err = &Error{Code: ErrOutcomeUnknown, Detail: detail, MayHaveApplied: true, cause: err}
	}
	return value, err
}

func (f *flight[R]) run(ctx context.Context) (none R, err error) {
	c, hedge := f.client, f.wait+max(backoffMin, (timeLeft(ctx)-f.wait)/hedgesMax)
	next, outdated := c.preferred(), map[int]bool{}
	due := time.After(0)
	var last *Error
	for failures := 0; ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-due:
			if f.effect != writes {
				due = time.After(hedge)
			} else if next = f.responsive(ctx); ctx.Err() != nil {
				continue
			}
			f.start(ctx, next)
			next = c.after(next)
		case ended := <-f.outcomes:
			delete(f.running, ended.gateway)
			if ended.failure == nil {
				c.answered(ended.gateway, f.running)
				return ended.value, nil
			}
			f.mayHaveApplied = f.mayHaveApplied || ended.failure.MayHaveApplied
			switch {
			case ended.failure.Code == "route-not-found":
				// During an upgrade, another gateway may have the route.
				c.failed(ended.gateway)
				if outdated[ended.gateway] = true; len(outdated) == len(c.config.Gateways) {
					return none, ended.failure
				}
			case ended.failure.RetryAfter == 0:
				c.answered(ended.gateway, f.running)
				return none, ended.failure
			case ctx.Err() != nil:
				c.suspect(ended.gateway)
				continue
			case ended.failure.Status == http.StatusTooManyRequests:
				// A rate limit applies to the client, and is no reason to leave the gateway.
				next = ended.gateway
			default:
				c.failed(ended.gateway)
			}
			last, failures = ended.failure, failures+1
			pause := c.pause(last, failures)
			if len(f.running) == 0 && (pause >= timeLeft(ctx) || f.mayHaveApplied && f.effect == writes) {
				return none, last
			}
			due = time.After(pause)
		}
	}
	return none, interrupted(ctx, last)
}

func (f *flight[R]) start(ctx context.Context, gateway int) {
	if f.running[gateway] {
		return
	}
	f.running[gateway] = true
	go func() {
		value, failure := f.attempt(ctx, f.scope, f.client.config.Gateways[gateway])
		f.outcomes <- outcome[R]{gateway, value, failure}
	}()
}

func (c *Client) preferred() int {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.current
}

func (c *Client) after(gateway int) int {
	return (gateway + 1) % len(c.config.Gateways)
}

func (c *Client) answered(gateway int, overtaken map[int]bool) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.answeredAt[gateway] = time.Now()
	if overtaken[c.current] || c.isSilent() {
		c.current = gateway
	}
}

// suspect makes the next write probe a gateway that may be frozen.
func (c *Client) suspect(gateway int) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.answeredAt[gateway] = time.Time{}
}

func (c *Client) failed(gateway int) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.leave(gateway)
}

// leave moves on from a gateway that has failed. The caller holds the mutex.
func (c *Client) leave(gateway int) {
	c.answeredAt[gateway] = time.Time{}
	if c.current == gateway {
		c.current = c.after(gateway)
	}
}

// pause is positive after a refusal for load, and whenever every gateway has had its turn.
func (c *Client) pause(last *Error, failures int) time.Duration {
	count := len(c.config.Gateways)
	if last.Status != http.StatusTooManyRequests && last.Code != ErrOverloaded && failures%count != 0 {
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
	if last == nil {
		last = &Error{Code: ErrTimeout, Detail: "the call did not finish in time", RetryAfter: backoffMin}
	}
	return last.because(errors.Join(last.cause, ctx.Err()))
}
