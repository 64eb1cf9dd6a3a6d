package atoll

// Probes keep writes away from a frozen gateway. Calls share them, and a probe's result fails no call.

import (
	"context"
	"net/http"
	"time"
)

const (
	// A write waits a fifth of its time for probes. If none is answered, the network is taken to be slow.
	probeWaitDivisor = 5
	// A probe can outlive the call that started it.
	probeTimeout = 10 * time.Second
)

// responsive chooses the gateway for a write. After a silence, it probes one after the other until any answers.
func (s scope) responsive(ctx context.Context) int {
	c := s.client
	c.mutex.Lock()
	defer c.mutex.Unlock()
	next, unasked, end := c.current, len(c.config.Gateways), time.Now()
	if unasked == 1 {
		return next
	}
	// Without time for two round trips, the probes serve only later writes.
	if 2*c.probeTimes[next] < timeLeft(ctx) {
		end = end.Add(timeLeft(ctx) / probeWaitDivisor)
	}
	for c.isSilent() && ctx.Err() == nil {
		if unasked > 0 {
			s.probe(next)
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

// probe starts a probe, unless one is running. The caller holds the mutex.
func (s scope) probe(gateway int) {
	c, started := s.client, time.Now()
	if c.probes[gateway] != nil {
		return
	}
	wanted, cancel := context.WithCancel(context.Background())
	c.probes[gateway] = cancel
	go func() {
		ctx, stop := context.WithTimeout(wanted, probeTimeout)
		defer stop()
		_, failure := settingsRequest.attempt(ctx, s, c.config.Gateways[gateway])
		c.mutex.Lock()
		defer c.mutex.Unlock()
		switch {
		case wanted.Err() != nil:
			return
		case failure == nil || failure.RetryAfter == 0 || failure.Status == http.StatusTooManyRequests:
			c.answeredAt[gateway], c.probeTimes[gateway] = time.Now(), time.Since(started)
			if c.isSilent() {
				c.current = gateway
			}
			c.endProbes()
		default:
			c.leave(gateway)
			delete(c.probes, gateway)
		}
		close(c.probeEnded)
		c.probeEnded = make(chan struct{})
	}()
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
	return time.Since(c.answeredAt[c.current]) > silenceMax
}
