package atoll

// The read-modify-write loop, as in crates/client/src/request/update.rs.
//
// Invariants: the function sees every value that its result replaces, and one deadline covers all rounds.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// A key that has siblings after this many writes is too contended for merging.
const writesMax = 5

// A reply with this many bytes of values may omit further siblings.
const partialBytesMin = 4 << 20

// Decision is returned by an update function in place of an error, like [io/fs.SkipDir].
type Decision string

// The alternatives to writing a value.
const (
	Keep   Decision = "keep"   // leave the key as it is
	Delete Decision = "delete" // delete the key
)

func (d Decision) Error() string { return "atoll: " + string(d) + " the key" }

type update[T any] struct {
	keyspace   Keyspace[T]
	key        string
	change     func([]T) (T, error)
	ttl        []Option
	keepsTTL   bool
	removesTTL bool
	writes     int
}

// Update replaces the key's values with the result of change, and reports whether it has written.
//
// change may run several times. It gets all siblings, oldest first, or none for a missing key. It returns
// a value, [Keep], [Delete], or an error that Update returns. Only a serial keyspace makes this atomic;
// with siblings, change must be a merge, such as a set union.
//
// The result keeps the expiry that was read, or gets the keyspace's default TTL if there is one. The options
// [TTL], [KeepTTL] and [RemoveTTL] change that.
func (k Keyspace[T]) Update(ctx context.Context, key string, change func(values []T) (T, error), options ...Option) (bool, error) {
	u := update[T]{keyspace: k, key: key, change: change}
	for _, option := range options {
		switch option.name {
		case "ttl":
			u.ttl = []Option{option}
		case "keep_ttl":
			u.keepsTTL = true
		case "remove_ttl":
			u.removesTTL = true
		default:
			return false, ErrInvalid.with("Update takes only TTL, KeepTTL and RemoveTTL, not %s", option.name)
		}
	}
	if u.removesTTL && (u.keepsTTL || u.ttl != nil) {
		return false, ErrInvalid.with("RemoveTTL excludes TTL and KeepTTL; omit one of them")
	}
	ctx, cancel := context.WithTimeout(ctx, k.scope.timeout)
	defer cancel()
	err := u.run(ctx)
	if err != nil && u.writes > 0 {
		const detail = "the update was written, but siblings may remain"
		err = &Error{Code: ErrConflict, Detail: detail, MayHaveApplied: true, cause: err}
	}
	return u.writes > 0, err
}

func (u *update[T]) run(ctx context.Context) error {
	var kind settings
	found, err := u.keyspace.Read(ctx, u.key)
	if err == nil && !found.Exists() {
		kind, err = settingsRequest.send(ctx, u.keyspace.scope)
	}
	switch {
	case err != nil:
		return err
	case found.Version != 0 || kind.Conflict == "serial":
		return u.compareAndSet(ctx, found)
	}
	return u.merge(ctx, found)
}

func (u *update[T]) merge(ctx context.Context, found Entry[T]) error {
	for u.writes < writesMax {
		write, err := u.decide(ctx, found, Replacing(found.Context))
		if write == nil {
			return err
		}
		siblings, err := u.write(ctx, *write)
		isStale := errors.Is(err, ErrStaleContext)
		valuesMax := 1
		if err == nil && write.op == "delete" && found.size() >= partialBytesMin {
			// Any value that is left after deleting a partial reply needs a round of its own.
			valuesMax = 0
		} else if !isStale && siblings <= 1 {
			return err
		}
		// One value is left if the sibling was a deletion, or another client has merged already.
		if found, err = u.keyspace.Read(ctx, u.key); err != nil || !isStale && len(found.stored) <= valuesMax {
			return err
		}
	}
	return fmt.Errorf("other writers came in between %d times; use a serial keyspace for this key", writesMax)
}

func (u *update[T]) compareAndSet(ctx context.Context, found Entry[T]) error {
	// A read below QUORUM may be stale, and only a write would notice that.
	for isCurrent := u.keyspace.scope.level == Quorum; ; isCurrent = true {
		write, err := u.decide(ctx, found, IfVersion(found.Version))
		if write != nil {
			if _, err = u.write(ctx, *write); !errors.Is(err, ErrConditionFailed) {
				return err
			}
		} else if isCurrent {
			return err
		}
		if found, err = u.keyspace.WithLevel(Quorum).Read(ctx, u.key); err != nil {
			return err
		}
	}
}

func (u *update[T]) write(ctx context.Context, write operation) (siblings int, err error) {
	result, err := u.keyspace.scope.runOne(ctx, write)
	if err == nil {
		u.writes++
	}
	return result.Siblings, err
}

// decide returns nil if there is nothing to write.
func (u *update[T]) decide(ctx context.Context, found Entry[T], condition Option) (*operation, error) {
	values, err := found.Values()
	if err != nil {
		return nil, err
	}
	value, err := u.change(values)
	switch {
	case errors.Is(err, Keep), errors.Is(err, Delete) && !found.Exists():
		return nil, nil
	case errors.Is(err, Delete):
		write := newOperation("delete", u.key, nil, condition)
		return &write, nil
	case err != nil:
		return nil, err
	}
	options, err := u.expiry(ctx, found)
	if err != nil {
		return nil, err
	}
	options = append(options, condition)
	if found.Flags != 0 {
		options = append(options, Flags(found.Flags))
	}
	write := u.keyspace.setOperation(u.key, value, options)
	return &write, nil
}

// expiry returns the option that says when the replacement of found expires, or none for the keyspace's default.
func (u *update[T]) expiry(ctx context.Context, found Entry[T]) ([]Option, error) {
	switch {
	case u.removesTTL:
		return []Option{{"expires_at", "never"}}, nil
	case !found.Exists(), u.ttl != nil && !u.keepsTTL:
		return slices.Clone(u.ttl), nil
	case found.ExpiresAt.IsZero():
		return nil, nil
	case !u.keepsTTL:
		if keyspace, err := settingsRequest.send(ctx, u.keyspace.scope); err != nil || keyspace.TTLSeconds > 0 {
			return nil, err
		}
	}
	return []Option{{"min_expires_at", found.ExpiresAt.Format(time.RFC3339Nano)}}, nil
}
