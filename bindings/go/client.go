// Package atoll is a client for the HTTP gateways of Atoll, a geo-replicated key-value store.
//
// Calls fail over between gateways within a deadline, and never repeat a write that may have been
// applied. Keys, fields and members are strings that may hold any bytes. Clients, keyspaces and
// sessions are safe for concurrent use.
package atoll

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"
)

// Enough for a hedge after 1 s, or several refusals with Retry-After: 1.
const defaultTimeout = 5 * time.Second

// Level is a consistency level. LOCAL is the datacenter of the gateway that answers.
type Level string

// The named levels. Others are written like "LOCAL_QUORUM+1".
const (
	One         Level = "ONE"
	Two         Level = "TWO"
	Three       Level = "THREE"
	LocalOne    Level = "LOCAL_ONE"
	LocalQuorum Level = "LOCAL_QUORUM"
	Quorum      Level = "QUORUM"
	EachQuorum  Level = "EACH_QUORUM"
	All         Level = "ALL"
)

// Config configures a [Client]. The zero value takes everything from the environment.
type Config struct {
	// Gateways are URLs in order of preference. The default is $ATOLL_HTTP_ALL, or else $ATOLL_HTTP.
	Gateways []string
	// Password defaults to $ATOLL_PASSWORD, unless TLS has a client certificate.
	Password string
	// TLS may hold CAs and a client certificate. RootCAs default to the file $ATOLL_CA, or else the system's.
	TLS *tls.Config
	// Level defaults to LocalQuorum.
	Level Level
	// Timeout limits each call or page, including retries; a context can shorten it. The default is 5 s.
	Timeout time.Duration
	// OnAttempt sees each attempt, including retries, hedges and probes.
	OnAttempt AttemptHook
}

// Client is a client of one cluster. Create one and share it.
type Client struct {
	config       Config
	gateways     []*gateway
	recheckPause time.Duration // shorter in tests

	mutex      sync.Mutex
	current    *gateway
	probes     map[*gateway]context.CancelFunc // the probes that writes wait for
	probeEnded chan struct{}                   // closed and replaced whenever one of them ends
}

// New validates the configuration. The client connects on first use.
func New(config Config) (*Client, error) {
	var err error
	if config.Gateways, err = gatewayURLs(config.Gateways); err != nil {
		return nil, err
	}
	if config.TLS, err = tlsConfig(config.TLS); err != nil {
		return nil, err
	}
	if len(config.TLS.Certificates) == 0 && config.TLS.GetClientCertificate == nil {
		if config.Password = cmp.Or(config.Password, os.Getenv("ATOLL_PASSWORD")); config.Password == "" {
			return nil, ErrInvalid.with("no credentials are given; set Config.Password or ATOLL_PASSWORD")
		}
	}
	config.Password = strings.TrimSpace(config.Password)
	if config.Timeout = cmp.Or(config.Timeout, defaultTimeout); config.Timeout < 0 {
		return nil, ErrInvalid.with("Config.Timeout must be positive, not %v", config.Timeout)
	}
	urls := config.Gateways
	if len(urls) == 1 {
		// One URL may lead to several nodes, so hedges and probes get a second pool of connections to it.
		urls = []string{urls[0], urls[0]}
	}
	gateways := convert(urls, func(url string) *gateway { return &gateway{url: url, pool: newPool(config.TLS)} })
	return &Client{
		config: config, gateways: gateways, recheckPause: recheckTime, current: gateways[0],
		probes: map[*gateway]context.CancelFunc{}, probeEnded: make(chan struct{}),
	}, nil
}

// Close closes the idle connections. To end calls in progress, cancel their contexts.
func (c *Client) Close() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.endProbes()
	for _, g := range c.gateways {
		if g.endWatch != nil {
			g.endWatch()
		}
		g.pool.closeIdle()
	}
}

func gatewayURLs(given []string) ([]string, error) {
	if len(given) == 0 {
		list := cmp.Or(os.Getenv("ATOLL_HTTP_ALL"), os.Getenv("ATOLL_HTTP"))
		given = strings.Fields(strings.ReplaceAll(list, ",", " "))
	}
	if len(given) == 0 {
		return nil, ErrInvalid.with(`no gateway is given; set Config.Gateways or ATOLL_HTTP_ALL: eval "$(atoll dev env)"`)
	}
	urls := make([]string, len(given))
	for i, text := range given {
		parsed, err := url.Parse(text)
		if err != nil || parsed.Host == "" || parsed.Scheme != "http" && parsed.Scheme != "https" {
			return nil, ErrInvalid.with("gateway %q must be an http:// or https:// URL", text)
		}
		urls[i] = parsed.Scheme + "://" + parsed.Host + strings.TrimSuffix(parsed.EscapedPath(), "/")
	}
	return urls, nil
}

func tlsConfig(given *tls.Config) (*tls.Config, error) {
	config, path := cmp.Or(given.Clone(), &tls.Config{}), os.Getenv("ATOLL_CA")
	// net/http adds "h2" to a configuration that it has used, but this client speaks only HTTP/1.1.
	config.NextProtos = nil
	if config.RootCAs != nil || path == "" {
		return config, nil
	}
	pem, err := os.ReadFile(path)
	if err != nil {
		return nil, ErrInvalid.with("ATOLL_CA").because(err)
	}
	if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
		return nil, ErrInvalid.with("ATOLL_CA: %s holds no PEM certificate", path)
	}
	return config, nil
}
