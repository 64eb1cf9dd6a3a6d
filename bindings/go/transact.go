package atoll

// Transactions as functions, as in crates/client/src/request/transact.rs: gets become checks, and writes are buffered.
//
// Invariants:
//   - A function's result is returned only if all its gets belonged to one state of the keyspace.
//   - The function runs again only after a failed check, which has written nothing.
//   - Nothing is committed if the function returns with a get in flight.

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// The upper bounds of the random pauses before a function runs again.
	roundPauseMin = 2 * time.Millisecond
	roundPauseMax = 256 * time.Millisecond
	// A round with less than a tenth of the time would risk an unknown outcome.
	roundReserveDivisor = 10
)

// Transaction is what the function of [Keyspace.Transact] reads and writes through. It is valid until the function
// returns, and safe for concurrent use.
type Transaction[T any] struct {
	keyspace     Keyspace[T]
	mutex        sync.Mutex
	reads        map[string]Entry[T]
	writes       map[string]operation
	refusal      error // of the first invalid write, which fails the commit even if the function ignores it
	getsInFlight int
	hasEnded     bool
}

// Transact runs function as a transaction on up to 100 keys of a serial keyspace, at [Quorum].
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
		tx := &Transaction[T]{keyspace: k.WithLevel(Quorum), reads: map[string]Entry[T]{}, writes: map[string]operation{}}
		failure := function(ctx, tx)
		// A goroutine that the function has just started gets a chance to begin its get.
		runtime.Gosched()
		reads, writes, refusal := tx.end()
		var err error
		if failure = cmp.Or(failure, refusal); failure == nil && len(writes) > 0 {
			err = tx.commit(ctx, reads, writes)
		} else {
			err = tx.verify(ctx, reads)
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

// Get returns the value, including this transaction's own writes. It fails with [ErrNotFound] if the key is missing,
// which the function may handle. A key is read only once.
func (t *Transaction[T]) Get(ctx context.Context, key string) (none T, err error) {
	t.countGet(1)
	defer t.countGet(-1)
	entry, isKnown, err := t.lookUp(key, nil)
	if err == nil && !isKnown {
		if entry, err = t.keyspace.Read(ctx, key); err == nil {
			entry, _, err = t.lookUp(key, &entry)
		}
	}
	if err != nil {
		return none, err
	}
	return entry.Value()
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
	return t.buffer(write)
}

// Delete deletes the key when the transaction commits. It fails only if the transaction has ended.
func (t *Transaction[T]) Delete(key string) error {
	return t.buffer(newOperation("delete", key, nil))
}

func (t *Transaction[T]) countGet(change int) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.getsInFlight += change
}

// lookUp returns what the transaction sees. It first records found, unless that is nil or the key has been read.
func (t *Transaction[T]) lookUp(key string, found *Entry[T]) (entry Entry[T], isKnown bool, err error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if t.hasEnded {
		return entry, false, transactionEnded()
	}
	if entry, isKnown = t.reads[key]; !isKnown && found != nil {
		t.reads[key], entry, isKnown = *found, *found, true
	}
	if write, isWritten := t.writes[key]; isWritten {
		own := response{Key: key, Values: []storedValue{}}
		if write.op == "set" {
			own.Values = []storedValue{{element: element{ValueBase64: write.body}}}
		}
		return t.keyspace.format.entry(own), true, nil
	}
	return entry, isKnown, nil
}

func (t *Transaction[T]) buffer(write operation) error {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if t.hasEnded {
		return transactionEnded()
	}
	if t.refusal = cmp.Or(t.refusal, write.err); write.err == nil {
		// The caller may reuse the bytes before the commit.
		write.body = slices.Clone(write.body)
		t.writes[write.key] = write
	}
	return write.err
}

func (t *Transaction[T]) end() (reads map[string]Entry[T], writes map[string]operation, refusal error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.hasEnded = true
	if t.refusal == nil && t.getsInFlight > 0 {
		t.refusal = ErrInvalid.with("the function returned with a get in flight, so nothing was written; wait for its goroutines")
	}
	return t.reads, t.writes, t.refusal
}

// commit fails with ErrConditionFailed if a key has changed since it was read.
func (t *Transaction[T]) commit(ctx context.Context, reads map[string]Entry[T], writes map[string]operation) error {
	for key, found := range reads {
		if _, isWritten := writes[key]; !isWritten {
			writes[key] = newOperation("check", key, nil)
		}
		condition := IfVersion(found.Version)
		writes[key].params[condition.name] = condition.value
	}
	operations := convert(slices.Sorted(maps.Keys(writes)), func(key string) operation { return writes[key] })
	_, err := t.keyspace.scope.runAtomic(ctx, operations, NewRequestID())
	return err
}

// verify is like commit without writes. A single get needs no second look.
func (t *Transaction[T]) verify(ctx context.Context, reads map[string]Entry[T]) error {
	if len(reads) <= 1 {
		return nil
	}
	gets := convert(slices.Sorted(maps.Keys(reads)), func(key string) operation { return newOperation("get", key, nil) })
	current, err := t.keyspace.scope.runAtomic(ctx, gets, NewRequestID())
	for i, found := range current {
		if key := gets[i].key; found.Version != reads[key].Version {
			conflict := ErrConditionFailed.with("the transaction was not committed, because other writers changed %q", key)
			conflict.Version, conflict.operation = found.Version, &i
			return conflict
		}
	}
	return err
}

func transactionEnded() error {
	return ErrInvalid.with("the transaction has ended; use it only inside its function")
}
