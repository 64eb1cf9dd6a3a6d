package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	clients = 8
	// Keys in use at a time. Every third one is a counter.
	slots = 6
	// Each unknown write doubles the search, so a key is replaced after this many.
	unknownMax = 4
)

// workload sends requests to the gateways and records their history.
type workload struct {
	cluster *cluster
	began   time.Time
	http    http.Client
	// If set, used instead of HTTP.
	redis redisGateways

	mutex      sync.Mutex
	generation [slots]int
	unknowns   map[string]int
	outcomes   map[outcome]int
	histories  map[string][]porcupine.Operation
}

// sighting is what a client last saw of a key.
type sighting struct{ value, etag string }

func newWorkload(c *cluster) *workload {
	return &workload{
		cluster:   c,
		began:     time.Now(),
		http:      http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}},
		unknowns:  map[string]int{},
		outcomes:  map[outcome]int{},
		histories: map[string][]porcupine.Operation{},
	}
}

func (w *workload) runClient(ctx context.Context, id int, random *rand.Rand) {
	seen := map[string]sighting{}
	for number := 0; pause(ctx, time.Duration(random.Intn(40))*time.Millisecond); number++ {
		slot := random.Intn(slots)
		key := w.key(slot)
		r := request{verb: get}
		switch draw := random.Intn(10); {
		case draw < 3:
		case slot%3 == 0:
			r.verb = add
		case draw < 5:
			r = request{remove, draw == 3, seen[key].value, ""}
		default:
			r = request{put, draw > 5, seen[key].value, fmt.Sprintf("%d.%d", id, number)}
		}
		if w.redis != nil {
			// The only condition is that of SET NX.
			r.conditional, r.expected = r.conditional && r.verb == put, ""
		}
		// A client keeps its gateway, so that a paused node does not stall all of them.
		if reply, etag := w.record(id, key, r, seen[key].etag); reply.outcome == applied {
			seen[key] = sighting{r.value + reply.value, etag}
		}
	}
}

func (w *workload) key(slot int) string {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for ; ; w.generation[slot]++ {
		if key := fmt.Sprintf("k%d-%d", slot, w.generation[slot]); w.unknowns[key] < unknownMax {
			return key
		}
	}
}

// readAll reads every key that was ever used, which shows lost writes. All clients have ended.
func (w *workload) readAll(ctx context.Context) error {
	for key := range w.histories {
		if err := retry(ctx, func() error {
			if reply, _ := w.record(0, key, request{verb: get}, ""); reply.outcome != applied {
				return fmt.Errorf("%s cannot be read", key)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

func (w *workload) record(client int, key string, r request, etag string) (response, string) {
	operation := porcupine.Operation{ClientId: client, Input: r, Call: int64(time.Since(w.began))}
	reply, etag := w.send(client, key, r, etag)
	operation.Output, operation.Return = reply, int64(time.Since(w.began))
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.outcomes[reply.outcome]++
	if reply.outcome == unknown {
		operation.Return = math.MaxInt64
		w.unknowns[key]++
	}
	if reply.outcome != refused {
		w.histories[key] = append(w.histories[key], operation)
	}
	return reply, etag
}

func (w *workload) send(client int, key string, r request, etag string) (response, string) {
	if w.redis != nil {
		return w.redis.send(client, key, r), ""
	}
	url := w.cluster.urls[client%len(w.cluster.urls)]
	method, path := strings.ToUpper(string(r.verb)), "keys"
	if r.verb == add {
		method, path = http.MethodPost, "add"
	}
	message, err := http.NewRequest(method, fmt.Sprintf("%s/v1/keyspaces/%s/%s/%s", url, keyspaceOf(key), path, key), strings.NewReader(r.value))
	if err != nil {
		panic(err)
	}
	message.Header.Set("Authorization", "Bearer "+w.cluster.password)
	if r.conditional && r.expected == "" {
		message.Header.Set("If-None-Match", "*")
	} else if r.conditional {
		message.Header.Set("If-Match", etag)
	}
	var body []byte
	reply, err := w.http.Do(message)
	if err == nil {
		defer reply.Body.Close()
		body, err = io.ReadAll(reply.Body)
	}
	if err == nil && reply.StatusCode < http.StatusMultipleChoices {
		return response{applied, strings.TrimSpace(string(body))}, reply.Header.Get("ETag")
	}
	problem := struct {
		Code           string
		MayHaveApplied bool `json:"may_have_applied"`
	}{MayHaveApplied: !errors.Is(err, syscall.ECONNREFUSED)}
	_ = json.Unmarshal(body, &problem) // Without a body, the defaults hold.
	switch {
	case problem.Code == "key-not-found":
		return response{applied, ""}, ""
	case problem.Code == "condition-failed":
		return response{failed, ""}, ""
	case problem.MayHaveApplied && r.verb != get:
		return response{unknown, ""}, ""
	default:
		return response{refused, ""}, ""
	}
}
