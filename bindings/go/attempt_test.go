package atoll_test

// A result is true of every attempt, and the hook sees each of them.

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"atoll"
)

const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

const stopping = `{"error":{"code":"unavailable","detail":"not started: the node is stopping; retry","status":503,"may_have_applied":false,"retry_after":1}}`

var limited = `{"error":` + refusal("rate-limited", 1) + `}`

func once() atoll.Option { return atoll.Once(atoll.NewRequestID()) }

// outcomes lists the sum, value or error code of each operation.
func outcomes(results []atoll.Result[string], _ error) string {
	var all []string
	for _, result := range results {
		var failure *atoll.Error
		if value, err := result.Entry.Value(); errors.As(result.Err, &failure) {
			all = append(all, string(failure.Code))
		} else if err == nil {
			all = append(all, value)
		} else {
			all = append(all, fmt.Sprint(result.Added.Sum))
		}
	}
	return strings.Join(all, " ")
}

// posted checks that the request is a POST with this member.
func posted(t *testing.T, member string, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if body := bodyOf(r); r.Method != http.MethodPost || !strings.Contains(body, member) {
			t.Errorf("expected a POST with %s, found %s %s", member, r.Method, body)
		}
		next(w, r)
	}
}

func TestSetsAndDeletesArePostsWhichProxiesDoNotRepeat(t *testing.T) {
	keys := gateways(t, "aa",
		posted(t, `"if_absent":true`, batch(`{"context":"A","version":7,"siblings":1}`)),
		posted(t, `"if_version":"7"`, batch(`{"error":`+refusal("condition-failed", 0)+`}`)))
	result, err := keys.Set(ctx, "key", "value", atoll.IfVersion(0))
	expect(t, err, nil)
	expect(t, result, atoll.Written{Context: "A", Version: 7, Siblings: 1})
	expectError(t, keys.Delete(ctx, "key", atoll.IfVersion(7)), atoll.ErrConditionFailed)
}

func TestRetriedBatchDoubtsItsFailedWritesOnlyAfterLostReply(t *testing.T) {
	for expected, first := range map[string]http.HandlerFunc{
		"1 outcome-unknown rate-limited": hangUp,
		"1 rate-limited rate-limited":    batch(limited, limited, limited),
	} {
		keys := gateways(t, "ab", first, batch(`{"sum":"1"}`, limited, limited))
		expect(t, outcomes(keys.Batch().Add("x", 1, once()).Add("y", 1, once()).Read("z").Run(ctx)), expected)
	}
}

func TestResultsOfHedgedBatchAreMerged(t *testing.T) {
	found := func(value string) string { return `{"values":[{"value":"` + value + `"}]}` }
	const unknown = `{"error":{"code":"outcome-unknown","may_have_applied":true}}`
	hedged := make(chan struct{})
	keys := gateways(t, "ab", func(w http.ResponseWriter, r *http.Request) {
		<-hedged
		batch(`{"sum":"1"}`, found("1"), limited, found("old"), limited, unknown)(w, r)
	}, func(w http.ResponseWriter, r *http.Request) {
		close(hedged)
		batch(limited, found("old"), `{"sum":"2"}`, found("2"), limited, limited)(w, r)
	})
	all := keys.WithTimeout(5*time.Second).Batch().Add("x", 1, once()).Read("x").Add("y", 1, once()).Read("y")
	expect(t, outcomes(all.Add("v", 1, once()).Add("w", 1, once()).Run(ctx)), "1 1 2 2 rate-limited outcome-unknown")
}

func TestBatchInSessionTakesOneAttemptAndDoubtsItsFailures(t *testing.T) {
	keys := gateways(t, "ab", silence, batch(`{"sum":"1"}`, limited)).WithSession(new(atoll.Session)).WithTimeout(5 * time.Second)
	expect(t, outcomes(keys.Batch().Add("x", 1, once()).Add("y", 1, once()).Run(ctx)), "1 outcome-unknown")
}

func TestWhatStoppingGatewayHasNotStartedGoesToTheNextWithItsSessionAndIDs(t *testing.T) {
	reply := func(session string, results ...string) http.HandlerFunc {
		return answer(200, `{"session":"`+session+`","results":[`+strings.Join(results, ",")+`]}`)
	}
	id, session := atoll.NewRequestID(), new(atoll.Session)
	keys := gateways(t, "aba",
		reply("first", `{"sum":"1"}`, stopping, `{"sum":"7"}`, stopping),
		posted(t, id+`"}],"session":"first"`, reply("second", `{"sum":"2"}`, stopping)),
		posted(t, id+`"}],"session":"second"`, reply("third", `{"sum":"3"}`))).WithSession(session)
	expect(t, outcomes(keys.Batch().Add("x", 1).Add("x", 1).Add("y", 7).Add("x", 1, atoll.Once(id)).Run(ctx)), "1 2 7 3")
	expect(t, session.Token(), "third")
}

