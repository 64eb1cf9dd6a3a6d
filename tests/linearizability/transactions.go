package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	// Three in each region.
	bankClients = 9
	// Groups in use at a time.
	groupSlots = 2
	// The search needs memory for the square of a history's length, so a group is replaced after this many operations.
	historyMax = 2000
	// A run with fewer answers of one of these kinds has shown too little.
	answersMin = 10
)

var requiredAnswers = []string{
	"transfer: ok", "transfer: condition failed", "atomic read: ok", "MGET: ok", "whole pipeline", "single key: ok", "retried",
}

// bank runs transfers, pipelines, atomic reads and operations on single keys, and records the history of each group.
type bank struct {
	cluster *cluster
	// It sends the operations on single keys.
	single   *workload
	gateways redisGateways
	// Until the finalization of -upgrade-from.
	isUpgrading atomic.Bool
	// Only with -across.
	border *border
	// Only with -local.
	local *localReads

	mutex      sync.Mutex
	generation [groupSlots + witnesses]int
	unknowns   map[string]int
	// The pipelines in flight on each group.
	pipelines map[string]int
	counts    map[string]int
	histories map[string][]porcupine.Operation
}

// teller is one client. Its home gateway has the index id.
type teller struct {
	*bank
	id     int
	random *rand.Rand
	writes int
	seen   map[string]sighting
	// The pipelined commands on each group that had a definite result.
	answered map[string]int
}

func (b *bank) newTeller(id int, random *rand.Rand) *teller {
	return &teller{bank: b, id: id, random: random, seen: map[string]sighting{}, answered: map[string]int{}}
}

// checkTransactions requires that transactions and operations on single keys are strictly serializable (I77), that a request ID
// has one result and one effect (I78), and that every region commits and all keys are usable after the faults (I79).
func checkTransactions(ctx context.Context, dir string) error {
	c := &cluster{atoll: *atoll, dir: dir}
	b := &bank{cluster: c, single: newWorkload(c), histories: map[string][]porcupine.Operation{}}
	b.unknowns, b.pipelines, b.counts = map[string]int{}, map[string]int{}, map[string]int{}
	if *across {
		b.border = newBorder(b)
	}
	if *local {
		b.local = newLocalReads(b)
	}
	if err := b.recordAll(ctx); err != nil {
		return err
	}
	results, began := map[porcupine.CheckResult]int{}, time.Now()
	for group, history := range b.histories {
		result, info := porcupine.CheckOperationsVerbose(groupModel, history, time.Minute)
		results[result]++
		if result == porcupine.Illegal && *mutant == "" {
			if err := porcupine.VisualizePath(groupModel, info, filepath.Join(dir, group+".html")); err != nil {
				return err
			}
		}
	}
	fmt.Printf("requests: %v\ngroups: %v, checked in %.1f s\n", b.counts, results, time.Since(began).Seconds())
	required, borderErr := slices.Clone(requiredAnswers), error(nil)
	if *across {
		required = append(required, "transfer across: ok", "transfer across: condition failed", "atomic read across: ok")
		borderErr = b.border.judge(ctx)
	}
	if *local {
		required = append(required, "get: ok", "Redis GET: ok", "get after a write: ok", answeredLocally)
	}
	switch {
	case *mutant != "" && results[porcupine.Illegal] > 0:
		return os.RemoveAll(dir)
	case *mutant != "":
		return fmt.Errorf("the history of %s was not rejected; is this a debug build?", *mutant)
	case results[porcupine.Ok] < len(b.histories):
		return errors.New("the history was not accepted")
	case borderErr != nil:
		return borderErr
	}
	for _, dc := range datacenters {
		required = append(required, "commits in "+dc)
	}
	for _, kind := range required {
		if b.counts[kind] < answersMin {
			return fmt.Errorf("too few requests count as %q", kind)
		}
	}
	return os.RemoveAll(dir)
}

