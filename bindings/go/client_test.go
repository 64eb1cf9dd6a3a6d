package atoll_test

// Retry rules, against scripted gateways. tests/conformance covers a real cluster.

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"atoll"
)

func TestRefusedWriteMovesOnAndRateLimitedOneStays(t *testing.T) {
	keys := gateways(t, "abb", answer(503, refusal("unavailable", 1)), answer(429, ""), written)
	expect(t, keys.Delete(ctx, "key"), nil)
}

func TestRetryAfterBeyondTheDeadlineEndsTheCall(t *testing.T) {
	expectError(t, gateways(t, "a", answer(503, refusal("overloaded", 3600))).Delete(ctx, "key"), atoll.ErrOverloaded)
}

func TestWriteThatMayHaveBeenAppliedIsSentOnce(t *testing.T) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	abort := func(w http.ResponseWriter, r *http.Request) {
		cancel()
		silence(w, r)
	}
	uncertain := answer(503, `{"code":"unavailable","may_have_applied":true,"retry_after":1}`)
	for _, handler := range []http.HandlerFunc{hangUp, answer(502, ""), uncertain, abort} {
		err := gateways(t, "a", handler).Delete(ctx, "key")
		expectError(t, err, atoll.ErrOutcomeUnknown)
		expect(t, errors.Is(err, atoll.ErrUnavailable) || errors.Is(err, atoll.ErrAborted), false)
	}
}

func TestAdditionWithIDIsRetriedAndStaysUnknownAfterRefusal(t *testing.T) {
	expired := answer(200, `{"results":[{"error":`+refusal("request-expired", 0)+`}]}`)
	keys := gateways(t, "abba", hangUp, answer(200, `{"results":[{"sum":"7","repeated":true}]}`), hangUp, expired)
	added, err := keys.Add(ctx, "key", 1, atoll.Once(atoll.NewRequestID()))
	expect(t, err, nil)
	expect(t, added, atoll.Added{Sum: 7, Repeated: true})
	_, err = keys.Add(ctx, "key", 1, atoll.Once(atoll.NewRequestID()))
	expectError(t, err, atoll.ErrOutcomeUnknown)
}

func TestSlowReadIsHedgedAndCanStillWin(t *testing.T) {
	hedged := make(chan struct{})
	slow := func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-hedged:
			answer(200, "slow")(w, r)
		case <-r.Context().Done():
		}
	}
	silent := func(_ http.ResponseWriter, r *http.Request) {
		close(hedged)
		<-r.Context().Done()
	}
	value, err := gateways(t, "ab", slow, silent).WithTimeout(5*time.Second).Get(ctx, "key")
	expect(t, err, nil)
	expect(t, value, "slow")
}

func TestBatchIsRepeatedOnlyIfAllOfItWasRefused(t *testing.T) {
	refused := `{"error":` + refusal("unavailable", 1) + `}`
	batch := func(first string) http.HandlerFunc { return answer(200, `{"results":[`+first+","+refused+`]}`) }
	keys := gateways(t, "ab", batch(refused), batch(`{"version":18446744073709551615}`))
	results, err := keys.Batch().Set("x", "").Set("y", "").Run(ctx)
	expectError(t, err, atoll.ErrBatch)
	expect(t, results[0].Written.Version, math.MaxUint64)
	expectError(t, results[1].Err, atoll.ErrUnavailable)
}

func TestConcurrentCallsOfSessionPassItsTokenOn(t *testing.T) {
	var session atoll.Session
	keys, ended := gateways(t, "aaa", answer(200, "")).WithSession(&session), make(chan error, 3)
	for range 3 {
		go func() { ended <- errorOf(keys.Get(ctx, "key")) }()
	}
	expect(t, errors.Join(<-ended, <-ended, <-ended), nil)
	expect(t, session.Token(), "new+++")
}

func TestFeedWaitsOutAnOutage(t *testing.T) {
	outage := answer(503, refusal("overloaded", 3600))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	keys := gateways(t, "aa", answer(200, `{"cursor":"A"}`), func(w http.ResponseWriter, r *http.Request) {
		outage(w, r)
		time.AfterFunc(100*time.Millisecond, cancel)
	})
	var last error
	for _, last = range keys.Changes(ctx, atoll.Feed{}) {
	}
	expectError(t, last, atoll.ErrAborted)
}

