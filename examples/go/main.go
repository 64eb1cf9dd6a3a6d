// A session store that survives the loss of a datacenter. See examples/README.md.
package main

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	ttl            = "30m"
	retryTime      = 30 * time.Second
	gatewayTimeout = "3s"
	// Longer than gatewayTimeout, so that a live gateway can report its own error.
	attemptTimeout = 5 * time.Second
)

// Fields is the content of a session.
type Fields map[string]string

// Store keeps sessions as JSON objects, at QUORUM: every write is in two of three datacenters.
// It is safe for concurrent use.
type Store struct {
	gateways []string
	password string
	keyspace string
	client   http.Client
	current  atomic.Int32 // index into gateways
}

// Create starts a session and returns its key.
func (s *Store) Create(fields Fields) (string, error) {
	var id [16]byte
	if _, err := rand.Read(id[:]); err != nil {
		return "", err
	}
	key := fmt.Sprintf("session:%x", id)
	return key, s.put(key, fields, "none")
}

// Load returns the session or nil, and restarts its TTL.
func (s *Store) Load(key string) (Fields, error) {
	found, err := s.request(http.MethodPost, "touch", url.Values{"key": {key}, "ttl": {ttl}}, nil)
	if err != nil {
		return nil, err
	}
	return found.fields()
}

// Update changes some fields, unless the session has ended.
func (s *Store) Update(key string, changes Fields) error {
	found, err := s.request(http.MethodGet, "keys", url.Values{"key": {key}}, nil)
	if err != nil {
		return err
	}
	fields, err := found.fields()
	if err != nil || fields == nil {
		return err
	}
	for name, value := range changes {
		fields[name] = value
	}
	return s.put(key, fields, found.header.Get("Atoll-Context"))
}

// LogOut ends a session.
func (s *Store) LogOut(key string) error {
	return s.write(http.MethodDelete, url.Values{"key": {key}}, nil)
}

// put is safe to retry: with a context, it cannot replace a write that came in between.
func (s *Store) put(key string, fields Fields, context string) error {
	body, err := json.Marshal(fields)
	if err != nil {
		return err
	}
	return s.write(http.MethodPut, url.Values{"key": {key}, "ttl": {ttl}, "context": {context}}, body)
}

func (s *Store) write(method string, query url.Values, body []byte) error {
	result, err := s.request(method, "keys", query, body)
	if err == nil && result.status != http.StatusNoContent {
		return result.failure()
	}
	return err
}

// request sends an idempotent request, failing over after connection errors and retryable errors.
func (s *Store) request(method, route string, query url.Values, body []byte) (reply, error) {
	query.Set("level", "QUORUM")
	query.Set("timeout", gatewayTimeout)
	path := fmt.Sprintf("/v1/keyspaces/%s/%s?%s", s.keyspace, route, query.Encode())
	deadline := time.Now().Add(retryTime)
	for attempt := 1; ; attempt++ {
		index := s.current.Load()
		result, err := s.send(method, s.gateways[index]+path, body)
		if err == nil {
			if result.header.Get("Retry-After") == "" {
				return result, nil
			}
			err = result.failure()
		}
		if time.Now().After(deadline) {
			return reply{}, fmt.Errorf("all gateways failed: %w", err)
		}
		log.Printf("retrying after a failure of %s", s.gateways[index])
		s.current.CompareAndSwap(index, (index+1)%int32(len(s.gateways)))
		// Wait only once every gateway has had its turn.
		if attempt%len(s.gateways) == 0 {
			time.Sleep(result.retryDelay())
		}
	}
}

func (s *Store) send(method, target string, body []byte) (reply, error) {
	request, err := http.NewRequest(method, target, bytes.NewReader(body))
	if err != nil {
		return reply{}, err
	}
	request.Header.Set("Authorization", "Bearer "+s.password)
	response, err := s.client.Do(request)
	if err != nil {
		return reply{}, err
	}
	defer response.Body.Close()
	received, err := io.ReadAll(response.Body)
	return reply{response.StatusCode, response.Header, received}, err
}

type reply struct {
	status int
	header http.Header
	body   []byte
}

type sibling struct {
	Value     string    `json:"value"`
	WrittenAt time.Time `json:"written_at"`
}

// fields decodes the reply to a read. It returns nil if the key does not exist.
func (r reply) fields() (Fields, error) {
	if r.status == http.StatusOK {
		return merge([]sibling{{Value: string(r.body)}})
	}
	var problem struct {
		Code   string    `json:"code"`
		Values []sibling `json:"values"`
	}
	if json.Unmarshal(r.body, &problem) == nil {
		switch problem.Code {
		case "key-not-found":
			return nil, nil
		case "siblings":
			return merge(problem.Values)
		}
	}
	return nil, r.failure()
}

func (r reply) failure() error {
	return fmt.Errorf("HTTP %d: %s", r.status, bytes.TrimSpace(r.body))
}

func (r reply) retryDelay() time.Duration {
	if seconds, err := strconv.Atoi(r.header.Get("Retry-After")); err == nil {
		return time.Duration(seconds) * time.Second
	}
	return time.Second
}

// merge combines concurrent values. If they disagree on a field, the newest wins.
func merge(values []sibling) (Fields, error) {
	sort.SliceStable(values, func(i, j int) bool { return values[i].WrittenAt.Before(values[j].WrittenAt) })
	fields := Fields{}
	for _, value := range values {
		// Unmarshal keeps the entries that the map already has.
		if err := json.Unmarshal([]byte(value.Value), &fields); err != nil {
			return nil, err
		}
	}
	return fields, nil
}

func main() {
	log.SetFlags(0)
	store := storeFromEnvironment()
	expected := map[string]Fields{}
	for user := 0; user < 20; user++ {
		fields := Fields{"user": strconv.Itoa(user)}
		key, err := store.Create(fields)
		check(err)
		expected[key] = fields
	}
	fmt.Printf("created %d sessions\n", len(expected))

	var paused atomic.Bool
	if len(os.Args) > 1 && os.Args[1] == "--pause" {
		fmt.Println("run `atoll dev kill eu` in another terminal, then press Enter")
		paused.Store(true)
		go func() {
			bufio.NewScanner(os.Stdin).Scan()
			paused.Store(false)
		}()
	}
	for page := 0; page == 0 || paused.Load(); page++ {
		for key, fields := range expected {
			verify(store, key, fields)
			fields["page"] = strconv.Itoa(page)
			check(store.Update(key, Fields{"page": fields["page"]}))
		}
	}

	for key, fields := range expected {
		verify(store, key, fields)
		check(store.LogOut(key))
		verify(store, key, nil)
	}
	fmt.Printf("ok: %d sessions survived\n", len(expected))
}

func storeFromEnvironment() *Store {
	gateways, password := getenv("ATOLL_HTTP_ALL", os.Getenv("ATOLL_HTTP")), os.Getenv("ATOLL_PASSWORD")
	if gateways == "" || password == "" {
		log.Fatal(`ATOLL_HTTP and ATOLL_PASSWORD must be set; run: eval "$(atoll dev env)"`)
	}
	return &Store{
		gateways: strings.Split(gateways, ","),
		password: password,
		keyspace: getenv("ATOLL_KEYSPACE", "default"),
		client:   http.Client{Timeout: attemptTimeout},
	}
}

func getenv(name, fallback string) string {
	if value := os.Getenv(name); value != "" {
		return value
	}
	return fallback
}

func verify(store *Store, key string, expected Fields) {
	found, err := store.Load(key)
	check(err)
	if !reflect.DeepEqual(found, expected) {
		log.Fatalf("%s is %v, expected %v", key, found, expected)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
