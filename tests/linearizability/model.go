package main

import (
	"fmt"
	"strconv"

	"github.com/anishathalye/porcupine"
)

type verb string

const (
	get    verb = "get"
	put    verb = "put"
	remove verb = "delete"
	add    verb = "add"
)

// request is an operation on one key. Written values are unique, so a value stands for its version. "" means absent.
type request struct {
	verb        verb
	conditional bool
	expected    string
	value       string
}

type outcome string

const (
	applied outcome = "ok"
	failed  outcome = "condition failed"
	// An unknown write never returns, so it may be ordered after all other operations, where it has no visible effect.
	unknown outcome = "unknown"
	// A refused request has no effect, and is left out of the history.
	refused outcome = "refused"
)

type response struct {
	outcome outcome
	value   string
}

// model is the sequential specification of one serial key.
var model = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		expected, next := apply(state.(string), input.(request))
		return output.(response).outcome == unknown || output == expected, next
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v -> %v", input, output) },
}

func apply(state string, r request) (response, string) {
	switch {
	case r.conditional && r.expected != state:
		return response{failed, ""}, state
	case r.verb == get:
		return response{applied, state}, state
	case r.verb == add:
		before, _ := strconv.Atoi(state) // An absent counter is 0.
		sum := strconv.Itoa(before + 1)
		return response{applied, sum}, sum
	default:
		return response{applied, ""}, r.value
	}
}
