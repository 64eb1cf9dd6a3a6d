package main

import (
	"fmt"
	"strconv"

	"github.com/anishathalye/porcupine"
)

// A group is the keys that one history covers: first its accounts, then keys with unique values.
const (
	accounts  = 3
	groupKeys = accounts + 2
	// No transfer takes an account below this.
	balanceMin = -50
)

// check tests a condition, and writes nothing.
const check verb = "check"

// part is what a transaction does to one key. An operation on a single key is a transaction with one part.
type part struct {
	request
	key int
	// The amount of an addition. A negative one is bounded by balanceMin.
	by int
}

// verdict is the response to a transaction.
type verdict struct {
	outcome outcome
	// If it was applied: the value or sum for each part.
	values [groupKeys]string
	// If it has failed: the part that caused it.
	cause int
}

// groupModel is the sequential specification of a group. A linearizable history of it is strictly serializable.
var groupModel = porcupine.Model{
	Init: func() any { return [groupKeys]string{} },
	Step: func(state, input, output any) (bool, any) {
		next, got := state.([groupKeys]string), output.(verdict)
		var values [groupKeys]string
		var fails [groupKeys]bool
		for index, p := range input.([]part) {
			var reply response
			reply, next[p.key] = p.applyTo(next[p.key])
			values[index], fails[index] = reply.value, reply.outcome == failed
		}
		if fails != [groupKeys]bool{} {
			// Of several causes, any may be named.
			return got.outcome == unknown || got.outcome == failed && fails[got.cause], state
		}
		return got.outcome == unknown || got.outcome == applied && got.values == values, next
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v -> %v", input, output) },
}

func (p part) applyTo(state string) (response, string) {
	switch p.verb {
	case add:
		before, _ := strconv.Atoi(state) // An absent counter is 0.
		if p.by < 0 && before+p.by < balanceMin {
			return response{failed, ""}, state
		}
		sum := strconv.Itoa(before + p.by)
		return response{applied, sum}, sum
	case check:
		reply, _ := apply(state, p.request)
		return reply, state
	default:
		return apply(state, p.request)
	}
}
