package main

import (
	"fmt"
	"sync"
	"time"
)

// Keys per gateway. One is enough unless its proposer loses its term or one of its requests times out.
const staleKeys = 4

// prepareStaleProposers writes new keys through each gateway, which makes its node their proposer. Call the returned function once a
// node is partitioned: it deletes each key through another gateway, and then tries to create it again through the first one. The
// partitioned proposer still stores the old value, and must not fail the condition because of it.
//
// Random clients rarely get there. They keep their gateway, so their conditions are never newer than their proposer's value.
func (w *workload) prepareStaleProposers() func() {
	round := time.Since(w.began).Milliseconds()
	forEachKey := func(send func(client int, key string)) {
		var running sync.WaitGroup
		for client := range staleKeys * len(datacenters) {
			running.Add(1)
			go func() {
				defer running.Done()
				send(client, fmt.Sprintf("stale%d-%d", round, client))
			}()
		}
		running.Wait()
	}
	forEachKey(func(client int, key string) {
		w.record(client, key, request{verb: put, value: "old"}, "")
	})
	return func() {
		forEachKey(func(client int, key string) {
			w.record(client+1, key, request{verb: remove}, "")
			w.record(client, key, request{verb: put, conditional: true, value: "new"}, "")
		})
	}
}