func TestOperationIsNotResentAfterLaterOneOnItsKeyOrAfterAnotherError(t *testing.T) {
	unavailable, invalid := `{"error":`+refusal("unavailable", 1)+`}`, `{"error":`+refusal("invalid-request", 0)+`}`
	keys := gateways(t, "ab", batch(stopping, `{"sum":"1"}`, unavailable, stopping, invalid), batch(`{"sum":"2"}`))
	all := keys.Batch().Add("x", 1).Add("x", 1).Add("y", 1).Add("z", 1).Add("z", 1)
	expect(t, outcomes(all.Run(ctx)), "unavailable 1 unavailable 2 invalid-request")
}

func TestFailedResendKeepsEarlierResults(t *testing.T) {
	keys := gateways(t, "ab", batch(`{"sum":"1"}`, stopping, stopping), hangUp)
	expect(t, outcomes(keys.Batch().Add("x", 1).Add("x", 1).Read("x").Run(ctx)), "1 outcome-unknown unavailable")
}

func TestResendHasOnlyTheRestOfTheTimeout(t *testing.T) {
	const delay = 100 * time.Millisecond
	timeouts := make(chan time.Duration, 1)
	keys := gateways(t, "ab", func(w http.ResponseWriter, r *http.Request) {
		<-time.After(delay)
		batch(`{"sum":"1"}`, stopping)(w, r)
	}, func(w http.ResponseWriter, r *http.Request) {
		timeout, _ := time.ParseDuration(r.URL.Query().Get("timeout"))
		timeouts <- timeout
		batch(`{"sum":"2"}`)(w, r)
	}).WithTimeout(10 * time.Second)
	expect(t, outcomes(keys.Batch().Add("x", 1).Add("x", 1).Run(ctx)), "1 2")
	expect(t, <-timeouts <= (10*time.Second-delay)/10*9, true)
}

func TestResendKeepsTheDoubtOfLostReply(t *testing.T) {
	keys := gateways(t, "aba", hangUp, batch(`{"sum":"1"}`, stopping, stopping), batch(`{"sum":"2"}`, limited))
	all := keys.Batch().Add("x", 1, once()).Add("y", 1, once()).Add("z", 1, once())
	expect(t, outcomes(all.Run(ctx)), "1 2 outcome-unknown")
}

func TestTokenBeyondTheGatewaysHeaderLimitTravelsInBatch(t *testing.T) {
	keys := gateways(t, "aa", answer(400, refusal("session-too-large", 0)), posted(t, `"session":"long"`, batch(`{"values":[]}`)))
	expect(t, errorOf(keys.WithSession(atoll.ResumeSession("long")).Read(ctx, "key")), nil)
}

func TestHookSeesEachAttemptAndMayReplaceItsTraceparent(t *testing.T) {
	child, seen := strings.Replace(traceparent, "00f0", "11f1", 1), ""
	hook := func(_ context.Context, attempt *atoll.Attempt) func(atoll.AttemptResult) {
		if attempt.Number == 2 {
			attempt.Traceparent = child
		}
		return func(result atoll.AttemptResult) {
			gateway := attempt.Gateway[len(attempt.Gateway)-1:]
			seen += fmt.Sprintf("%s %s %s %d %d %t, ", attempt.Operation, attempt.Keyspace, gateway, attempt.Number, result.Status, result.Err == nil)
		}
	}
	headers := make(chan string, 2)
	noting := func(next http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			headers <- r.Header.Get("Traceparent")
			next(w, r)
		}
	}
	keys := probedGateways(t, func(config *atoll.Config) { config.OnAttempt = hook }, answer(200, "{}"), "ab",
		noting(answer(503, refusal("unavailable", 1))), noting(written))
	expect(t, keys.Delete(atoll.WithTraceparent(ctx, traceparent), "key"), nil)
	expect(t, seen, "probe k a 1 200 true, delete k a 1 503 false, probe k b 1 200 true, delete k b 2 200 true, ")
	expect(t, <-headers+<-headers, traceparent+child)
}

func TestInvalidTraceparentFailsNoCall(t *testing.T) {
	expect(t, gateways(t, "a", written).Delete(atoll.WithTraceparent(ctx, "no\ntrace"), "key"), nil)
}

func TestNilEditIsRefused(t *testing.T) {
	expectError(t, errorOf(gateways(t, "").Edit(ctx, "key", nil)), atoll.ErrInvalid)
}

func TestTLSConfigMayOfferHTTP2(t *testing.T) {
	protocols := []string{"h2", "http/1.1"}
	config := serve(t, &tls.Config{NextProtos: protocols}, answer(200, "value"))
	config.TLS.NextProtos = protocols
	expect(t, errorOf(open(t, atoll.New, config).Get(ctx, "key")), nil)
	expect(t, len(config.TLS.NextProtos), 2)
}

func TestRefusedClientCertificateIsNoUnknownOutcome(t *testing.T) {
	config := serve(t, &tls.Config{ClientAuth: tls.RequireAnyClientCert, NextProtos: []string{"http/1.1"}}, written)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var probes atomic.Int32
	config.Timeout = time.Hour
	config.OnAttempt = func(_ context.Context, attempt *atoll.Attempt) func(atoll.AttemptResult) {
		if attempt.Operation != "probe" {
			t.Error("the write was sent")
			cancel()
		} else if probes.Add(1) == 6 {
			cancel()
		}
		return nil
	}
	expectError(t, open(t, atoll.New, config).Delete(ctx, "key"), atoll.ErrAborted)
}
