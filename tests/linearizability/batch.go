package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// Longer than the 5 s after which a gateway gives up on an atomic batch.
const batchTimeout = 7 * time.Second

// operation is a member of an atomic batch, as the HTTP API takes it.
type operation struct {
	Op        verb   `json:"op"`
	Keyspace  string `json:"keyspace,omitempty"`
	Key       string `json:"key"`
	Value     string `json:"value,omitempty"`
	By        int    `json:"by,omitempty"`
	Min       *int   `json:"min,omitempty"`
	IfVersion string `json:"if_version,omitempty"`
	IfAbsent  bool   `json:"if_absent,omitempty"`
}

// answer is the definite result of an atomic batch.
type answer struct {
	Results []result
	// If the batch has failed: the problem's code, and the index of the operation that caused it.
	Code      string
	Operation int
}

type result struct {
	Values  []struct{ Value string }
	Version uint64
	Sum     string
}

// errNoAnswer says nothing about earlier sendings of the same batch, so only an answer ends their uncertainty.
var errNoAnswer = errors.New("no definite answer")

var gatewayClient = http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

func (a answer) verdict() verdict {
	if a.Code != "" {
		return verdict{outcome: failed, cause: a.Operation}
	}
	v := verdict{outcome: applied}
	for index, r := range a.Results {
		v.values[index] = r.text()
	}
	return v
}

// text is the value of a get, or the sum of an addition.
func (r result) text() string {
	if len(r.Values) > 0 {
		return r.Values[0].Value
	}
	return r.Sum
}

// newRequestID returns a UUID of version 7.
func newRequestID() string {
	var id [16]byte
	binary.BigEndian.PutUint64(id[:], uint64(time.Now().UnixMilli())<<16)
	if _, err := rand.Read(id[6:]); err != nil {
		panic(err)
	}
	id[6], id[8] = id[6]&0x0f|0x70, id[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}

// sendBatch sends an atomic batch once. A read has no id. Any error other than errNoAnswer is a bug.
func (c *cluster) sendBatch(ctx context.Context, gateway int, id string, operations []operation, timeout time.Duration) (answer, error) {
	body, err := json.Marshal(map[string]any{"atomic": true, "operations": operations})
	if err != nil {
		return answer{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	url := fmt.Sprintf("%s/v1/keyspaces/%s/batch", c.urls[gateway%len(c.urls)], keyspace)
	message, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return answer{}, err
	}
	message.Header.Set("Authorization", "Bearer "+c.password)
	message.Header.Set("Content-Type", "application/json")
	if id != "" {
		message.Header.Set("Idempotency-Key", id)
	}
	var parsed struct {
		answer
		Detail         string
		MayHaveApplied bool `json:"may_have_applied"`
		RetryAfter     int  `json:"retry_after"`
	}
	reply, err := gatewayClient.Do(message)
	if err == nil {
		defer reply.Body.Close()
		err = json.NewDecoder(reply.Body).Decode(&parsed)
	}
	switch {
	case err != nil:
		return answer{}, fmt.Errorf("%w: %v", errNoAnswer, err)
	case reply.StatusCode == http.StatusOK && len(parsed.Results) == len(operations):
		return parsed.answer, nil
	case parsed.MayHaveApplied || parsed.RetryAfter > 0:
		return answer{}, fmt.Errorf("%w: %s: %s", errNoAnswer, parsed.Code, parsed.Detail)
	case parsed.Code == "condition-failed" || parsed.Code == "out-of-bounds":
		return parsed.answer, nil
	default:
		return answer{}, fmt.Errorf("unexpected reply to %s: %s %+v", body, reply.Status, parsed)
	}
}

// settleBatch sends an atomic batch to one gateway after the other, always with the same id, until one answers.
func (c *cluster) settleBatch(ctx context.Context, gateway int, id string, operations []operation) (answer, error) {
	// Well below the ten minutes for which a request ID is remembered.
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	for ; ; gateway++ {
		reply, err := c.sendBatch(ctx, gateway, id, operations, batchTimeout)
		if !errors.Is(err, errNoAnswer) || !pause(ctx, 50*time.Millisecond) {
			return reply, err
		}
	}
}
