package atoll

// Probes keep writes away from a frozen gateway, tell it from a slow request, and bring calls back to a preferred one.
// Only calls start probes, so an idle client falls silent.

import (
	"context"
	"net/http"
	"time"
)

const (
	// After this much silence, a gateway is probed before it gets a write, which could not fail over.
	silenceMax = time.Second
	// A write waits a fifth of its time for probes. If none is answered, the network is taken to be slow.
	probeWaitDivisor = 5
	// A probe can outlive the call that started it.
	probeTimeout = 10 * time.Second
	// How often the gateways before the current one are probed, and how long they have to answer.
	recheckTime = 2 * time.Second
	// Calls return to a gateway after this many probes in a row, or 30 s. Its datacenter needs time for missed writes.
	stableProbes = 16
	// A slow request stays at a gateway that answers probes for this many tenths of its time. Its own connection may be dead.
	slowSteps = 5
)

// responsive chooses the gateway for a write. After a silence, it probes one after the other until any answers.
func (s scope) responsive(ctx context.Context) *gateway {
	c := s.client
	c.mutex.Lock()
	defer c.mutex.Unlock()
	next, unasked, end := c.current, len(c.gateways), time.Now()
	// Without time for two round trips, the probes serve only later writes.
	if 2*next.probeTime < timeLeft(ctx) {
		end = end.Add(timeLeft(ctx) / probeWaitDivisor)
	}
	for c.isSilent() && ctx.Err() == nil {
		if unasked > 0 {
			s.probeForWrites(next)
			next, unasked = c.after(next), unasked-1
		} else if len(c.probes) == 0 || time.Until(end) <= 0 {
			break
		}
		ended := c.probeEnded
		c.mutex.Unlock()
		select {
		case <-ended:
		case <-ctx.Done():
		case <-time.After(time.Until(end) / time.Duration(unasked+1)):
		}
		c.mutex.Lock()
	}
	return c.current
}

// whenSilent fires when a slow request at g is due for a hedge: once a probe has had no answer for a step.
func (s scope) whenSilent(ctx context.Context, g *gateway, step time.Duration) <-chan time.Time {
	due := make(chan time.Time, 1)
	go func() {
		for i := range slowSteps {
			end := time.After(step)
			if i > 0 && !s.isAlive(ctx, g, step) {
				break
			}
			select {
			case <-end:
			case <-ctx.Done():
				return
			}
		}
		due <- time.Now()
	}()
	return due
}

// isAlive reports whether g has just answered another request, or answers a probe within step.
func (s scope) isAlive(ctx context.Context, g *gateway, step time.Duration) bool {
	s.client.mutex.Lock()
	silence := time.Since(g.answeredAt)
	s.client.mutex.Unlock()
	if silence < step/2 {
		return true
	}
	failure := s.probe(ctx, g, step)
	if failure != nil && (failure.Status == 0 || failure.Status >= http.StatusInternalServerError) {
		return false
	}
	s.client.answered(g, nil)
	return true
}

// recheck starts to probe the preferred gateways in the background, if calls have left them.
func (s scope) recheck() {
	c := s.client
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for _, g := range c.preferred() {
		if g.endWatch == nil {
			ctx, cancel := context.WithCancel(context.Background())
			g.endWatch, g.stableProbes = cancel, 0
			go s.watch(ctx, g)
		}
	}
}

// watch probes a gateway until it fails, or is stable and becomes the current one.
func (s scope) watch(ctx context.Context, g *gateway) {
	c := s.client
	for isWanted := true; isWanted && ctx.Err() == nil; {
		failure := s.probe(ctx, g, recheckTime)
		// These two refusals concern the client, and every gateway would give them.
		isUp := failure == nil || failure.Code == errDenied || failure.Status == http.StatusTooManyRequests
		isWanted = isUp && c.countProbe(g)
		select {
		case <-time.After(c.recheckPause):
		case <-ctx.Done():
		}
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	g.endWatch()
	g.endWatch = nil
}

// probeForWrites starts a probe, unless one is running. The caller holds the mutex.
func (s scope) probeForWrites(g *gateway) {
	c, started := s.client, time.Now()
	if c.probes[g] != nil {
		return
	}
	wanted, cancel := context.WithCancel(context.Background())
	c.probes[g] = cancel
	go func() {
		defer cancel()
		failure := s.probe(wanted, g, probeTimeout)
		c.mutex.Lock()
		defer c.mutex.Unlock()
		switch {
		case wanted.Err() != nil:
			return
		case failure == nil || failure.RetryAfter == 0 || failure.Status == http.StatusTooManyRequests:
			g.answeredAt, g.probeTime = time.Now(), time.Since(started)
			if c.isSilent() {
				c.current.suspect(0)
				c.current = g
			}
			c.endProbes()
		default:
			c.leave(g, failure)
			delete(c.probes, g)
		}
		close(c.probeEnded)
		c.probeEnded = make(chan struct{})
	}()
}

func (s scope) probe(ctx context.Context, g *gateway, timeout time.Duration) *Error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r := settingsRequest
	r.name = "probe"
	_, failure := r.attempt(ctx, s, g, 1)
	return failure
}

// endProbes cancels all probes. The caller holds the mutex.
func (c *Client) endProbes() {
	for _, cancel := range c.probes {
		cancel()
	}
	clear(c.probes)
}

// isSilent reports whether the current gateway needs a probe. The caller holds the mutex.
func (c *Client) isSilent() bool {
	return time.Since(c.current.answeredAt) > silenceMax
}
