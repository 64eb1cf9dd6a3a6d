package atoll

// Transactions as functions, as in crates/client/src/request/transact: gets become checks, and writes are buffered.
//
// Invariants:
//   - A function's result is returned only if all its gets belonged to one state of their keyspaces.
//   - The function runs again only after a failed check, which has written nothing.
//   - Nothing is committed if the function returns with a get in flight.
//   - The operations on a key take effect in their order.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	transactionKeysMax      = 100
	transactionKeyspacesMax = 4
	// The upper bounds of the random pauses before a function runs again.
	roundPauseMin = 2 * time.Millisecond
	roundPauseMax = 256 * time.Millisecond
	// A round with less than a tenth of the time would risk an unknown outcome.
	roundReserveDivisor = 10
)

// Transaction is what the function of [Keyspace.Transact] reads and writes through. It is valid until the function
// returns, and safe for concurrent use.
type Transaction[T any] struct {
	round    *round
	keyspace Keyspace[T]
}

// round has the gets and writes of one call of the function, for all its views.
type round struct {
	scope        scope
	mutex        sync.Mutex
	keys         map[placedKey]bool
	keyspaces    map[string]bool
	reads        map[placedKey]response
	additions    map[placedKey]operation // those before a key's first set or delete
	writes       map[placedKey]operation // a key's latest set or delete, with the additions after it
	refusal      error                   // the first invalid write, bound or limit, which fails the commit even if the function ignores it
	getsInFlight int
	hasEnded     bool
}

type placedKey struct{ keyspace, key string }

// Transact runs function as a transaction on up to 100 keys of a serial keyspace, at [Quorum]. [View] includes other keyspaces.
//
// Its writes take effect together, and only if no key that it has read has changed. Otherwise it runs again, so it
// must have no other effects. If it returns an error, nothing is written, and Transact returns that error. The
// timeout covers all rounds; if other writers keep changing the keys until then, the error is [ErrConditionFailed].
//
// The function must wait for its goroutines. If it returns with a get in flight, the error is [ErrInvalid].
func (k Keyspace[T]) Transact(ctx context.Context, function func(ctx context.Context, tx *Transaction[T]) error) error {
	ctx, cancel := context.WithTimeout(ctx, k.scope.timeout)
	defer cancel()
	reserve := timeLeft(ctx) / roundReserveDivisor
	for bound := roundPauseMin; ctx.Err() == nil; bound = min(2*bound, roundPauseMax) {
		tx := &round{
			scope: k.WithLevel(Quorum).scope, keys: map[placedKey]bool{}, keyspaces: map[string]bool{},
			reads: map[placedKey]response{}, additions: map[placedKey]operation{}, writes: map[placedKey]operation{},
		}
		failure := function(ctx, &Transaction[T]{tx, k})
		// A goroutine that the function has just started gets a chance to begin its get.
		runtime.Gosched()
		refusal := tx.end()
		var err error
		if failure = cmp.Or(failure, refusal); failure == nil && len(tx.writes)+len(tx.additions) > 0 {
			err = tx.commit(ctx)
		} else if len(tx.reads) > 1 { // A single get needs no second look.
			err = tx.verify(ctx)
		}
		if !errors.Is(err, ErrConditionFailed) {
			// If both have failed, a get of the function has probably failed for the same reason.
			return cmp.Or(failure, err)
		}
		if timeLeft(ctx) <= bound+reserve {
			return err
		}
		select {
		case <-time.After(rand.N(bound)):
		case <-ctx.Done():
		}
	}
	return interrupted(ctx, nil)
}

// View returns a view of tx whose keys are in another serial keyspace of the same client, with that handle's codec.
// All views commit together, and can use up to four keyspaces. With a handle of another client, nothing commits.
func View[T, U any](tx *Transaction[T], keyspace Keyspace[U]) *Transaction[U] {
	t := tx.round
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if !t.hasEnded {
		t.refusal = cmp.Or(t.refusal, t.scope.checkSameClient(keyspace.scope))
	}
	return &Transaction[U]{t, keyspace}
}

