package atoll

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// effect says whether a request may be repeated.
type effect int

const (
	reads effect = iota
	idempotent
	writes
)

// With TLS 1.3, these alerts arrive after the request has left. The server has ended the handshake and read nothing.
var certificateRefused = regexp.MustCompile(`remote error: tls: (.*certificate|error decrypting message|access denied)`)

// request is a request whose response is decoded as R.
type request[R any] struct {
	name   string // for the hook
	method string
	route  string // empty for the keyspace's settings
	query  url.Values
	header http.Header
	body   []byte
	effect effect
	wait   time.Duration // of a long poll
	feed   *feedRoute    // shared by the polls of one feed
	parts  parts[R]      // nil unless it is a batch that is not atomic
	// isSlow marks a request that may take long on a healthy gateway, and is hedged early only at a silent one.
	isSlow bool
	// isResult reports whether an error is the stored result of the request's ID, and so that of every attempt. It may be nil.
	isResult func(*Error) bool
	// decode converts a success. It may return an *Error to fail the attempt.
	decode func(reply) (R, error)
}

type reply struct {
	status int
	header http.Header
	body   []byte
}

func decodeJSON[R any](received reply) (result R, err error) {
	err = json.Unmarshal(received.body, &result)
	return result, err
}

// attempt sends the request once, and reports that to the hook.
func (r request[R]) attempt(ctx context.Context, s scope, g *gateway, number int) (result R, failure *Error) {
	// A write could miss the alert, and have an unknown outcome. The probe before it shows whether the refusal holds.
	if refusal := g.refusal.Load(); refusal != nil && r.effect == writes {
		copied := *refusal
		return result, &copied
	}
	traceparent, end := s.client.observe(ctx, Attempt{Operation: r.name, Keyspace: s.keyspace, Gateway: g.url, Number: number})
	// The transport asks for a second connection only for a GET, or if it wrote nothing to the first.
	var wasSent atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { wasSent.Store(false) },
		GotConn: func(httptrace.GotConnInfo) { wasSent.Store(true) },
	})
	received, err := r.exchange(ctx, s, g, traceparent)
	defer func() { end(received.status, failure) }()
	code := ErrUnreachable
	if err == nil {
		g.refusal.Store(nil)
		if failure = received.check(g.url, r.route, r.effect); failure != nil {
			return result, failure
		}
		if result, err = r.decode(received); err == nil || errors.As(err, &failure) {
			return result, failure
		}
		code = ErrBadResponse
	}
	isRefused := received.status == 0 && certificateRefused.MatchString(err.Error())
	failure = code.with("%s", g.url).because(err)
	failure.MayHaveApplied, failure.RetryAfter = wasSent.Load() && r.effect != reads && !isRefused, backoffMin
	if isRefused {
		g.refusal.Store(failure)
	}
	return result, failure
}

func (r request[R]) exchange(ctx context.Context, s scope, g *gateway, traceparent string) (reply, error) {
	target := g.url + "/v1/keyspaces/" + url.PathEscape(s.keyspace)
	if r.route != "" {
		// The last tenth lets the gateway's own error arrive.
		query := url.Values{"timeout": {duration(max(1, (timeLeft(ctx)-r.wait)/10*9))}}
		maps.Copy(query, r.query)
		setUnlessZero(query, "level", s.level)
		target += "/" + r.route + "?" + query.Encode()
	}
	outgoing, err := http.NewRequestWithContext(ctx, r.method, target, bytes.NewReader(r.body))
	if err != nil {
		return reply{}, err
	}
	maps.Copy(outgoing.Header, r.header)
	if password := s.client.config.Password; password != "" {
		outgoing.Header.Set("Authorization", "Bearer "+password)
	}
	if traceparent != "" {
		outgoing.Header.Set("Traceparent", traceparent)
	}
	transport := g.pool.calls
	if r.feed != nil {
		transport = g.pool.feeds
	}
	// Unlike http.Client, this follows no redirect, which could turn a write into a GET.
	response, err := transport.RoundTrip(outgoing)
	if err != nil {
		return reply{}, err
	}
	defer response.Body.Close()
	if response.Close {
		// A stopping gateway answers like this, and closes its other connections soon.
		g.pool.closeIdle()
	}
	body, err := io.ReadAll(response.Body)
	return reply{response.StatusCode, response.Header, body}, err
}

// check returns the error in a response. A missing key and siblings are results, unless they fail an atomic batch.
func (r reply) check(gateway, route string, effect effect) *Error {
	if r.status < http.StatusMultipleChoices {
		return nil
	}
	if found, err := decodeJSON[problem](r); err == nil && bytes.Contains(r.body, []byte(`"may_have_applied"`)) {
		if route != "batch" && (found.Code == ErrNotFound || found.Code == ErrSiblings) {
			return nil
		}
		return found.failure()
	}
	failure := ErrBadResponse.with("%s answered with HTTP %d and no details; check the URL and any proxy", gateway, r.status)
	isServerError := r.status >= http.StatusInternalServerError
	failure.Status, failure.MayHaveApplied = r.status, isServerError && effect != reads
	if isServerError || r.status == http.StatusRequestTimeout || r.status == http.StatusTooManyRequests {
		failure.RetryAfter = max(backoffMin, time.Duration(r.number("Retry-After"))*time.Second)
	}
	return failure
}

// number returns the value of a numeric header or an ETag, or 0 without one.
func (r reply) number(name string) uint64 {
	number, _ := strconv.ParseUint(strings.Trim(r.header.Get(name), `W/"`), 10, 64)
	return number
}

// duration rounds up. The gateway accepts at most ten digits, and refuses what is not positive.
func duration(d time.Duration) string {
	if d.Milliseconds() >= 1e9 {
		return fmt.Sprintf("%ds", (d-1)/time.Second+1)
	}
	return fmt.Sprintf("%dms", (d+time.Millisecond-1)/time.Millisecond)
}

func setUnlessZero[V comparable](query url.Values, name string, value V) {
	var zero V
	if value != zero {
		query.Set(name, fmt.Sprint(value))
	}
}
