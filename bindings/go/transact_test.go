package atoll_test

// Atomic batches and Transact, against scripted gateways.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"atoll"
)

type transaction = atoll.Transaction[string]

var (
	committed = batch(`{}`, `{"context":"A","sum":"3"}`)
	conflict  = failedAt(0, "condition-failed")
	absent    = answer(404, refusal("key-not-found", 0))
)

// recorder counts the IDs and bodies of requests.
type recorder struct {
	mutex       sync.Mutex
	ids, bodies map[string]int
}

func record(script ...http.HandlerFunc) (*recorder, []http.HandlerFunc) {
	seen := &recorder{ids: map[string]int{}, bodies: map[string]int{}}
	for i, next := range script {
		script[i] = func(w http.ResponseWriter, r *http.Request) {
			seen.mutex.Lock()
			if r.Method == http.MethodPost {
				seen.ids[r.Header.Get("Idempotency-Key")]++
				seen.bodies[bodyOf(r)]++
			}
			seen.mutex.Unlock()
			next(w, r)
		}
	}
	return seen, script
}

func failedAt(index int, code string) http.HandlerFunc {
	return answer(400, fmt.Sprintf(`{"code":%q,"may_have_applied":false,"operation":%d}`, code, index))
}

func versioned(value string, version int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", fmt.Sprintf(`"%d"`, version))
		answer(200, value+strings.TrimPrefix(r.URL.Query().Get("level"), "QUORUM"))(w, r)
	}
}

func order(keys atoll.Keyspace[string]) *atoll.Batch[string] {
	return keys.Batch().Check("user", atoll.IfVersion(7)).Add("stock", -2, atoll.AtLeast(0))
}

func TestAnAtomicBatchIsRepeatedWholeWithTheSameID(t *testing.T) {
	seen, script := record(hangUp, hangUp, answer(504, refusal("timeout", 1)), committed)
	id := atoll.NewRequestID()
	expect(t, outcomes(order(gateways(t, "abab", script...)).RunAtomic(ctx, atoll.Once(id))), "0 3")
	expect(t, seen.ids[id], 4)
	const operations = `[{"if_version":"7","key_base64":"dXNlcg==","op":"check"},{"by":-2,"key_base64":"c3RvY2s=","min":0,"op":"add"}]`
	expect(t, seen.bodies[`{"atomic":true,"operations":`+operations+`}`], 4)
}

func TestOnlyAStoredResultReplacesAnUnknownOutcome(t *testing.T) {
	for _, code := range []atoll.Code{atoll.ErrConditionFailed, "quota-exceeded"} {
		err := errorOf(order(gateways(t, "ab", hangUp, failedAt(1, string(code)))).RunAtomic(ctx))
		expectError(t, err, code)
		expect(t, fmt.Sprint(atoll.FailedOperation(err)), "1 true")
	}
	for _, refuse := range []http.HandlerFunc{
		answer(507, refusal("quota-exceeded", 0)), answer(400, refusal("request-expired", 0)), failedAt(1, "invalid-request"),
	} {
		err := errorOf(order(gateways(t, "ab", hangUp, refuse)).RunAtomic(ctx))
		expectError(t, err, atoll.ErrOutcomeUnknown)
		expect(t, fmt.Sprint(atoll.FailedOperation(err)), "0 false")
	}
}

// On a reused connection, net/http repeats a POST that has the header Idempotency-Key.
func TestTheTransportHidesNoLostReply(t *testing.T) {
	keys := gateways(t, "aab", committed, hangUp, answer(403, refusal("denied", 0)))
	expect(t, errorOf(order(keys).RunAtomic(ctx)), nil)
	expectError(t, errorOf(order(keys).RunAtomic(ctx)), atoll.ErrOutcomeUnknown)
}

func TestWrongOptionsOfATransactionSendNothing(t *testing.T) {
	keys := gateways(t, "", hangUp)
	for _, option := range []atoll.Option{atoll.Once(""), atoll.Once("order\n91"), atoll.TTL(time.Hour)} {
		expectError(t, errorOf(order(keys).RunAtomic(ctx, option)), atoll.ErrInvalid)
	}
	expectError(t, errorOf(order(keys).Edit("tags", atoll.SetEdit{}).RunAtomic(ctx)), atoll.ErrInvalid)
	var ended *transaction
	expectError(t, keys.Transact(ctx, func(_ context.Context, tx *transaction) error {
		ended = tx
		tx.Set("a", "x", atoll.IfAbsent())
		return tx.Delete("b")
	}), atoll.ErrInvalid)
	expectError(t, ended.Set("a", "x"), atoll.ErrInvalid)
	expectError(t, errorOf(ended.Get(ctx, "a")), atoll.ErrInvalid)
}