// Keyspace is [View] for a keyspace with the same type of value.
func (t *Transaction[T]) Keyspace(keyspace Keyspace[T]) *Transaction[T] {
	return View(t, keyspace)
}

// Get returns the value, including this transaction's own writes. It fails with [ErrNotFound] if the key is missing,
// which the function may handle. A key is read only once.
func (t *Transaction[T]) Get(ctx context.Context, key string) (T, error) {
	values, err := t.GetMany(ctx, key)
	value, exists := values[key]
	if err == nil && !exists {
		err = ErrNotFound.with("key %q has no value", key)
	}
	return value, err
}

// GetMany is like [Transaction.Get] for each key, in one request. The result lacks the missing keys.
func (t *Transaction[T]) GetMany(ctx context.Context, keys ...string) (map[string]T, error) {
	t.round.countGet(1)
	defer t.round.countGet(-1)
	placed := convert(keys, t.place)
	unknown, err := t.round.unknown(placed)
	if err != nil {
		return nil, err
	}
	found, err := t.round.fetch(ctx, t.keyspace.scope.keyspace, unknown)
	if err != nil {
		return nil, err
	}
	seen, err := t.round.lookUp(placed, found)
	values := map[string]T{}
	for _, own := range seen {
		if len(own.Values) > 0 && err == nil {
			values[own.Key], err = t.keyspace.format.entry(own).Value()
		}
	}
	if err != nil {
		return nil, err
	}
	return values, nil
}

// Add adds to a counter when the transaction commits. The options are [AtLeast], [AtMost] and [TTL].
//
// It does not read the key, so it does not conflict with concurrent additions. If the sum is out of bounds, Transact
// returns [ErrOutOfBounds] with [Error.Key], and does not run again. After an error, the transaction does not commit.
func (t *Transaction[T]) Add(key string, amount int64, options ...Option) error {
	addition := newOperation("add", key, options, Option{"by", amount})
	for _, option := range options {
		if option.name != "ttl" && option.name != "min" && option.name != "max" {
			addition.err = ErrInvalid.with("Add in a transaction takes only AtLeast, AtMost and TTL, not %s", option.name)
		}
	}
	if _, low, high := addition.numbers(); low.Cmp(high) > 0 {
		addition.err = t.round.name(contradictoryBounds(), t.place(key))
	}
	return t.round.buffer(t.place(key), addition)
}

// Set sets the key when the transaction commits. The options are [TTL] and [Flags].
// After an error, the transaction does not commit.
func (t *Transaction[T]) Set(key string, value T, options ...Option) error {
	write := t.keyspace.setOperation(key, value, options)
	for _, option := range options {
		if option.name != "ttl" && option.name != "flags" {
			write.err = ErrInvalid.with("Set in a transaction takes only TTL and Flags, not %s", option.name)
		}
	}
	return t.round.buffer(t.place(key), write)
}

// Delete deletes the key when the transaction commits. After an error, the transaction does not commit.
func (t *Transaction[T]) Delete(key string) error {
	return t.round.buffer(t.place(key), newOperation("delete", key, nil))
}

func (t *Transaction[T]) place(key string) placedKey {
	return placedKey{t.keyspace.scope.keyspace, key}
}

func (t *round) countGet(change int) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.getsInFlight += change
}

// unknown counts the keys as used, and returns those that must be read.
func (t *round) unknown(keys []placedKey) (unknown []placedKey, err error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	for _, key := range keys {
		if err := t.use(key); err != nil {
			return nil, err
		}
		_, isRead := t.reads[key]
		if _, isWritten := t.writes[key]; !isRead && !isWritten && !slices.Contains(unknown, key) {
			unknown = append(unknown, key)
		}
	}
	return unknown, nil
}

