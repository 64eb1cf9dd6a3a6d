package main

import (
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
)

func TestModel(t *testing.T) {
	type step struct {
		request
		response
	}
	claim := func(value string, o outcome) step { return step{request{put, true, "", value}, response{o, ""}} }
	read := func(value string) step { return step{request{verb: get}, response{applied, value}} }
	lostAdd := step{request{verb: add}, response{unknown, ""}}
	for name, test := range map[string]struct {
		steps []step
		legal bool
	}{
		"one winner":                  {[]step{claim("a", applied), claim("b", failed), read("a")}, true},
		"two winners":                 {[]step{claim("a", applied), claim("b", applied)}, false},
		"failure without cause":       {[]step{claim("a", failed)}, false},
		"lost write":                  {[]step{claim("a", applied), read("")}, false},
		"unknown write applies late":  {[]step{lostAdd, read(""), read("1")}, true},
		"unknown write applies twice": {[]step{lostAdd, read("2")}, false},
	} {
		var history []porcupine.Operation
		for i, s := range test.steps {
			operation := porcupine.Operation{Input: s.request, Output: s.response, Call: int64(2 * i), Return: int64(2*i + 1)}
			if s.outcome == unknown {
				operation.Return = math.MaxInt64
			}
			history = append(history, operation)
		}
		if porcupine.CheckOperations(model, history) != test.legal {
			t.Errorf("%s: want legal = %v", name, test.legal)
		}
	}
}

// Each of two connections writes its own key, and then reads the other's.
func TestPairModelEnforcesProgramOrder(t *testing.T) {
	for reads, legal := range map[[2]string]bool{{"x", "x"}: true, {"", "x"}: true, {"", ""}: false} {
		var history []porcupine.Operation
		for own, read := range reads {
			history = append(history,
				porcupine.Operation{Input: pipelined{request{verb: put, value: "x"}, own, own, 0}, Output: response{applied, ""}, Return: 1},
				porcupine.Operation{Input: pipelined{request{verb: get}, 1 - own, own, 1}, Output: response{applied, read}, Return: 1})
		}
		if porcupine.CheckOperations(pairModel, history) != legal {
			t.Errorf("reads %q: want legal = %v", reads, legal)
		}
		if !porcupine.CheckOperations(pairModel, onlyKey(history, 0)) {
			t.Errorf("reads %q: one key alone is legal", reads)
		}
	}
}