func TestATransactionChecksItsGetsAndHasANewIDAfterAConflict(t *testing.T) {
	seen, script := record(versioned("1", 5), absent, conflict, versioned("2", 6), absent, batch("{}", "{}", "{}"))
	var own string
	expect(t, gateways(t, "aaaaaa", script...).Transact(ctx, func(ctx context.Context, tx *transaction) error {
		first, _ := tx.Get(ctx, "a")
		again, _ := tx.Get(ctx, "a")
		expectError(t, errorOf(tx.Get(ctx, "b")), atoll.ErrNotFound)
		err := errors.Join(tx.Set("a", first+again, atoll.TTL(time.Second)), tx.Delete("c"))
		expectError(t, errorOf(tx.Get(ctx, "c")), atoll.ErrNotFound)
		own, _ = tx.Get(ctx, "a")
		return err
	}), nil)
	expect(t, own, "22")
	expect(t, len(seen.ids), 2)
	expect(t, seen.bodies[`{"atomic":true,"operations":[`+
		`{"if_version":"6","key_base64":"YQ==","op":"set","ttl":"1000ms","value_base64":"MjI="},`+
		`{"if_absent":true,"key_base64":"Yg==","op":"check"},{"key_base64":"Yw==","op":"delete"}]}`], 1)
}

func TestAnErrorCountsOnlyIfTheGetsBelongToOneState(t *testing.T) {
	verified := func(version int) http.HandlerFunc {
		return posted(t, `[{"key_base64":"YQ==","op":"get"},`, batch(fmt.Sprintf(`{"version":%d}`, version), "{}"))
	}
	keys, rounds := gateways(t, "aaaaaa", versioned("1", 5), absent, verified(6), versioned("1", 5), absent, verified(5)), 0
	err := keys.Transact(ctx, func(ctx context.Context, tx *transaction) error {
		tx.Get(ctx, "a")
		tx.Get(ctx, "b")
		tx.Set("c", "x")
		rounds++
		return fmt.Errorf("round %d", rounds)
	})
	expect(t, err.Error(), "round 2")
}

func TestAFunctionDoesNotRunAgainAfterAnUnknownOutcome(t *testing.T) {
	keys := gateways(t, "ab", hangUp, answer(403, refusal("denied", 0)))
	expectError(t, keys.Transact(ctx, func(_ context.Context, tx *transaction) error { return tx.Delete("a") }), atoll.ErrOutcomeUnknown)
}

func TestTheTimeoutEndsConflicts(t *testing.T) {
	keys, rounds := open(t, atoll.New, serve(t, nil, conflict)).WithTimeout(1500*time.Millisecond), 0
	expectError(t, keys.Transact(ctx, func(_ context.Context, tx *transaction) error {
		rounds++
		return tx.Delete("a")
	}), atoll.ErrConditionFailed)
	expect(t, rounds > 1 && rounds < 200, true)
}

func TestAFunctionThatReturnsWithAGetInFlightWritesNothing(t *testing.T) {
	arrived, release, late := make(chan struct{}), make(chan struct{}), make(chan error)
	keys := gateways(t, "a", func(w http.ResponseWriter, r *http.Request) {
		close(arrived)
		<-release
		versioned("5", 1)(w, r)
	})
	expectError(t, keys.Transact(ctx, func(_ context.Context, tx *transaction) error {
		go func() { late <- errorOf(tx.Get(ctx, "tea")) }()
		<-arrived
		return tx.Set("order", "1 tea")
	}), atoll.ErrInvalid)
	close(release)
	expectError(t, <-late, atoll.ErrInvalid)
}

func TestASlowAtomicBatchStaysAtAGatewayThatAnswersProbes(t *testing.T) {
	probed := make(chan struct{}, 8)
	probe := func(w http.ResponseWriter, r *http.Request) {
		answer(200, "{}")(w, r)
		probed <- struct{}{}
	}
	// The second probe is sent when a get would be hedged.
	slow := func(w http.ResponseWriter, r *http.Request) {
		<-probed
		<-probed
		committed(w, r)
	}
	keys := probedGateways(t, nil, probe, "a", slow).WithTimeout(8 * time.Second)
	expect(t, outcomes(order(keys).RunAtomic(ctx)), "0 3")
}

func TestAnAtomicBatchLeavesASilentGateway(t *testing.T) {
	keys := probedGateways(t, nil, silence, "ab", silence, committed).WithTimeout(4 * time.Second)
	expect(t, outcomes(order(keys).RunAtomic(ctx)), "0 3")
}