// fetch reads keys of one keyspace in one request.
func (t *round) fetch(ctx context.Context, keyspace string, keys []placedKey) (found map[placedKey]response, err error) {
	s := t.scopeOf(keyspace)
	gets := convert(keys, func(at placedKey) operation { return newOperation("get", at.key, nil) })
	results := make([]response, len(gets))
	if len(gets) == 1 {
		results[0], err = s.runOne(ctx, gets[0])
	} else if len(gets) > 1 {
		results, err = s.runBatch(ctx, gets)
	}
	found = map[placedKey]response{}
	for i, result := range results {
		if result.Key, result.KeyBase64 = keys[i].key, nil; result.Error != nil {
			return nil, result.Error.failure()
		}
		found[keys[i]] = result
	}
	return found, err
}

// lookUp returns what the transaction sees. It first records found, except for keys that have been read.
func (t *round) lookUp(keys []placedKey, found map[placedKey]response) (seen []response, err error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if t.hasEnded {
		return nil, transactionEnded()
	}
	t.record(found)
	for _, key := range keys {
		own := t.reads[key]
		if write, isWritten := t.writes[key]; isWritten && write.op == "delete" {
			own = response{Key: key.key}
		} else if isWritten {
			own = holding(key.key, write.body)
		} else if _, isAdded := t.additions[key]; isAdded {
			sum, err := t.sum(key)
			if err != nil {
				return nil, err
			}
			own = holding(key.key, sum)
		}
		seen = append(seen, own)
	}
	return seen, nil
}

func (t *round) buffer(key placedKey, write operation) error {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if err := t.use(key); err != nil {
		return err
	}
	if t.refusal = cmp.Or(t.refusal, write.err); write.err != nil {
		return write.err
	}
	earlier, isWritten := t.writes[key]
	first, isAdded := t.additions[key]
	var failure *Error
	switch {
	case write.op != "add":
		// The caller may reuse the bytes before the commit.
		write.body = slices.Clone(write.body)
		t.writes[key] = write
	case isWritten:
		if earlier.op == "delete" {
			earlier.op, earlier.body = "set", []byte("0")
			if ttl, hasTTL := write.params["ttl"]; hasTTL {
				earlier.params["ttl"] = ttl
			}
		}
		earlier.body, failure = write.sum(earlier.body)
		t.writes[key] = earlier
	case isAdded:
		t.additions[key], failure = first.followedBy(write)
	default:
		t.additions[key] = write
	}
	return t.refuse(key, failure)
}

// end makes the transaction refuse the function's calls. From then on, only Transact uses its maps, without the mutex.
func (t *round) end() (refusal error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.hasEnded = true
	if t.refusal == nil && t.getsInFlight > 0 {
		t.refusal = ErrInvalid.with("the function returned with a get in flight, so nothing was written; wait for its goroutines")
	}
	return t.refusal
}

// commit fails with ErrConditionFailed if a key has changed since it was read.
func (t *round) commit(ctx context.Context) error {
	err := t.send(ctx)
	// An amount or a value may come from a key that has changed since.
	if len(t.reads) > 0 && (errors.Is(err, ErrOutOfBounds) || errors.Is(err, errNotAnInteger)) {
		if conflict := t.verify(ctx); errors.Is(conflict, ErrConditionFailed) {
			return conflict
		}
	}
	return err
}

func (t *round) send(ctx context.Context) error {
	// The additions before a set or delete are not sent, so their bounds are tested here.
	replaced := slices.DeleteFunc(sortedKeys(t.additions), func(key placedKey) bool { return t.writes[key].op == "" })
	for keyspace := range t.keyspaces {
		isSkipped := func(key placedKey) bool { return key.keyspace != keyspace || t.reads[key].Key != "" }
		found, err := t.fetch(ctx, keyspace, slices.DeleteFunc(slices.Clone(replaced), isSkipped))
		if err != nil {
			return err
		}
		t.record(found)
	}
	for _, key := range replaced {
		if _, err := t.sum(key); err != nil {
			return err
		}
	}
	writes := maps.Clone(t.additions)
	maps.Copy(writes, t.writes)
	for key, found := range t.reads {
		if _, isWritten := writes[key]; !isWritten {
			writes[key] = newOperation("check", key.key, nil)
		}
		condition := IfVersion(found.Version)
		writes[key].params[condition.name] = condition.value
	}
	keys := sortedKeys(writes)
	_, err := t.runAtomic(ctx, keys, func(key placedKey) operation { return writes[key] })
	var failure *Error
	if i, ok := FailedOperation(err); ok && i < len(keys) && errors.As(err, &failure) {
		return t.name(failure, keys[i])
	}
	return err
}