func TestWriteDoesNotSpendItsTimeOnSlowProbes(t *testing.T) {
	expect(t, probedGateways(t, nil, silence, "a", written).WithTimeout(10*time.Second).Delete(ctx, "key"), nil)
}

func TestWritesShareProbeButNotItsAbortOrError(t *testing.T) {
	var probes atomic.Int32
	first, abort := context.WithCancel(ctx)
	defer abort()
	release := make(chan struct{})
	keys := probedGateways(t, nil, func(w http.ResponseWriter, r *http.Request) {
		probes.Add(1)
		abort()
		<-release
		answer(403, refusal("forbidden", 0))(w, r)
	}, "aaa", written).WithTimeout(time.Hour)
	aborted, ended := keys.Delete(first, "key"), make(chan error, 3)
	for range 3 {
		go func() { ended <- keys.Delete(ctx, "key") }()
	}
	close(release)
	expectError(t, aborted, atoll.ErrAborted)
	expect(t, errors.Join(<-ended, <-ended, <-ended), nil)
	expect(t, probes.Load(), 1)
}

func TestEmptyEditOnlyRenewsTheTTL(t *testing.T) {
	asked := make(chan string, 1)
	keys := gateways(t, "aa", answer(200, `{"results":[{"sum":"7"}]}`), func(w http.ResponseWriter, r *http.Request) {
		asked <- r.URL.Path + " " + r.URL.Query().Get("ttl")
		answer(200, "")(w, r)
	})
	_, err := keys.Edit(ctx, "key", atoll.SetEdit{})
	expect(t, err, nil)
	results, err := keys.Batch().Edit("x", atoll.MapEdit{}).Add("y", 1).Run(ctx)
	expect(t, err, nil)
	expect(t, results[1].Added.Sum, 7)
	_, err = keys.Edit(ctx, "key", atoll.SetEdit{}, atoll.RenewTTL(time.Second))
	expect(t, err, nil)
	expect(t, <-asked, "/a/v1/keyspaces/k/touch 1000ms")
}

func TestLongSessionTokenTravelsInBatch(t *testing.T) {
	session := atoll.ResumeSession(strings.Repeat("t", 8001))
	keys := gateways(t, "a", answer(200, `{"results":[{"values":[{"value":"b"}]}],"session":"next"}`))
	value, err := keys.WithSession(session).Get(ctx, "key")
	expect(t, err, nil)
	expect(t, value, "b")
	expect(t, session.Token(), "next")
}

func TestEntryOfKeysOnlyScanRefusesToGiveValue(t *testing.T) {
	page, err := gateways(t, "a", answer(200, `{"items":[{"key":"x"}]}`)).ScanPage(ctx, atoll.Scan{KeysOnly: true})
	expect(t, err, nil)
	_, err = page.Entries[0].Value()
	expectError(t, err, atoll.ErrInvalid)
	_, err = page.Entries[0].Values()
	expectError(t, err, atoll.ErrInvalid)
	_, err = page.Entries[0].Members()
	expectError(t, err, atoll.ErrInvalid)
}

func TestLookupAsksEachGatewayForItsRouteOnce(t *testing.T) {
	old := answer(404, refusal("route-not-found", 0))
	keys := gateways(t, "abab", old, old, old, answer(200, `{"found":true}`))
	_, err := keys.Contains(ctx, "key", "x")
	expectError(t, err, "route-not-found")
	found, err := keys.Contains(ctx, "key", "x")
	expect(t, err, nil)
	expect(t, found, true)
}

func TestUpdateThatDeletesPartialReplyReadsAgain(t *testing.T) {
	keys := gateways(t, "aaaa", answer(200, strings.Repeat("x", 4<<20)), written, answer(200, "rest"), written)
	_, err := keys.Update(ctx, "key", func([]string) (string, error) { return "", atoll.Delete })
	expect(t, err, nil)
}
