package atoll_test

// The choice of gateways and connections.

import (
	"context"
	"iter"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"atoll"
)

var (
	page     = answer(200, `{"cursor":"A"}`)
	notLocal = answer(409, refusal("cursor-not-local", 0))
)

func TestCallsReturnToPreferredGatewayAfter16ProbesInARow(t *testing.T) {
	var probes atomic.Int32
	keys := open(t, atoll.NewHasty, serve(t, nil, func(w http.ResponseWriter, r *http.Request) {
		gateway := r.URL.Path[1:2]
		if isProbe(r) && probes.Add(1) == 15 || !isProbe(r) && gateway == "a" && probes.Load() == 0 {
			answer(503, refusal("unavailable", 1))(w, r)
		} else if isProbe(r) {
			answer(200, "{}")(w, r)
		} else {
			answer(200, gateway)(w, r)
		}
	}))
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for gateway, err := "", error(nil); gateway != "a"; {
		gateway, err = keys.Get(ctx, "key")
		expect(t, err, nil)
	}
	expect(t, probes.Load() >= 15+16, true)
}

func TestFeedStaysWithGatewayThatAcceptsItsCursorAndMovesNoOtherCall(t *testing.T) {
	keys := gateways(t, "abbaba", notLocal, page, page, answer(200, ""), notLocal, notLocal)
	next, stop := iter.Pull2(keys.Changes(ctx, atoll.Feed{Cursor: "A"}))
	defer stop()
	for range 2 {
		_, err, _ := next()
		expect(t, err, nil)
	}
	expect(t, errorOf(keys.Get(ctx, "key")), nil)
	_, err, _ := next()
	expectError(t, err, "cursor-not-local")
}

func TestFeedWaitsForItsOwnDatacenter(t *testing.T) {
	next, stop := iter.Pull2(gateways(t, "aababa", page, hangUp, notLocal, hangUp, notLocal, page).Changes(ctx, atoll.Feed{}))
	defer stop()
	for range 2 {
		_, err, _ := next()
		expect(t, err, nil)
	}
}

func TestOneURLHasProbesAndHedges(t *testing.T) {
	var probes atomic.Int32
	keys := probedGateways(t, func(config *atoll.Config) { config.Gateways = config.Gateways[1:] }, func(w http.ResponseWriter, r *http.Request) {
		probes.Add(1)
		answer(200, "{}")(w, r)
	}, "bbb", written, silence, answer(200, ""))
	expect(t, keys.Delete(ctx, "key"), nil)
	expect(t, errorOf(keys.WithTimeout(5*time.Second).Get(ctx, "key")), nil)
	expect(t, probes.Load(), 1)
}

func TestAfterConnectionCloseNoWriteUsesAnotherIdleConnection(t *testing.T) {
	var both sync.WaitGroup
	both.Add(2)
	peers, ended := make(chan string, 3), make(chan error, 2)
	pair := func(w http.ResponseWriter, r *http.Request) {
		peers <- r.RemoteAddr
		both.Done()
		both.Wait()
		answer(200, "")(w, r)
	}
	keys := gateways(t, "aaaa", pair, pair, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		answer(200, "")(w, r)
	}, func(w http.ResponseWriter, r *http.Request) {
		peers <- r.RemoteAddr
		written(w, r)
	})
	for range 2 {
		go func() { ended <- errorOf(keys.Get(ctx, "key")) }()
	}
	expect(t, [2]error{<-ended, <-ended}, [2]error{})
	expect(t, errorOf(keys.Get(ctx, "key")), nil)
	expect(t, keys.Delete(ctx, "key"), nil)
	expect(t, len(map[string]bool{<-peers: true, <-peers: true, <-peers: true}), 3)
}

func TestFeedsLeaveTheConnectionsOfOtherCallsFree(t *testing.T) {
	const feeds = 300
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	polling := make(chan struct{}, feeds)
	keys := open(t, atoll.New, serve(t, nil, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/changes") {
			polling <- struct{}{}
			silence(w, r)
		}
		answer(200, "")(w, r)
	})).WithTimeout(time.Hour)
	for range feeds {
		go keys.Changes(ctx, atoll.Feed{})(func(atoll.Page[string], error) bool { return false })
		select {
		case <-polling:
		case <-ctx.Done():
			t.Fatal("a feed waits for a connection")
		}
	}
	expect(t, errorOf(keys.Get(ctx, "key")), nil)
}
