package atoll

// Queries of secondary indexes, and patches. No number in them is rounded.

import (
	"context"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"iter"
	"net/http"
	"net/url"
)

// Query selects values by the fields of a secondary index. Its range applies to the first field without an Eq.
//
// An operand is a string, a number, a bool, or a []byte for a field of that type. The node parses it by the type of its
// field. A [json.Number] and a *big.Int keep all their digits.
type Query struct {
	// Group is the key group, for an index with --per-group.
	Group string
	// Eq has the values of the leading fields.
	Eq []any
	// Gt and Lt are exclusive bounds, and Gte and Lte inclusive ones. Nil means no bound.
	Gt, Gte, Lt, Lte any
	// Prefix is the beginning of a string or bytes field.
	Prefix any
	// Reverse selects descending order.
	Reverse  bool
	KeysOnly bool
	// Limit is the most keys in all, or 0 for no limit.
	Limit int
	// PageSize is the most keys in one request. The default is 1,000.
	PageSize int
	// Cursor continues after the page that had it. The selection must be the same.
	Cursor string
}

// Patched is the result of a Patch.
type Patched[T any] struct {
	// Context is for [Replacing] the new value.
	Context string
	// Version is the new version, in a serial keyspace.
	Version uint64

	entry Entry[T]
}

type queryRequest struct {
	Group  []byte `json:"group_base64,omitempty"`
	Eq     []any  `json:"eq"`
	Gt     any    `json:"gt,omitzero"`
	Gte    any    `json:"gte,omitzero"`
	Lt     any    `json:"lt,omitzero"`
	Lte    any    `json:"lte,omitzero"`
	Prefix any    `json:"prefix,omitzero"`
	// A cursor contains indexed fields, which must stay out of a proxy's log.
	Cursor string `json:"cursor,omitzero"`
}

// Query iterates over keys in the order of an index. It ends after the first error.
// A query is not a snapshot: a key that is being written can appear twice, or not at all.
func (k Keyspace[T]) Query(ctx context.Context, index string, query Query) iter.Seq2[Entry[T], error] {
	return entries(query.Limit, query.Cursor, func(limit int, cursor string) (Page[T], error) {
		rest := query
		rest.Limit, rest.Cursor = limit, cursor
		return k.QueryPage(ctx, index, rest)
	})
}

// QueryPage returns one page of a query, with the cursor of the next.
func (k Keyspace[T]) QueryPage(ctx context.Context, index string, q Query) (Page[T], error) {
	// encoding/json would change a string that is not UTF-8, instead of refusing it.
	body, err := jsonv2.Marshal(queryRequest{[]byte(q.Group), q.Eq, q.Gt, q.Gte, q.Lt, q.Lte, q.Prefix, q.Cursor})
	if err != nil {
		return Page[T]{}, ErrInvalid.with("an operand cannot be encoded").because(err)
	}
	query := pageParams(Scan{Reverse: q.Reverse, KeysOnly: q.KeysOnly, Limit: q.Limit, PageSize: q.PageSize})
	route := "query/" + url.PathEscape(index)
	return k.page(ctx, request[pageResponse]{name: "query", method: http.MethodPost, route: route, query: query, body: body, isSlow: true})
}

// Patch changes fields of a JSON value atomically. It fails with [ErrNotFound] if the key is missing, unless it has [Create].
//
// A map or struct is a Merge Patch. A slice is a JSON Patch, which has the additional operation "increment", and needs
// a serial keyspace. A string or []byte is the JSON text of either. A [json.Number] and a *big.Int keep all their digits.
func (k Keyspace[T]) Patch(ctx context.Context, key string, patch any, options ...Option) (Patched[T], error) {
	result, err := k.scope.runOne(ctx, patchOperation(key, patch, options))
	return k.format.patched(result), err
}

// Value returns the new value. It fails with [ErrInvalid] if the batch was atomic, or had too many bytes of values.
func (p Patched[T]) Value() (none T, err error) {
	if len(p.entry.stored) == 0 {
		return none, ErrInvalid.with("an atomic or very large batch returns no patched value; use Get")
	}
	return p.entry.Value()
}

func patchOperation(key string, patch any, options []Option) operation {
	switch text := patch.(type) {
	case string:
		patch = json.RawMessage(text)
	case []byte:
		patch = json.RawMessage(text)
	}
	o := newOperation("patch", key, options)
	if o.body, o.err = json.Marshal(patch); o.err != nil {
		o.err = ErrInvalid.with("the patch of key %q is not JSON", key).because(o.err)
	}
	return o
}

func (f format[T]) patched(result response) Patched[T] {
	if result.Value != "" {
		result.Values = []storedValue{{Value: result.Value}}
	}
	return Patched[T]{result.Context, result.Version, f.entry(result)}
}
