package main

import (
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
)

func TestGroupModel(t *testing.T) {
	type history = []porcupine.Operation
	ok := func(values ...string) (v verdict) {
		v.outcome = applied
		copy(v.values[:], values)
		return v
	}
	failedAt := func(cause int) verdict { return verdict{outcome: failed, cause: cause} }
	during := func(call, end int64, input any, v verdict) porcupine.Operation {
		return porcupine.Operation{Input: input, Output: v, Call: call, Return: end}
	}
	transfer := func(amount int) []part {
		return []part{{request{verb: add}, 0, -amount}, {request{verb: add}, 1, amount}}
	}
	both := []part{{request{verb: get}, 0, 0}, {request{verb: get}, 1, 0}}
	first, second := both[:1], both[1:]
	moved := during(0, 10, transfer(5), ok("-5", "5"))
	lost := during(0, math.MaxInt64, transfer(5), verdict{outcome: unknown})
	// It writes one key if the other is absent.
	claim := func(own, other int) []part {
		return []part{{request{verb: put, value: "x"}, own, 0}, {request{verb: check, conditional: true}, other, 0}}
	}
	increment := func(key, position int) queued { return queued{part{request{verb: add}, key, 1}, 0, position} }
	earlier, later := during(0, 10, increment(0, 0), ok("1")), during(0, 10, increment(1, 1), ok("1"))
	unanswered := during(0, math.MaxInt64, increment(1, 1), verdict{outcome: unknown})
	for name, test := range map[string]struct {
		history history
		legal   bool
	}{
		"reads around the commit":      {history{moved, during(1, 2, both, ok()), during(3, 4, both, ok("-5", "5"))}, true},
		"torn atomic read":             {history{moved, during(1, 2, both, ok("-5", ""))}, false},
		"torn for single gets":         {history{moved, during(1, 2, first, ok("-5")), during(3, 4, second, ok(""))}, false},
		"commit between single gets":   {history{moved, during(1, 2, first, ok("")), during(3, 4, second, ok("5"))}, true},
		"stale atomic read":            {history{moved, during(11, 12, both, ok())}, false},
		"stale single get":             {history{moved, during(11, 12, second, ok(""))}, false},
		"retry applies twice":          {history{moved, during(11, 12, both, ok("-10", "10"))}, false},
		"lost update":                  {history{moved, moved}, false},
		"unknown applies late":         {history{lost, during(1, 2, both, ok()), during(3, 4, both, ok("-5", "5"))}, true},
		"unknown applies in part":      {history{lost, during(1, 2, both, ok("", "5"))}, false},
		"bound refuses all":            {history{during(0, 1, transfer(51), failedAt(0)), during(2, 3, both, ok())}, true},
		"aborted value is read":        {history{during(0, 1, transfer(51), failedAt(0)), during(2, 3, second, ok("51"))}, false},
		"bound is ignored":             {history{during(0, 1, transfer(51), ok("-51", "51"))}, false},
		"failure without cause":        {history{during(0, 1, transfer(50), failedAt(0))}, false},
		"failure names another part":   {history{during(0, 1, transfer(51), failedAt(1))}, false},
		"a check prevents write skew":  {history{during(0, 1, claim(3, 4), ok()), during(0, 1, claim(4, 3), failedAt(1))}, true},
		"half of a pipeline is seen":   {history{earlier, later, during(1, 2, both, ok("1", ""))}, true},
		"a later command overtakes":    {history{earlier, later, during(1, 2, both, ok("", "1"))}, false},
		"a command counts twice":       {history{earlier, later, during(11, 12, both, ok("1", "2"))}, false},
		"an unknown command is lost":   {history{earlier, unanswered, during(11, 12, both, ok("1", ""))}, true},
		"an unknown command overtakes": {history{earlier, unanswered, during(1, 2, both, ok("", "1"))}, false},
		"write skew":                   {history{during(0, 1, claim(3, 4), ok()), during(0, 1, claim(4, 3), ok())}, false},
	} {
		if porcupine.CheckOperations(groupModel, test.history) != test.legal {
			t.Errorf("%s: want legal = %v", name, test.legal)
		}
	}
}
