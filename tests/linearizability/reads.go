package main

// Checks ordered pipelines of reads, which share their round trips, against writers in other datacenters.
//
// Such a pipeline can only go wrong if its reads take effect at different times. So eu has two nodes that are far from each other and
// from ap, and near us. A reader in eu finds a near majority for the keys of its own node, and not for the others. The writers in us and ap
// are near each other, so several writes fit into one slow read.

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	readsDatabase = 5
	// Each group has new keys in every round, and one writer, so the order of its states is known.
	readGroups  = 4
	groupWrites = 20
	// New pipelines start at this interval, until the writer has finished.
	readInterval = 30 * time.Millisecond
	farDelay     = 30 * time.Millisecond
	// Fewer pipelines beside a write prove too little.
	overlapsMin = 100
	// A run that lacks its evidence after -read-seconds continues for this long.
	readsOvertime = time.Minute
)

var writeKinds = []string{"set", "return", "delete", "transaction", "expiry"}

// readCheck counts the pipelines and writes of all rounds.
type readCheck struct {
	// In the order of datacenters.
	gateways redisGateways
	began    time.Time
	mutex    sync.Mutex
	counts   map[string]int
	example  string
}

// groupWriter changes the keys of one round. Keys 0 and 1 get unique values, and the others always the same one.
type groupWriter struct {
	*readCheck
	client  *redis.Client
	name    string
	random  *rand.Rand
	moments []moment
}

// checkReads requires that no pipeline is rejected, or with a mutant that one is.
func checkReads(ctx context.Context, dir string) error {
	c := &cluster{atoll: *atoll, dir: dir, moreNodes: "[[node]]\nid = 'eu-2'\ndc = 'eu'\nrack = 'b'\n"}
	check := &readCheck{counts: map[string]int{}}
	err := check.record(ctx, c)
	fmt.Printf("pipelines of reads: %v\n", check.counts)
	switch {
	case err != nil:
		return err
	case *mutant == "" && check.example != "":
		return errors.New("a later read of an ordered pipeline saw an older state: " + check.example)
	case *mutant != "" && check.example == "":
		return fmt.Errorf("no pipeline of %s was rejected; is this a debug build?", *mutant)
	case *mutant == "" && !check.hasCoverage():
		return errors.New("too few pipelines or writes were answered")
	}
	return os.RemoveAll(dir)
}

func (r *readCheck) record(ctx context.Context, c *cluster) error {
	defer c.stop()
	defer func() { r.gateways.close() }()
	if err := r.prepare(ctx, c); err != nil {
		return err
	}
	r.began = time.Now()
	var running sync.WaitGroup
	for group := range readGroups {
		random := rand.New(rand.NewSource(*seed*readGroups + int64(group)))
		running.Add(1)
		go func() {
			defer running.Done()
			for round := 0; ctx.Err() == nil && !r.isOver(); round++ {
				r.round(ctx, fmt.Sprintf("reads-%d-%d", group, round), random)
			}
		}()
	}
	running.Wait()
	return ctx.Err()
}

func (r *readCheck) prepare(ctx context.Context, c *cluster) error {
	if err := c.start(ctx, *mutant); err != nil {
		return err
	}
	if err := c.run(ctx, fmt.Sprintf("redis create %d reads --pipelines ordered", readsDatabase)); err != nil {
		return err
	}
	var err error
	if r.gateways, err = connectDatabase(ctx, c, readsDatabase); err != nil {
		return err
	}
	far := fmt.Sprintf("fault delay %v ", farDelay)
	return c.run(ctx, far+"eu ap", far+"eu-1 eu-2", "fault delay 1ms eu us")
}

func (r *readCheck) isOver() bool {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	overtime := r.now() - time.Duration(*readSeconds)*time.Second
	return r.example != "" || overtime > readsOvertime || overtime > 0 && *mutant == "" && r.hasCoverage()
}

func (r *readCheck) hasCoverage() bool {
	isMissing := func(kind string) bool { return r.counts[kind] == 0 }
	return r.counts["beside a write"] >= overlapsMin && !slices.ContainsFunc(writeKinds, isMissing)
}

func (r *readCheck) now() time.Duration { return time.Since(r.began) }

// round is not judged if a write has failed, since its outcome may be unknown.
func (r *readCheck) round(ctx context.Context, name string, random *rand.Rand) {
	client := r.gateways[slices.Index(datacenters, []string{"us", "us", "ap"}[random.Intn(3)])]
	w := &groupWriter{r, client, name, rand.New(rand.NewSource(random.Int63())), make([]moment, 1)}
	writing, endWriting := context.WithCancel(ctx)
	var kinds []string
	var err error
	var readings []*reading
	var running sync.WaitGroup
	running.Add(1)
	go func() {
		defer running.Done()
		defer endWriting()
		kinds, err = w.writeAll(ctx)
	}()
	for pause(writing, readInterval) {
		// All keys in any order, and one of them twice.
		one := &reading{keys: append(random.Perm(readKeys), random.Intn(readKeys))}
		isFresh := random.Intn(4) > 0
		readings = append(readings, one)
		running.Add(1)
		go func() {
			defer running.Done()
			client := r.gateways[slices.Index(datacenters, "eu")]
			// A connection whose keys have changed stops sharing round trips for a while.
			if options := *client.Options(); isFresh {
				client = redis.NewClient(&options)
				defer client.Close()
			}
			r.read(ctx, client, name, one)
		}()
	}
	running.Wait()
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if err != nil {
		r.counts["failed rounds"]++
		return
	}
	for _, kind := range kinds {
		r.counts[kind]++
	}
	for _, one := range readings {
		r.judge(name, *one, w.moments)
	}
}