func (b *bank) recordAll(ctx context.Context) error {
	defer b.cluster.stop()
	defer func() { b.gateways.close() }()
	if *upgradeFrom != "" {
		b.isUpgrading.Store(true)
		if err := b.cluster.useOldRelease(*upgradeFrom); err != nil {
			return err
		}
	}
	if err := b.cluster.start(ctx, *mutant); err != nil {
		return err
	}
	if err := b.connectDatabase(ctx); err != nil {
		return err
	}
	if *across {
		if err := b.border.createKeyspace(ctx); err != nil {
			return err
		}
	}
	random := rand.New(rand.NewSource(*seed))
	var steps []func(context.Context) error
	if *local {
		if err := b.cluster.run(ctx, "keyspace alter "+keyspace+" --reads local"); err != nil {
			return err
		}
		steps = b.local.steps(random)
	} else {
		for id := range bankClients {
			steps = append(steps, b.newTeller(id, rand.New(rand.NewSource(random.Int63()))).step)
		}
	}
	if err := repeatDuring(ctx, steps, func(ctx context.Context) error {
		span := time.Duration(*seconds) * time.Second
		if *upgradeFrom != "" {
			return b.cluster.upgrade(ctx, span, random, func() { b.isUpgrading.Store(false) })
		}
		if *across {
			return b.border.injectFaults(ctx, span, random)
		}
		if *local {
			return b.local.injectFaults(ctx, span, random)
		}
		return b.cluster.injectFaults(ctx, append([]string{"cut a link"}, faults...), nil, span, random)
	}); err != nil {
		return err
	}
	// The last read shows lost writes, and the last write a lock that was never removed.
	last := b.newTeller(0, random)
	for group := range b.histories {
		var reads, writes []part
		for key := range groupKeys {
			reads, writes = append(reads, part{request{verb: get}, key, 0}), append(writes, part{request{verb: remove}, key, 0})
		}
		if err := errors.Join(last.transact(ctx, group, reads), last.transact(ctx, group, writes)); err != nil {
			return fmt.Errorf("%s is unusable after the faults: %w", group, err)
		}
	}
	return nil
}

// repeatDuring repeats each step in its own goroutine until faults returns, and lets the last steps finish. An error ends all.
func repeatDuring(ctx context.Context, steps []func(context.Context) error, faults func(context.Context) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	load, endLoad := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, step := range steps {
		running.Add(1)
		go func() {
			defer running.Done()
			for load.Err() == nil {
				if err := step(ctx); err != nil {
					fail(err)
				}
			}
		}()
	}
	if err := faults(ctx); err != nil {
		fail(err)
	}
	endLoad()
	running.Wait()
	return context.Cause(ctx)
}

func (b *bank) group(slot int) string {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	for ; ; b.generation[slot]++ {
		group := fmt.Sprintf("g%d-%d", slot, b.generation[slot])
		if b.unknowns[group] < unknownMax && len(b.histories[group]) < historyMax {
			return group
		}
	}
}

func (b *bank) count(kind string) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.counts[kind]++
}

func (b *bank) now() int64 { return int64(time.Since(b.single.began)) }

func (t *teller) step(ctx context.Context) error {
	pause(ctx, time.Duration(t.random.Intn(40))*time.Millisecond)
	group := t.group(t.random.Intn(groupSlots))
	var parts []part
	switch draw := t.random.Intn(13); {
	case draw < 4:
		pair, amount := t.random.Perm(accounts), 1+t.random.Intn(-balanceMin)
		parts = []part{{request{verb: add}, pair[0], -amount}, {request{verb: add}, pair[1], amount}}
		for key := accounts; key < groupKeys; key++ {
			if t.random.Intn(3) == 0 {
				parts = append(parts, t.change(group, key, put, put, remove, check, check))
			}
		}
		t.random.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	case draw < 8:
		for _, key := range t.random.Perm(groupKeys)[:2+t.random.Intn(groupKeys-1)] {
			parts = append(parts, part{request{verb: get}, key, 0})
		}
		if draw < 6 {
			t.mget(ctx, group, parts)
			return nil
		}
	case draw < 10:
		t.pipeline(ctx, group)
		return nil
	default:
		t.useOneKey(group)
		return nil
	}
	return t.transact(ctx, group, parts)
}

// change draws an operation on a key with unique values. Its condition is what this client last saw.
func (t *teller) change(group string, key int, verbs ...verb) part {
	r := request{verb: verbs[t.random.Intn(len(verbs))], expected: t.seen[keyName(group, key)].value}
	r.conditional = r.verb == check || t.random.Intn(2) == 0
	if r.verb == put {
		r.value = t.newValue(key)
	}
	return part{r, key, 0}
}

