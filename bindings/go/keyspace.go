package atoll

import (
	"context"
	"time"
)

// Keyspace is a handle for one keyspace, with values of type T. The With methods return changed copies.
type Keyspace[T any] struct {
	scope  scope
	format format[T]
}

// Written is the result of a Set or Delete.
type Written struct {
	// Context is for [Replacing] this value.
	Context string
	// Version is the new version, in a serial keyspace.
	Version uint64
	// Siblings is the number of values that the key has after a Set.
	Siblings int
}

// Added is the result of an Add.
type Added struct {
	Sum int64
	// Repeated reports whether the request ID had been counted before.
	Repeated bool
}

// Open returns a handle for a keyspace, without checking that it exists.
func Open[T any](client *Client, name string, codec Codec[T]) Keyspace[T] {
	s := scope{client: client, keyspace: name, level: client.config.Level, timeout: client.config.Timeout}
	return Keyspace[T]{s, format[T]{codec: codec}}
}

// WithLevel overrides the client's consistency level.
func (k Keyspace[T]) WithLevel(level Level) Keyspace[T] {
	k.scope.level = level
	return k
}

// WithTimeout overrides the client's timeout.
func (k Keyspace[T]) WithTimeout(timeout time.Duration) Keyspace[T] {
	k.scope.timeout = timeout
	return k
}

// WithSession runs all calls except scans, queries and feeds in a session.
func (k Keyspace[T]) WithSession(session *Session) Keyspace[T] {
	k.scope.session = session
	return k
}

// WithNewest makes reads return the newest of concurrent values, instead of [ErrSiblings].
func (k Keyspace[T]) WithNewest() Keyspace[T] {
	k.format.resolve = Entry[T].newest
	return k
}

// WithMerge makes reads pass concurrent values to merge, oldest first.
func (k Keyspace[T]) WithMerge(merge func(values []T) T) Keyspace[T] {
	k.format.resolve = func(entry Entry[T]) (none T, err error) {
		values, err := entry.Values()
		if err != nil {
			return none, err
		}
		return merge(values), nil
	}
	return k
}

// Get returns the value. It fails with [ErrNotFound] if the key is missing.
func (k Keyspace[T]) Get(ctx context.Context, key string) (none T, err error) {
	entry, err := k.Read(ctx, key)
	if err != nil {
		return none, err
	}
	return entry.Value()
}

// Read returns the key's siblings or collection, with its context, version and expiry.
// A missing key is not an error.
func (k Keyspace[T]) Read(ctx context.Context, key string) (Entry[T], error) {
	result, err := k.scope.runOne(ctx, newOperation("get", key, nil))
	return k.format.entry(result), err
}

// Touch extends the TTL to at least ttl, and reads the key.
func (k Keyspace[T]) Touch(ctx context.Context, key string, ttl time.Duration) (Entry[T], error) {
	result, err := k.scope.runOne(ctx, newOperation("touch", key, nil, TTL(ttl)))
	return k.format.entry(result), err
}

// Set replaces the current values.
func (k Keyspace[T]) Set(ctx context.Context, key string, value T, options ...Option) (Written, error) {
	result, err := k.scope.runOne(ctx, k.setOperation(key, value, options))
	return result.written(), err
}

// Delete deletes the key. A missing key is not an error.
func (k Keyspace[T]) Delete(ctx context.Context, key string, options ...Option) error {
	_, err := k.scope.runOne(ctx, newOperation("delete", key, options))
	return err
}

// Check fails with [ErrConditionFailed] unless a key of a serial keyspace meets the condition, which is [IfVersion],
// [IfAbsent] or [IfPresent]. It writes nothing.
func (k Keyspace[T]) Check(ctx context.Context, key string, condition Option) error {
	_, err := k.scope.runOne(ctx, newOperation("check", key, nil, condition))
	return err
}

// Add adds to a counter in a merged or serial keyspace.
func (k Keyspace[T]) Add(ctx context.Context, key string, amount int64, options ...Option) (Added, error) {
	result, err := k.scope.runOne(ctx, newOperation("add", key, options, Option{"by", amount}))
	return Added{result.Sum, result.Repeated}, err
}

func (k Keyspace[T]) setOperation(key string, value T, options []Option) operation {
	o := newOperation("set", key, options)
	format, err := k.formatOf(o)
	if o.err = err; err != nil {
		return o
	}
	if o.body, o.err = format.codec.Encode(value); o.err != nil {
		o.err = ErrCodec.with("the value of key %q cannot be encoded", key).because(o.err)
	}
	return o
}

// formatOf returns the format of the keyspace that o is in.
func (k Keyspace[T]) formatOf(o operation) (format[T], error) {
	switch other := o.in.(type) {
	case nil:
		return k.format, nil
	case *Keyspace[T]:
		return other.format, nil
	}
	return k.format, ErrInvalid.with("the handle of keyspace `%s` has another type of value than the batch; open it with the same type, or use Transact with View", o.in.ownScope().keyspace)
}

func (k Keyspace[T]) ownScope() scope { return k.scope }

func (s scope) ownScope() scope { return s }

// checkSameClient refuses a keyspace of another client, which may be in another cluster.
func (s scope) checkSameClient(other scope) error {
	if other.client == s.client {
		return nil
	}
	return ErrInvalid.with("the handle of keyspace `%s` belongs to another client; open all keyspaces of a transaction with one", other.keyspace)
}

func (r response) written() Written {
	return Written{r.Context, r.Version, r.Siblings}
}
