package atoll

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
)

// Edit is an atomic change to one collection: a [MapEdit], [SetEdit] or [SortedSetEdit].
// Removals apply first, and additions last.
type Edit interface {
	encode() (editRequest, error)
}

// MapEdit changes the fields of a map.
type MapEdit struct {
	Remove   []string
	Set      map[string]string
	Add      map[string]int64
	AddFloat map[string]float64
}

// SetEdit changes the members of a set.
type SetEdit struct {
	Remove, Insert []string
}

// SortedSetEdit changes the members and scores of a sorted set.
type SortedSetEdit struct {
	Remove   []string
	Set, Add map[string]float64
}

// Edited is the result of an Edit.
type Edited struct {
	// Sums has the new value of each field or member that was added to.
	Sums map[string]json.Number
	// Repeated reports whether the request ID had been counted before.
	Repeated bool
}

type editRequest struct {
	Type   string            `json:"type"`
	Base64 bool              `json:"base64"`
	Remove []string          `json:"remove,omitempty"`
	Insert []string          `json:"insert,omitempty"`
	Set    map[string]string `json:"set,omitempty"`
	Add    map[string]string `json:"add,omitempty"`
}

type editResponse struct {
	Sums     map[string]string
	Repeated bool
}

type lookupResponse struct {
	element
	Found    bool
	Rank     int
	Elements []element
}

// Edit changes a map, set or sorted set in a merged or serial keyspace.
func (k Keyspace[T]) Edit(ctx context.Context, key string, edit Edit, options ...Option) (Edited, error) {
	result, err := k.scope.runOne(ctx, editOperation(key, edit, options))
	return result.Edit.edited(), err
}

// Field returns one field of a map, or [ErrNotFound].
func (k Keyspace[T]) Field(ctx context.Context, key, field string) (string, error) {
	found, err := k.scope.find(ctx, key, Option{"field", field}, nil)
	return found.value(), err
}

// Contains reports whether a set has the member.
func (k Keyspace[T]) Contains(ctx context.Context, key, member string) (bool, error) {
	result, err := k.scope.runOne(ctx, newOperation("lookup", key, nil, Option{"contains", member}))
	return result.lookup.Found, err
}

// Score returns a member's score in a sorted set, or [ErrNotFound].
func (k Keyspace[T]) Score(ctx context.Context, key, member string) (float64, error) {
	found, err := k.scope.find(ctx, key, Option{"score", member}, nil)
	return found.scored().Score, err
}

// Rank returns a member's position in a sorted set, or [ErrNotFound]. Position 0 has the highest score.
func (k Keyspace[T]) Rank(ctx context.Context, key, member string, options ...Option) (int, error) {
	found, err := k.scope.find(ctx, key, Option{"rank", member}, options)
	return found.Rank, err
}

// Top returns the first members of a sorted set, with the highest score first.
func (k Keyspace[T]) Top(ctx context.Context, key string, count int, options ...Option) ([]Scored, error) {
	result, err := k.scope.runOne(ctx, newOperation("lookup", key, options, Option{"top", count}))
	return convert(result.lookup.Elements, element.scored), err
}

func (s scope) find(ctx context.Context, key string, what Option, options []Option) (lookupResponse, error) {
	result, err := s.runOne(ctx, newOperation("lookup", key, options, what))
	if err == nil && !result.lookup.Found {
		err = ErrNotFound.with("key %q does not contain %q", key, what.value)
	}
	return result.lookup, err
}

func editOperation(key string, edit Edit, options []Option) operation {
	o := newOperation("edit", key, options)
	var body editRequest
	if edit == nil {
		o.err = ErrInvalid.with("the edit of key %q is nil; pass a MapEdit, SetEdit or SortedSetEdit", key)
	} else if body, o.err = edit.encode(); o.err == nil {
		body.Base64, body.Remove, body.Insert = true, convert(body.Remove, toBase64), convert(body.Insert, toBase64)
		o.body, o.err = json.Marshal(body)
		o.isEmptyEdit = len(body.Remove)+len(body.Insert)+len(body.Set)+len(body.Add) == 0
	}
	if ttl := o.params["renew_ttl"]; o.isEmptyEdit && ttl != nil {
		o.op, o.body, o.params = "touch", nil, map[string]any{"ttl": ttl}
	}
	return o
}

func (e MapEdit) encode() (editRequest, error) {
	add := encodeFields(e.AddFloat, formatFloat)
	for field, amount := range e.Add {
		if _, isTwice := e.AddFloat[field]; isTwice {
			return editRequest{}, ErrInvalid.with("field %q is in both Add and AddFloat; combine the two", field)
		}
		add[toBase64(field)] = fmt.Sprint(amount)
	}
	return editRequest{Type: "map", Remove: e.Remove, Set: encodeFields(e.Set, toBase64), Add: add}, nil
}

func (e SetEdit) encode() (editRequest, error) {
	return editRequest{Type: "set", Remove: e.Remove, Insert: e.Insert}, nil
}

func (e SortedSetEdit) encode() (editRequest, error) {
	set, add := encodeFields(e.Set, formatFloat), encodeFields(e.Add, formatFloat)
	return editRequest{Type: "zset", Remove: e.Remove, Set: set, Add: add}, nil
}

func (r editResponse) edited() Edited {
	sums := make(map[string]json.Number, len(r.Sums))
	for encoded, sum := range r.Sums {
		// The gateway repeats the names of the request.
		field, _ := base64.StdEncoding.DecodeString(encoded)
		sums[string(field)] = json.Number(sum)
	}
	return Edited{sums, r.Repeated}
}

func encodeFields[V any](fields map[string]V, encode func(V) string) map[string]string {
	encoded := make(map[string]string, len(fields))
	for field, value := range fields {
		encoded[toBase64(field)] = encode(value)
	}
	return encoded
}

func formatFloat(number float64) string {
	return strconv.FormatFloat(number, 'g', -1, 64)
}

func toBase64(data string) string {
	return base64.StdEncoding.EncodeToString([]byte(data))
}
