package atoll_test

// Scripted gateways for the unit tests.

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"atoll"
)

var (
	ctx     = context.Background()
	written = batch(`{"context":"A"}`)
)

// gateways starts a and b, which answer probes and otherwise follow the script. They must be asked in this order.
func gateways(t *testing.T, order string, script ...http.HandlerFunc) atoll.Keyspace[string] {
	return probedGateways(t, nil, answer(200, "{}"), order, script...)
}

// probedGateways also takes the answer to probes, and an optional change of the configuration.
func probedGateways(t *testing.T, change func(*atoll.Config), probe http.HandlerFunc, order string, script ...http.HandlerFunc) atoll.Keyspace[string] {
	var mutex sync.Mutex
	var asked string
	t.Cleanup(func() { expect(t, asked, order) })
	config := serve(t, nil, func(w http.ResponseWriter, r *http.Request) {
		handler := probe
		mutex.Lock()
		if !isProbe(r) {
			handler, asked = script[len(asked)%len(script)], asked+r.URL.Path[1:2]
		}
		mutex.Unlock()
		handler(w, r)
	})
	if change != nil {
		change(&config)
	}
	return open(t, atoll.New, config)
}

// serve starts a and b with one handler, and returns the configuration of their client.
func serve(t *testing.T, settings *tls.Config, handler http.HandlerFunc) atoll.Config {
	server := httptest.NewUnstartedServer(handler)
	server.TLS, server.EnableHTTP2 = settings, settings != nil
	server.StartTLS()
	t.Cleanup(server.Close)
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	urls := []string{server.URL + "/a", server.URL + "/b"}
	return atoll.Config{Gateways: urls, Password: "secret", TLS: &tls.Config{RootCAs: roots}, Timeout: 30 * time.Second}
}

func open(t *testing.T, create func(atoll.Config) (*atoll.Client, error), config atoll.Config) atoll.Keyspace[string] {
	client, err := create(config)
	expect(t, err, nil)
	t.Cleanup(client.Close)
	return atoll.Open(client, "k", atoll.Text())
}

func isProbe(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/k") }

func answer(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Atoll-Context", "A")
		w.Header().Set("Atoll-Session", r.Header.Get("Atoll-Session")+"+")
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func batch(results ...string) http.HandlerFunc {
	return answer(200, `{"results":[`+strings.Join(results, ",")+`]}`)
}

func refusal(code string, seconds int) string {
	return fmt.Sprintf(`{"code":%q,"may_have_applied":false,"retry_after":%d}`, code, seconds)
}

func hangUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

// silence waits until the client leaves, which the server notices only after it has read the body.
func silence(_ http.ResponseWriter, r *http.Request) {
	bodyOf(r)
	<-r.Context().Done()
}

func bodyOf(r *http.Request) string {
	body, _ := io.ReadAll(r.Body)
	return string(body)
}

func errorOf[T any](_ T, err error) error { return err }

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
