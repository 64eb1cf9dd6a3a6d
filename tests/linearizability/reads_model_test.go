package main

import "testing"

func TestReadsKeepTheirOrder(t *testing.T) {
	// Key 1 is deleted, keys 0 and 2 change, and the value of key 1 returns.
	moments := []moment{
		{[readKeys]string{"a", "v", "x"}, 0, 0},
		{[readKeys]string{"a", "", "x"}, 10, 19},
		{[readKeys]string{"b", "", "x"}, 20, 29},
		{[readKeys]string{"b", "", "y"}, 30, 39},
		{[readKeys]string{"b", "v", "y"}, 40, 49},
	}
	for name, test := range map[string]struct {
		reading
		stale int
	}{
		"every state in turn":         {reading{[]int{1, 1, 0, 2, 1}, []string{"v", "", "b", "y", "v"}, 5, 50}, -1},
		"an older state after a new":  {reading{[]int{2, 0}, []string{"y", "a"}, 5, 50}, 1},
		"a value that has returned":   {reading{[]int{0, 1, 2}, []string{"b", "v", "y"}, 5, 50}, -1},
		"a value while it was absent": {reading{[]int{0, 1, 2}, []string{"b", "v", "x"}, 5, 50}, 2},
		"a write in flight":           {reading{[]int{0, 0}, []string{"a", "b"}, 25, 26}, -1},
		"a state before the call":     {reading{[]int{0}, []string{"a"}, 30, 50}, 0},
		"a state after the return":    {reading{[]int{2}, []string{"y"}, 5, 25}, 0},
	} {
		if found := test.firstStale(moments); found != test.stale {
			t.Errorf("%s: the first stale reply is %d, not %d", name, found, test.stale)
		}
	}
}
