package main

import "time"

const readKeys = 4

// A moment is a state of a group of keys. It took effect between earliest and latest. An empty value is a missing key.
type moment struct {
	values           [readKeys]string
	earliest, latest time.Duration
}

// A reading is a pipeline of GETs with their replies.
type reading struct {
	keys             []int
	values           []string
	called, returned time.Duration
}

// firstStale returns the position of the first reply that no moment explains, or -1. The moments are in the order of their effects.
// Each reply needs one that overlaps the pipeline, and is no older than that of the reply before it. Choosing the oldest leaves the
// most to later replies, so no search is needed.
func (r reading) firstStale(moments []moment) int {
	at := 0
	for i, m := range moments {
		if m.latest < r.called {
			at = i
		}
	}
	for position, value := range r.values {
		for at < len(moments) && moments[at].values[r.keys[position]] != value {
			at++
		}
		if at == len(moments) || moments[at].earliest > r.returned {
			return position
		}
	}
	return -1
}

// overlapsWrite is whether the pipeline could have seen more than one state.
func (r reading) overlapsWrite(moments []moment) bool {
	for _, m := range moments[1:] {
		if m.earliest <= r.returned && m.latest >= r.called {
			return true
		}
	}
	return false
}
