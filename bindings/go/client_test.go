package atoll_test

// Retry rules, against scripted gateways. tests/conformance covers a real cluster.

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"atoll"
)

var ctx = context.Background()

// gateways starts a and b, which answer probes and otherwise follow the script. They must be asked in this order.
func gateways(t *testing.T, order string, script ...http.HandlerFunc) atoll.Keyspace[string] {
	var mutex sync.Mutex
	var asked string
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler := answer(200, "{}")
		mutex.Lock()
		if !strings.HasSuffix(r.URL.Path, "/k") {
			handler, asked = script[len(asked)%len(script)], asked+r.URL.Path[1:2]
		}
		mutex.Unlock()
		handler(w, r)
	}))
	t.Cleanup(func() {
		server.Close()
		expect(t, asked, order)
	})
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	urls := []string{server.URL + "/a", server.URL + "/b"}
	client, err := atoll.New(atoll.Config{Gateways: urls, Password: "secret", TLS: &tls.Config{RootCAs: roots}, Timeout: 30 * time.Second})
	expect(t, err, nil)
	return atoll.Open(client, "k", atoll.Text())
}

func answer(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Atoll-Context", "A")
		w.Header().Set("Atoll-Session", r.Header.Get("Atoll-Session")+"+")
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func refusal(code string, seconds int) string {
	return fmt.Sprintf(`{"code":%q,"may_have_applied":false,"retry_after":%d}`, code, seconds)
}

func hangUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func expect[T comparable](t *testing.T, found, expected T) {
	t.Helper()
	if found != expected {
		t.Fatalf("expected %v, found %v", expected, found)
	}
}

func expectError(t *testing.T, err error, code atoll.Code) {
	t.Helper()
	if !errors.Is(err, code) {
		t.Fatalf("expected %v, found %v", code, err)
	}
	expect(t, atoll.MayHaveApplied(err), code == atoll.ErrOutcomeUnknown || code == atoll.ErrBatch)
}

func TestRefusedWriteMovesOnAndRateLimitedOneStays(t *testing.T) {
	keys := gateways(t, "abb", answer(503, refusal("unavailable", 1)), answer(429, ""), answer(204, ""))
	expect(t, keys.Delete(ctx, "key"), nil)
}

func TestRetryAfterBeyondTheDeadlineEndsTheCall(t *testing.T) {
	expectError(t, gateways(t, "a", answer(503, refusal("overloaded", 3600))).Delete(ctx, "key"), atoll.ErrOverloaded)
}

func TestWriteThatMayHaveBeenAppliedIsSentOnce(t *testing.T) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	abort := func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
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
	keys, ended := gateways(t, "aaa", answer(204, "")).WithSession(&session), make(chan error, 3)
	for range 3 {
		go func() { ended <- keys.Delete(ctx, "key") }()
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
