package atoll

import (
	"fmt"
	"time"
	"uuid"
)

// Option modifies an operation. One that does not apply to it fails with [ErrInvalid].
type Option struct {
	name  string // as in a batch
	value any
}

// TTL sets the time to live of a Set or Update, or of a key that an Add or Edit creates.
func TTL(ttl time.Duration) Option { return Option{"ttl", duration(ttl)} }

// RenewTTL is like [TTL] for Add and Edit, and also extends an existing TTL.
func RenewTTL(ttl time.Duration) Option { return Option{"renew_ttl", duration(ttl)} }

// KeepTTL makes an Update keep the expiry that it has read, even if the keyspace has a default TTL.
// [TTL] then applies only to a new key. A key without a TTL gets the keyspace's default.
func KeepTTL() Option { return Option{"keep_ttl", true} }

// RemoveTTL makes the result of an Update permanent, even if the keyspace has a default TTL.
func RemoveTTL() Option { return Option{"remove_ttl", true} }

// Replacing makes a Set or Delete replace only the values of the read that returned context.
// The context "none" replaces nothing.
func Replacing(context string) Option { return Option{"context", context} }

// Create makes a Patch start from {} if the key has no value.
func Create() Option { return Option{"create", true} }

// Flags stores memcached flags with a Set.
func Flags(flags uint32) Option { return Option{"flags", flags} }

// IfAbsent makes a Set in a serial keyspace fail if the key has a value.
func IfAbsent() Option { return Option{"if_absent", true} }

// IfPresent makes a Set or Delete in a serial keyspace fail if the key has no value.
func IfPresent() Option { return Option{"if_present", true} }

// IfVersion makes a Set, Delete or Patch in a serial keyspace fail unless the key has this version.
// The version of a missing key is 0.
func IfVersion(version uint64) Option {
	if version == 0 {
		return IfAbsent()
	}
	return Option{"if_version", fmt.Sprint(version)}
}

// AtLeast makes an Add in a serial keyspace fail if the sum would be lower.
func AtLeast(sum int64) Option { return Option{"min", sum} }

// AtMost makes an Add in a serial keyspace fail if the sum would be higher.
func AtMost(sum int64) Option { return Option{"max", sum} }

// LowestFirst reverses the order of Rank and Top.
func LowestFirst() Option { return Option{"lowest_first", true} }

// Once gives an Add or Edit in a merged keyspace an ID from [NewRequestID].
// Additions with the same ID count once, so the client retries them after an unknown outcome.
// It also sets the ID of [Batch.RunAtomic].
func Once(id string) Option { return Option{"request_id", id} }

// In puts an operation of [Batch.RunAtomic] into another serial keyspace of the same client. A Set or Read uses that
// handle's codec, so its values must have the type of the batch. [View] has no such limit.
func In[T any](keyspace Keyspace[T]) Option { return Option{"keyspace", &keyspace} }

// NewRequestID creates an ID for [Once]: a version 7 UUID, valid for ten minutes.
func NewRequestID() string { return uuid.NewV7().String() }