func (t *teller) newValue(key int) string {
	t.writes++
	if isResident(key) {
		return fmt.Sprintf("%s%d.%d", plantedValue, t.id, t.writes)
	}
	return fmt.Sprintf("%d.%d", t.id, t.writes)
}

func (t *teller) useOneKey(group string) {
	p := part{request{verb: get}, t.random.Intn(groupKeys), 0}
	switch {
	case t.random.Intn(2) == 0:
	case p.key < accounts:
		p.verb, p.by = add, 1
	default:
		p = t.change(group, p.key, put, put, remove)
	}
	t.sendOne("single key", group, p)
}

// sendOne records an HTTP request for one key.
func (t *teller) sendOne(kind, group string, p part) {
	key, call := keyName(group, p.key), t.now()
	reply, etag := t.single.send(t.id, key, p.request, t.seen[key].etag)
	if reply.outcome == applied {
		t.seen[key] = sighting{p.value + reply.value, etag}
	}
	t.record(kind, group, call, []part{p}, verdict{outcome: reply.outcome, values: [groupKeys]string{reply.value}})
}

// transact records an atomic batch and all its retries as one operation.
func (t *teller) transact(ctx context.Context, group string, parts []part) error {
	kind, id, timeout := "atomic read", "", batchTimeout
	if parts[0].verb != get {
		kind, id = "transfer", newRequestID()
		if t.random.Intn(8) == 0 {
			// The client hangs up early, so that its retry meets the running transaction.
			timeout = time.Duration(1+t.random.Intn(30)) * time.Millisecond
		}
	}
	operations, call := t.operations(group, parts), t.now()
	reply, err := t.cluster.sendBatch(ctx, t.id, id, operations, timeout)
	if errors.Is(err, errNoAnswer) {
		t.count("retried")
		reply, err = t.cluster.settleBatch(ctx, t.id+1, id, operations)
	} else if err == nil && id != "" && reply.Code == "" {
		t.count("commits in " + datacenters[t.id%len(datacenters)])
	}
	if err != nil {
		return err
	}
	for index, r := range reply.Results {
		if parts[index].verb != check {
			t.seen[operations[index].Key] = sighting{parts[index].value + r.text(), strconv.Quote(strconv.FormatUint(r.Version, 10))}
		}
	}
	v := reply.verdict()
	t.record(kind, group, call, parts, v)
	if slices.ContainsFunc(parts, part.isResident) && slices.ContainsFunc(parts, part.isGlobal) {
		t.count(kind + " across: " + string(v.outcome))
	}
	if id == "" || t.random.Intn(8) > 0 {
		return nil
	}
	t.count("repeated after its answer")
	again, err := t.cluster.settleBatch(ctx, t.id+2, id, operations)
	if err == nil && !reflect.DeepEqual(reply, again) {
		return fmt.Errorf("request %s, %+v, has two results: %+v and %+v", id, parts, reply, again)
	}
	return err
}

func (t *teller) operations(group string, parts []part) (operations []operation) {
	for _, p := range parts {
		o := operation{Op: p.verb, Key: keyName(group, p.key), Value: p.value, By: p.by, IfAbsent: p.conditional && p.expected == ""}
		if p.isResident() {
			o.Keyspace = residentKeyspace
		}
		if p.conditional && !o.IfAbsent {
			o.IfVersion = strings.Trim(t.seen[o.Key].etag, `"`)
		}
		if bound := balanceMin; p.by < 0 {
			o.Min = &bound
		}
		operations = append(operations, o)
	}
	return operations
}

func (t *teller) record(kind, group string, call int64, input any, v verdict) {
	operation := porcupine.Operation{ClientId: t.id, Input: input, Output: v, Call: call, Return: t.now()}
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.counts[kind+": "+string(v.outcome)]++
	if v.outcome == unknown {
		operation.Return = math.MaxInt64
		t.unknowns[group]++
	}
	if v.outcome != refused {
		t.histories[group] = append(t.histories[group], operation)
	}
}

func keyName(group string, key int) string {
	if isResident(key) {
		group = plantedKey + group
	}
	return fmt.Sprintf("%s-%d", group, key)
}
