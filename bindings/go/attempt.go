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

// request is a request whose response is decoded as R.
type request[R any] struct {
	method string
	route  string // empty for the keyspace's settings
	query  url.Values
	header http.Header
	body   []byte
	effect effect
	wait   time.Duration // of a long poll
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

// attempt sends the request once.
func (r request[R]) attempt(ctx context.Context, s scope, gateway string) (result R, failure *Error) {
	// The transport asks for a second connection only for a GET, or if it wrote nothing to the first.
	var wasSent atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { wasSent.Store(false) },
		GotConn: func(httptrace.GotConnInfo) { wasSent.Store(true) },
	})
	code := ErrUnreachable
	received, err := r.exchange(ctx, s, gateway)
	if err == nil {
		if failure = received.check(gateway, r.effect); failure != nil {
			return result, failure
		}
		if result, err = r.decode(received); err == nil || errors.As(err, &failure) {
			return result, failure
		}
		code = ErrBadResponse
	}
	failure = code.with("%s", gateway).because(err)
	failure.MayHaveApplied, failure.RetryAfter = wasSent.Load() && r.effect != reads, backoffMin
	return result, failure
}

func (r request[R]) exchange(ctx context.Context, s scope, gateway string) (reply, error) {
	target := gateway + "/v1/keyspaces/" + url.PathEscape(s.keyspace)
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
	// Unlike http.Client, this follows no redirect, which could turn a write into a GET.
	response, err := s.client.transport.RoundTrip(outgoing)
	if err != nil {
		return reply{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return reply{response.StatusCode, response.Header, body}, err
}

// check returns the error in a response. A missing key and siblings are results.
func (r reply) check(gateway string, effect effect) *Error {
	if r.status < http.StatusMultipleChoices {
		return nil
	}
	if found, err := decodeJSON[problem](r); err == nil && bytes.Contains(r.body, []byte(`"may_have_applied"`)) {
		if found.Code == ErrNotFound || found.Code == ErrSiblings {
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
