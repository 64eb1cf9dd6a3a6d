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

// queued is a command of a pipeline. Those of one pipeline overlap in time, so the model itself enforces their order.
type queued struct {
	part
	client int
	// How many pipelined commands of this client on this group were answered before it.
	position int
}

type groupState struct {
	values [groupKeys]string
	// How many answered commands of each client's pipelines have taken effect.
	done [bankClients]int
}

// groupModel is the sequential specification of a group. A linearizable history of it is strictly serializable.
// An input is a transaction, as its parts, or a queued command.
var groupModel = porcupine.Model{
	Init: func() any { return groupState{} },
	Step: func(state, input, output any) (bool, any) {
		s, got := state.(groupState), output.(verdict)
		command, isQueued := input.(queued)
		if !isQueued {
			return s.run(input.([]part), got)
		}
		if s.done[command.client] < command.position {
			return false, s
		}
		if got.outcome != unknown {
			s.done[command.client]++
		}
		return s.run([]part{command.part}, got)
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v -> %v", input, output) },
}

// run returns whether a transaction can have this verdict, and the state after it.
func (s groupState) run(parts []part, got verdict) (bool, groupState) {
	next := s
	var values [groupKeys]string
	var fails [groupKeys]bool
	for index, p := range parts {
		var reply response
		reply, next.values[p.key] = p.applyTo(next.values[p.key])
		values[index], fails[index] = reply.value, reply.outcome == failed
	}
	if fails != [groupKeys]bool{} {
		// Of several causes, any may be named.
		return got.outcome == unknown || got.outcome == failed && fails[got.cause], s
	}
	return got.outcome == unknown || got.outcome == applied && got.values == values, next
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
