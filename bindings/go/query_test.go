package atoll_test

// What queries and patches send, and how they are retried. tests/conformance covers a real cluster.

import (
	"math"
	"math/big"
	"net/http"
	"testing"

	"atoll"
)

func TestOperandsThatWouldChangeAreRefusedBeforeAnythingIsSent(t *testing.T) {
	keys := gateways(t, "")
	for _, operand := range []any{math.NaN(), "\xff"} {
		expectError(t, errorOf(keys.QueryPage(ctx, "i", atoll.Query{Lt: operand})), atoll.ErrInvalid)
	}
	for _, patch := range []any{"{", map[string]any{"n": math.Inf(1)}} {
		expectError(t, errorOf(keys.Patch(ctx, "key", patch)), atoll.ErrInvalid)
	}
}

func TestQueryWaitsForItsIndexAtOneGatewayAndKeepsItsCursorOutOfTheURL(t *testing.T) {
	sent := make(chan string, 1)
	page := func(w http.ResponseWriter, r *http.Request) {
		sent <- r.URL.Query().Get("cursor") + bodyOf(r)
		answer(200, `{"items":[],"cursor":null}`)(w, r)
	}
	keys := gateways(t, "aa", answer(503, refusal("index-building", 1)), page)
	query := atoll.Query{Eq: []any{new(big.Int).Lsh(big.NewInt(1), 64)}, Gt: 0, Lt: "", Cursor: "AAAA"}
	expect(t, errorOf(keys.QueryPage(ctx, "i", query)), nil)
	expect(t, <-sent, `{"eq":[18446744073709551616],"gt":0,"lt":"","cursor":"AAAA"}`)
}

func TestPatchWithoutAReturnedValueHasItsVersion(t *testing.T) {
	results, err := gateways(t, "a", batch(`{"context":"A","version":7}`)).Batch().Patch("key", "{}").RunAtomic(ctx)
	expect(t, err, nil)
	expect(t, results[0].Patched.Version, 7)
	expectError(t, errorOf(results[0].Patched.Value()), atoll.ErrInvalid)
}
