package atoll

// Operations on one key, as they are sent alone or in a batch.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
)

// A gateway accepts a longer session token only in the body of a batch.
const headerTokenBytesMax = 8000

type operation struct {
	op, key string
	body    []byte // a value, or the JSON of an edit or patch
	params  map[string]any
	err     error  // from encoding the body
	in      handle // nil for the keyspace of the request
	// Gateways refuse an empty edit, so it becomes a touch if it renews the TTL, and is otherwise skipped.
	isEmptyEdit bool
}

// handle is a *Keyspace of any type, or just its scope.
type handle interface{ ownScope() scope }

// response is the result of an operation, or a key of a scan or feed.
type response struct {
	Key, Context        string
	KeyBase64           []byte `json:"key_base64"`
	Values              []storedValue
	Value               string // after a patch
	Version             uint64
	Siblings            int
	Sum                 int64 `json:"sum,string"`
	Repeated, Truncated bool
	Edit                editResponse
	Error               *problem

	lookup  lookupResponse
	session string
}

var routes = map[string]struct{ method, route string }{
	"get":    {http.MethodGet, "keys"},
	"touch":  {http.MethodPost, "touch"},
	"add":    {http.MethodPost, "add"},
	"edit":   {http.MethodPost, "edit"},
	"lookup": {http.MethodGet, "lookup"},
}

func newOperation(op, key string, options []Option, more ...Option) operation {
	params := map[string]any{}
	for _, option := range slices.Concat(options, more) {
		params[option.name] = option.value
	}
	in, _ := params["keyspace"].(handle)
	delete(params, "keyspace")
	return operation{op: op, key: key, params: params, in: in}
}

func (o operation) isSkipped() bool {
	return o.isEmptyEdit && o.op == "edit"
}

func (o operation) effect() effect {
	switch {
	case o.op == "get", o.op == "check", o.op == "lookup", o.isSkipped():
		return reads
	case o.op == "touch", o.params["request_id"] != nil && (o.op == "add" || o.op == "edit"):
		return idempotent
	}
	return writes
}

func (s scope) runOne(ctx context.Context, o operation) (result response, err error) {
	if o.err != nil || o.isSkipped() {
		return result, o.err
	}
	err = s.inSession(ctx, func(ctx context.Context, token string) (string, error) {
		if !o.needsBatch(token) {
			r := o.request()
			if token != "" {
				r.header.Set("Atoll-Session", token)
			}
			// Batches can grow a token beyond gateway.session_bytes_max, which limits only the header.
			if result, err = r.send(ctx, s); o.op == "lookup" || !errors.Is(err, errSessionTooLarge) {
				return result.session, err
			}
		}
		batch, err := s.sendBatchOfOne(ctx, o, token)
		if err == nil {
			result = batch.Results[0]
			result.Key, result.KeyBase64 = o.key, nil
		}
		return batch.Session, err
	})
	return result, err
}

func (o operation) needsBatch(token string) bool {
	// A proxy repeats a PUT or DELETE whose reply is lost, but not a POST.
	if o.op == "set" || o.op == "delete" || o.op == "patch" {
		return true
	}
	// A batch that is not atomic refuses another keyspace.
	if o.op == "check" || o.in != nil {
		return true
	}
	// A batch enforces or refuses an ID. The route of add may ignore it, and a retry would count twice.
	return o.params["request_id"] != nil || len(token) > headerTokenBytesMax && o.op != "lookup"
}

// members returns the operation's JSON in a batch.
func (o operation) members() map[string]any {
	members := maps.Clone(o.params)
	members["op"], members["key_base64"] = o.op, toBase64(o.key)
	switch o.op {
	case "set":
		members["value_base64"] = toBase64(string(o.body))
	case "edit", "patch":
		members[o.op] = json.RawMessage(o.body)
	}
	return members
}

func (o operation) request() request[response] {
	query := url.Values{"key": {o.key}}
	setUnlessZero(query, "types", o.op == "get" || o.op == "touch")
	// The gateway refuses a parameter that the route does not take, such as a condition.
	for name, value := range o.params {
		query.Set(name, fmt.Sprint(value))
	}
	return request[response]{
		name: o.op, method: routes[o.op].method, route: routes[o.op].route,
		query: query, header: http.Header{}, body: o.body, effect: o.effect(), decode: o.decode,
	}
}

// decode converts the response of a single route to what a batch would return.
func (o operation) decode(received reply) (result response, err error) {
	header := received.header.Get
	result = response{Key: o.key, Context: header("Atoll-Context"), Version: received.number("ETag"), session: header("Atoll-Session")}
	switch {
	case o.op == "add":
		result.Sum, err = decodeJSON[int64](received)
	case o.op == "edit":
		result.Edit, err = decodeJSON[editResponse](received)
	case o.op == "lookup":
		result.lookup, err = decodeJSON[lookupResponse](received)
	case result.Context == "":
		err = errors.New("the response has no Atoll-Context header; check the URL and any proxy")
	case received.status != http.StatusOK:
		result.Values = []storedValue{}
		err = json.Unmarshal(received.body, &result)
	case header("Atoll-Type") != "":
		result.Values = make([]storedValue, 1)
		err = json.Unmarshal(received.body, &result.Values[0])
	default:
		result.Values = []storedValue{{ValueBase64: received.body, Flags: uint32(received.number("Atoll-Flags"))}}
		if expiry := header("Atoll-Expires-At"); expiry != "" {
			err = result.Values[0].ExpiresAt.UnmarshalText([]byte(expiry))
		}
	}
	return result, err
}