// verify is like commit without writes.
func (t *round) verify(ctx context.Context) error {
	keys := sortedKeys(t.reads)
	current, err := t.runAtomic(ctx, keys, func(at placedKey) operation { return newOperation("get", at.key, nil) })
	for i, found := range current {
		if key := keys[i]; found.Version != t.reads[key].Version {
			conflict := ErrConditionFailed.with("the transaction was not committed, because other writers changed it")
			conflict.Version, conflict.operation = found.Version, &i
			return t.name(conflict, key)
		}
	}
	return err
}

// runAtomic runs one operation for each key, in that key's keyspace.
func (t *round) runAtomic(ctx context.Context, keys []placedKey, of func(placedKey) operation) ([]response, error) {
	operations := convert(keys, of)
	for i, key := range keys {
		operations[i].in = t.scopeOf(key.keyspace)
	}
	return t.scope.runAtomic(ctx, operations, NewRequestID())
}

func (t *round) scopeOf(keyspace string) scope {
	s := t.scope
	s.keyspace = keyspace
	return s
}

// use counts a key. The caller holds the mutex.
func (t *round) use(key placedKey) error {
	if t.hasEnded {
		return transactionEnded()
	}
	if len(t.keys) >= transactionKeysMax && !t.keys[key] {
		return t.refuse(key, ErrInvalid.with("a transaction has at most %d keys; split it", transactionKeysMax))
	}
	if len(t.keyspaces) >= transactionKeyspacesMax && !t.keyspaces[key.keyspace] {
		return t.refuse(key, ErrInvalid.with("a transaction uses at most %d keyspaces; split it", transactionKeyspacesMax))
	}
	t.keys[key], t.keyspaces[key.keyspace] = true, true
	return nil
}

func (t *round) record(found map[placedKey]response) {
	for key, read := range found {
		if _, isRead := t.reads[key]; !isRead {
			t.reads[key] = read
		}
	}
}

// sum returns the value that was read, after the additions.
func (t *round) sum(key placedKey) ([]byte, error) {
	counter := []byte("0")
	for _, stored := range t.reads[key].Values {
		counter = []byte(stored.value())
	}
	sum, failure := t.additions[key].sum(counter)
	return sum, t.refuse(key, failure)
}

// refuse makes a failure, unless it is nil, fail the commit.
func (t *round) refuse(key placedKey, failure *Error) error {
	if failure == nil {
		return nil
	}
	err := error(t.name(failure, key))
	t.refusal = cmp.Or(t.refusal, err)
	return err
}

// name returns a copy of e that names the key. The hook may have seen the original.
func (t *round) name(e *Error, at placedKey) *Error {
	named, place := *e, ""
	if at.keyspace != t.scope.keyspace {
		place = fmt.Sprintf(" in keyspace `%s`", at.keyspace)
	}
	named.Keyspace, named.Key, named.Detail = at.keyspace, at.key, fmt.Sprintf("key %q%s: %s", at.key, place, e.Detail)
	return &named
}

func sortedKeys[V any](byKey map[placedKey]V) []placedKey {
	return slices.SortedFunc(maps.Keys(byKey), func(a, b placedKey) int {
		return cmp.Or(cmp.Compare(a.keyspace, b.keyspace), cmp.Compare(a.key, b.key))
	})
}

func holding(key string, value []byte) response {
	return response{Key: key, Values: []storedValue{{ValueBase64: value}}}
}

func transactionEnded() error {
	return ErrInvalid.with("the transaction has ended; use it only inside its function")
}