func (r *readCheck) judge(name string, one reading, moments []moment) {
	switch position := one.firstStale(moments); {
	case position >= 0:
		r.counts["rejected"]++
		r.example = fmt.Sprintf("reply %d of %+v in %s, whose states were %+v", position, one, name, moments)
	case len(one.values) < len(one.keys):
		r.counts["incomplete"]++
	case one.overlapsWrite(moments):
		r.counts["beside a write"]++
	}
}

// read keeps the replies before the first error.
func (r *readCheck) read(ctx context.Context, client *redis.Client, name string, one *reading) {
	// The pipeline's time must not include the opening of its connection.
	if client.Ping(ctx).Err() != nil {
		return
	}
	pipeline := client.Pipeline()
	var commands []*redis.StringCmd
	for _, key := range one.keys {
		commands = append(commands, pipeline.Get(ctx, keyName(name, key)))
	}
	one.called = r.now()
	_, err := pipeline.Exec(ctx)
	one.returned = r.now()
	if isReply := new(redis.Error); err != nil && !errors.As(err, isReply) {
		return
	}
	for _, command := range commands {
		if err := command.Err(); err != nil && !errors.Is(err, redis.Nil) {
			return
		}
		one.values = append(one.values, command.Val())
	}
}

// writeAll returns the kinds of its writes. Rounds differ in their pace, so that some changes fit between two reads, and some span them.
func (w *groupWriter) writeAll(ctx context.Context) (kinds []string, err error) {
	pauseMax := 1 + w.random.Int63n(int64(farDelay))
	for range groupWrites {
		kind, key := "set", w.random.Intn(readKeys)
		switch choice := w.random.Intn(10); {
		case choice == 0:
			kind, err = "expiry", w.expire(ctx, key)
		case choice < 3:
			kind, err = "transaction", w.write(ctx, 0, key, w.otherKey(key))
		case w.last().values[key] != "" && (key >= 2 || choice == 3):
			kind, err = "delete", w.remove(ctx, key)
		case key >= 2:
			kind, err = "return", w.write(ctx, 0, key)
		default:
			err = w.write(ctx, 0, key)
		}
		if err != nil {
			return nil, err
		}
		kinds = append(kinds, kind)
		pause(ctx, time.Duration(w.random.Int63n(pauseMax)))
	}
	return kinds, nil
}

func (w *groupWriter) last() moment { return w.moments[len(w.moments)-1] }

func (w *groupWriter) otherKey(key int) int { return (key + 1 + w.random.Intn(readKeys-1)) % readKeys }

// write sets several keys in a transaction, or one with an optional TTL.
func (w *groupWriter) write(ctx context.Context, ttl time.Duration, keys ...int) error {
	values, words := w.last().values, []any{"SET"}
	for _, key := range keys {
		if values[key] = "same"; key < 2 {
			values[key] = strconv.Itoa(len(w.moments))
		}
		words = append(words, keyName(w.name, key), values[key])
	}
	if len(keys) > 1 {
		words[0] = "MSET"
	} else if ttl > 0 {
		words = append(words, "PX", ttl.Milliseconds())
	}
	return w.send(ctx, values, words...)
}

func (w *groupWriter) remove(ctx context.Context, key int) error {
	values := w.last().values
	values[key] = ""
	return w.send(ctx, values, "DEL", keyName(w.name, key))
}

func (w *groupWriter) send(ctx context.Context, values [readKeys]string, words ...any) error {
	called := w.now()
	err := w.client.Do(ctx, words...).Err()
	w.moments = append(w.moments, moment{values, called, w.now()})
	return err
}

// expire gives a key a short TTL, writes another shortly before its end, and waits until the first is missing.
func (w *groupWriter) expire(ctx context.Context, key int) error {
	const ttl = 3 * farDelay
	if err := w.write(ctx, ttl, key); err != nil {
		return err
	}
	set := len(w.moments) - 1
	pause(ctx, w.moments[set].earliest+ttl-farDelay-w.now())
	if err := w.write(ctx, 0, w.otherKey(key)); err != nil {
		return err
	}
	expired := func(m moment) moment {
		m.values[key], m.latest = "", w.now()
		return m
	}
	// bounded poll: at most 1,000 reads, for a key that has 30 ms left
	for polls := range 1000 {
		if count, err := w.client.Exists(ctx, keyName(w.name, key)).Result(); err != nil {
			return err
		} else if count > 0 {
			pause(ctx, farDelay/3)
			continue
		}
		if polls == 0 {
			// The expiry may have preceded the other write. Both orders are subsequences of these states.
			w.moments = slices.Insert(w.moments, set+1, expired(w.moments[set]))
			w.moments[set+2].latest = w.now()
		}
		w.moments = append(w.moments, expired(w.last()))
		return nil
	}
	return errors.New("a key did not expire")
}