func TestAFailedBoundCountsOnlyIfTheGetsStillHold(t *testing.T) {
	bound, current := failedAt(0, "out-of-bounds"), batch(`{"version":8}`)
	seen, script := record(versioned("5", 7), bound, current, versioned("4", 8), bound, current)
	err := gateways(t, "aaaaaa", script...).Transact(ctx, func(ctx context.Context, tx *transaction) error {
		_, err := tx.Get(ctx, "n")
		return errors.Join(err, tx.Add("n", -9, atoll.AtLeast(0)))
	})
	var failure *atoll.Error
	expect(t, errors.As(err, &failure) && failure.Code == atoll.ErrOutOfBounds && failure.Key == "n", true)
	expect(t, seen.bodies[`{"atomic":true,"operations":[{"by":-9,"if_version":"8","key_base64":"bg==","min":0,"op":"add"}]}`], 1)
}

// twoKeyspaces opens k and stock with one client, whose gateways follow the script.
func twoKeyspaces(t *testing.T, script ...http.HandlerFunc) (*atoll.Client, atoll.Keyspace[string], atoll.Keyspace[int]) {
	answers := make(chan http.HandlerFunc, len(script))
	for _, next := range script {
		answers <- next
	}
	close(answers)
	client, err := atoll.New(serve(t, nil, func(w http.ResponseWriter, r *http.Request) {
		if isProbe(r) {
			answer(200, "{}")(w, r)
		} else if next, ok := <-answers; ok {
			next(w, r)
		} else {
			t.Errorf("unexpected request %s", r.URL)
		}
	}))
	expect(t, err, nil)
	t.Cleanup(client.Close)
	return client, atoll.Open(client, "k", atoll.Text()), atoll.Open(client, "stock", atoll.JSON[int]())
}

func TestOnlyAnotherKeyspaceIsNamedAndItBringsItsCodec(t *testing.T) {
	read := func(w http.ResponseWriter, r *http.Request) {
		expect(t, strings.Contains(r.URL.Path, "/keyspaces/stock/"), true)
		w.Header().Set("ETag", `"7"`)
		answer(200, "5")(w, r)
	}
	seen, script := record(batch(`{}`, `{}`), read, failedAt(2, "quota-exceeded"))
	client, keys, stock := twoKeyspaces(t, script...)
	quoted := atoll.Open(client, "quoted", atoll.JSON[string]())
	expect(t, errorOf(keys.Batch().Set("a", "x", atoll.In(keys)).Set("a", "x", atoll.In(quoted)).RunAtomic(ctx)), nil)
	expect(t, seen.bodies[`{"atomic":true,"operations":[{"key_base64":"YQ==","op":"set","value_base64":"eA=="},`+
		`{"key_base64":"YQ==","keyspace":"quoted","op":"set","value_base64":"Ingi"}]}`], 1)
	err := keys.Transact(ctx, func(ctx context.Context, tx *transaction) error {
		count, err := atoll.View(tx, stock).Get(ctx, "a")
		return errors.Join(err, tx.Set("a", "x"), atoll.View(tx, stock).Set("b", count+1))
	})
	var failure *atoll.Error
	expect(t, errors.As(err, &failure) && failure.Keyspace == "stock" && failure.Key == "b", true)
	expect(t, seen.bodies[`{"atomic":true,"operations":[{"key_base64":"YQ==","op":"set","value_base64":"eA=="},`+
		`{"if_version":"7","key_base64":"YQ==","keyspace":"stock","op":"check"},`+
		`{"key_base64":"Yg==","keyspace":"stock","op":"set","value_base64":"Ng=="}]}`], 1)
}

func TestAKeyspaceThatDoesNotFitIsRefusedUnsent(t *testing.T) {
	_, keys, stock := twoKeyspaces(t)
	_, foreign, _ := twoKeyspaces(t)
	for _, err := range []error{
		errorOf(keys.Batch().Set("a", "x", atoll.In(stock)).RunAtomic(ctx)),
		errorOf(keys.Batch().Read("a", atoll.In(stock)).RunAtomic(ctx)),
		errorOf(keys.Batch().Delete("a", atoll.In(foreign)).RunAtomic(ctx)),
		errorOf(keys.Batch().Delete("a", atoll.In(stock)).Run(ctx)),
		errorOf(keys.Add(ctx, "a", 1, atoll.In(stock))),
		keys.Transact(ctx, func(_ context.Context, tx *transaction) error { return tx.Keyspace(foreign).Delete("a") }),
	} {
		expectError(t, err, atoll.ErrInvalid)
	}
}
