package atoll

// The choice of a gateway. bindings/typescript/src/selector.ts has the same rules.
//
// Calls start at the current gateway. It changes when it fails, when another one overtakes it, and when an
// earlier one of the list has become stable.

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

// A gateway's connections are renewed at most this often, so that a series of timeouts adds no storm of handshakes.
const renewPauseMin = time.Second

type gateway struct {
	url  string
	pool pool
	// Its refusal of the client's certificate, unless it has answered since.
	refusal atomic.Pointer[Error]

	// The client's mutex guards the rest.
	answeredAt   time.Time     // zero if it has failed since
	probeTime    time.Duration // the round trip of the latest probe that it answered
	renewedAt    time.Time
	stableProbes int                // the probes for a return to it that have succeeded since its latest failure
	endWatch     context.CancelFunc // while those probes run
}

// first returns the gateway at which calls start.
func (c *Client) first() *gateway {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.current
}

func (c *Client) after(g *gateway) *gateway {
	return c.gateways[(slices.Index(c.gateways, g)+1)%len(c.gateways)]
}

// answered records a reply. The overtaken gateways got the request earlier, and have not answered.
func (c *Client) answered(g *gateway, overtaken []*gateway) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	g.answeredAt = time.Now()
	for _, slower := range overtaken {
		slower.suspect(0)
	}
	if slices.Contains(overtaken, c.current) {
		c.current = g
	}
}

// suspect makes the next write probe gateways that may be frozen.
func (c *Client) suspect(silent ...*gateway) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for _, g := range silent {
		g.suspect(0)
	}
}

func (c *Client) failed(g *gateway, failure *Error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.leave(g, failure)
}

// countProbe returns to a preferred gateway once it is stable, and reports whether it needs more probes.
func (c *Client) countProbe(g *gateway) bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if !slices.Contains(c.preferred(), g) {
		return false
	}
	if g.stableProbes++; g.stableProbes >= stableProbes {
		c.current, g.answeredAt = g, time.Now()
	}
	return c.current != g
}

// leave moves on from a gateway that has failed. The caller holds the mutex.
func (c *Client) leave(g *gateway, failure *Error) {
	g.suspect(failure.Status)
	if c.current == g {
		c.current = c.after(g)
	}
}

// preferred returns the gateways that are listed before the current one's URL. The caller holds the mutex.
func (c *Client) preferred() []*gateway {
	return c.gateways[:slices.IndexFunc(c.gateways, func(g *gateway) bool { return g.url == c.current.url })]
}

// suspect makes the next write probe it. Unless it has refused with a status, its other connections may be
// dead too. The caller holds the mutex.
func (g *gateway) suspect(status int) {
	g.answeredAt, g.stableProbes = time.Time{}, 0
	if status == 0 && time.Since(g.renewedAt) >= renewPauseMin {
		g.renewedAt = time.Now()
		g.pool.closeIdle()
	}
}
