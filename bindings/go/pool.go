package atoll

// The connections to one gateway. Feeds have their own, because a long poll occupies one for seconds.

import (
	"crypto/tls"
	"net"
	"net/http"
	"time"
)

const (
	// Below the gateway's 75 s, so that the client closes idle connections first.
	idleTimeout = time.Minute
	// A dial can outlive the call that started it.
	dialTimeout = 10 * time.Second
	// A sixteenth of a gateway's default limit. Further requests wait. Feeds need no limit: each uses one connection.
	connectionsMax = 256
)

type pool struct {
	calls, feeds *http.Transport
}

func newPool(config *tls.Config) pool {
	calls := &http.Transport{
		DialContext:         (&net.Dialer{Timeout: dialTimeout}).DialContext,
		TLSClientConfig:     config,
		TLSHandshakeTimeout: dialTimeout,
		IdleConnTimeout:     idleTimeout,
		MaxConnsPerHost:     connectionsMax,
		MaxIdleConnsPerHost: connectionsMax,
		DisableCompression:  true,
	}
	feeds := calls.Clone()
	feeds.MaxConnsPerHost = 0
	return pool{calls, feeds}
}

// closeIdle makes the next requests connect again. A write on a connection that the other side is closing has an
// unknown outcome; a refused connection has none. Behind one URL, a new connection may also lead to another node.
func (p pool) closeIdle() {
	p.calls.CloseIdleConnections()
	p.feeds.CloseIdleConnections()
}
