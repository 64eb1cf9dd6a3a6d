// A session store that survives the loss of a datacenter. See examples/README.md.
package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"atoll"
)

const (
	ttl      = 30 * time.Minute
	attempts = 5
)

// Fields is the content of a session.
type Fields map[string]string

// Store keeps sessions as JSON objects. It is safe for concurrent use.
type Store struct {
	keys atoll.Keyspace[Fields]
}

// NewStore uses QUORUM: every write is in two of three datacenters.
func NewStore(client *atoll.Client, keyspace string) *Store {
	return &Store{atoll.Open(client, keyspace, atoll.JSON[Fields]()).WithMerge(merge).WithLevel(atoll.Quorum)}
}

// Create starts a session and returns its key.
func (s *Store) Create(ctx context.Context, fields Fields) (string, error) {
	var id [16]byte
	if _, err := rand.Read(id[:]); err != nil {
		return "", err
	}
	key := fmt.Sprintf("session:%x", id)
	return key, repeat(func() error {
		_, err := s.keys.Set(ctx, key, fields, atoll.TTL(ttl))
		return err
	})
}

// Load returns the session or nil, and restarts its TTL.
func (s *Store) Load(ctx context.Context, key string) (Fields, error) {
	var entry atoll.Entry[Fields]
	err := repeat(func() (err error) {
		entry, err = s.keys.Touch(ctx, key, ttl)
		return err
	})
	if err != nil || !entry.Exists() {
		return nil, err
	}
	return entry.Value()
}

// Update changes some fields, unless the session has ended.
func (s *Store) Update(ctx context.Context, key string, changes Fields) error {
	change := func(values []Fields) (Fields, error) {
		if len(values) == 0 {
			return nil, atoll.Keep
		}
		return merge(append(values, changes)), nil
	}
	return repeat(func() error {
		_, err := s.keys.Update(ctx, key, change, atoll.TTL(ttl))
		return err
	})
}

// LogOut ends a session.
func (s *Store) LogOut(ctx context.Context, key string) error {
	return repeat(func() error { return s.keys.Delete(ctx, key) })
}

// merge combines values, oldest first. If they disagree on a field, the newest wins.
func merge(values []Fields) Fields {
	merged := Fields{}
	for _, fields := range values {
		maps.Copy(merged, fields)
	}
	return merged
}

// The client never repeats a write that may have been applied. This store can: its writes are idempotent.
func repeat(write func() error) (err error) {
	for range attempts {
		var failure *atoll.Error
		if err = write(); !errors.As(err, &failure) || !failure.MayHaveApplied && failure.RetryAfter == 0 {
			break
		}
	}
	return err
}

func main() {
	log.SetFlags(0)
	client, err := atoll.New(atoll.Config{})
	check(err)
	defer client.Close()
	ctx, store := context.Background(), NewStore(client, cmp.Or(os.Getenv("ATOLL_KEYSPACE"), "default"))
	expected := map[string]Fields{}
	for user := range 20 {
		fields := Fields{"user": strconv.Itoa(user)}
		key, err := store.Create(ctx, fields)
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
			verify(ctx, store, key, fields)
			fields["page"] = strconv.Itoa(page)
			check(store.Update(ctx, key, Fields{"page": fields["page"]}))
		}
	}

	for key, fields := range expected {
		verify(ctx, store, key, fields)
		check(store.LogOut(ctx, key))
		verify(ctx, store, key, nil)
	}
	fmt.Printf("ok: %d sessions survived\n", len(expected))
}

func verify(ctx context.Context, store *Store, key string, expected Fields) {
	found, err := store.Load(ctx, key)
	check(err)
	if !maps.Equal(found, expected) {
		log.Fatalf("%s is %v, expected %v", key, found, expected)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
