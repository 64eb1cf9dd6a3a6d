package atoll

import (
	"cmp"
	"slices"
	"strconv"
	"time"
)

// Entry is the state of a key. Values are decoded on access, so a malformed one does not end a scan or feed.
type Entry[T any] struct {
	Key string
	// Type is "string", "map", "set", "list" or "zset", or empty without a value.
	Type string
	// Context is for [Replacing] exactly these values.
	Context string
	// Version is for [IfVersion] in a serial keyspace. It is 0 for a missing key, and in scans.
	Version uint64
	// ExpiresAt is when the last of the values expires, or zero without a TTL.
	ExpiresAt time.Time
	// Flags are the memcached flags of the newest value.
	Flags uint32
	// Truncated reports that a feed has omitted some siblings for their size.
	Truncated bool

	stored []storedValue // nil in a scan of keys only
	format format[T]
}

// Scored is a member of a sorted set.
type Scored struct {
	Member string
	Score  float64
}

// format is a handle's codec and sibling rule.
type format[T any] struct {
	codec   Codec[T]
	resolve func(Entry[T]) (T, error)
}

type element struct {
	Field, Value, Score string
	FieldBase64         []byte `json:"field_base64"`
	ValueBase64         []byte `json:"value_base64"`
}

type storedValue struct {
	element
	Type      string
	Elements  []element
	Flags     uint32
	WrittenAt time.Time `json:"written_at"`
	ExpiresAt time.Time `json:"expires_at"`
}

// Exists is false if the key is missing, deleted or expired.
func (e Entry[T]) Exists() bool {
	return len(e.stored) > 0 || e.Truncated || e.isKeyOnly()
}

// Value returns the value by the handle's sibling rule. It fails with [ErrNotFound] if there is none.
// After a scan with KeysOnly, all methods that return contents fail with [ErrInvalid].
func (e Entry[T]) Value() (none T, err error) {
	switch {
	case len(e.stored) == 0:
		return none, cmp.Or[error](e.checkFetched(), ErrNotFound.with("key %q has no value", e.Key))
	case len(e.stored) == 1:
		return e.newest()
	case e.format.resolve == nil:
		return none, ErrSiblings.with("key %q has %d concurrent values; use Update, or a rule such as WithNewest", e.Key, len(e.stored))
	}
	return e.format.resolve(e)
}

// Values returns all siblings, oldest first.
func (e Entry[T]) Values() (values []T, err error) {
	values = make([]T, len(e.stored))
	for i, stored := range e.stored {
		if values[i], err = e.decode(stored); err != nil {
			return nil, err
		}
	}
	return values, e.checkFetched()
}

// Map returns the fields of a map. A missing key is empty.
func (e Entry[T]) Map() (map[string]string, error) {
	elements, err := e.elements("map")
	fields := make(map[string]string, len(elements))
	for _, of := range elements {
		fields[of.Field+string(of.FieldBase64)] = of.value()
	}
	return fields, err
}

// Members returns the members of a set, or the elements of a list. A missing key is empty.
func (e Entry[T]) Members() ([]string, error) {
	elements, err := e.elements("set", "list")
	return convert(elements, element.value), err
}

// Scores returns the members of a sorted set, with the lowest score first. A missing key is empty.
func (e Entry[T]) Scores() ([]Scored, error) {
	elements, err := e.elements("zset")
	return convert(elements, element.scored), err
}

func (e Entry[T]) elements(types ...string) ([]element, error) {
	if len(e.stored) == 0 {
		return nil, e.checkFetched()
	}
	if !slices.Contains(types, e.Type) {
		return nil, ErrWrongType.with("key %q holds a %s, not a %s", e.Key, e.Type, types[0])
	}
	return e.stored[0].Elements, nil
}

func (e Entry[T]) checkFetched() error {
	if e.isKeyOnly() {
		return ErrInvalid.with("key %q was scanned without its value; omit KeysOnly, or use Get", e.Key)
	}
	return nil
}

func (e Entry[T]) isKeyOnly() bool {
	return e.stored == nil && e.Key != ""
}

func (e Entry[T]) size() (bytes int) {
	for _, stored := range e.stored {
		bytes += len(stored.Value) + len(stored.ValueBase64)
	}
	return bytes
}

func (e Entry[T]) newest() (T, error) {
	return e.decode(e.stored[len(e.stored)-1])
}

func (e Entry[T]) decode(stored storedValue) (none T, err error) {
	if stored.Type != "" {
		return none, ErrWrongType.with("key %q holds a %s; use Edit, or Read with Map, Members or Scores", e.Key, e.Type)
	}
	value, err := e.format.codec.Decode([]byte(stored.value()))
	if err != nil {
		return none, ErrCodec.with("key %q cannot be decoded", e.Key).because(err)
	}
	return value, nil
}

func (f format[T]) entry(found response) Entry[T] {
	entry := Entry[T]{
		Key: found.Key + string(found.KeyBase64), Context: found.Context, Version: found.Version,
		Truncated: found.Truncated, stored: found.Values, format: f,
	}
	slices.SortStableFunc(entry.stored, func(a, b storedValue) int { return a.WrittenAt.Compare(b.WrittenAt) })
	if len(entry.stored) > 0 {
		if entry.Type = cmp.Or(entry.stored[0].Type, "string"); entry.Type == "hash" {
			entry.Type = "map"
		}
		entry.Flags = entry.stored[len(entry.stored)-1].Flags
		expiries := convert(entry.stored, func(of storedValue) time.Time { return of.ExpiresAt })
		if !slices.ContainsFunc(expiries, time.Time.IsZero) {
			entry.ExpiresAt = slices.MaxFunc(expiries, time.Time.Compare)
		}
	}
	return entry
}

func (e element) value() string {
	return e.Value + string(e.ValueBase64)
}

func (e element) scored() Scored {
	// The gateway has formatted it from a float64.
	score, _ := strconv.ParseFloat(e.Score, 64)
	return Scored{e.value(), score}
}

func convert[A, B any](from []A, each func(A) B) []B {
	to := make([]B, len(from))
	for i, item := range from {
		to[i] = each(item)
	}
	return to
}
