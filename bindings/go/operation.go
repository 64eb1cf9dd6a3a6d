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
	body    []byte // a value, or the JSON of an edit
	params  map[string]any
	err     error // from encoding the body
	// Gateways refuse an empty edit, so it becomes a touch if it renews the TTL, and is otherwise skipped.
	isEmptyEdit bool
}

// response is the result of an operation, or a key of a scan or feed.
type response struct {
	Key, Context        string
	KeyBase64           []byte `json:"key_base64"`
	Values              []storedValue
	Version             uint64
	Siblings            int
	Sum                 int64 `json:"sum,string"`
	Repeated, Truncated bool
	Edit                editResponse
	Error               *problem

	lookup  lookupResponse
	session string
}

type batchResponse struct {
	Results []response
	Session string
}

var routes = map[string]struct{ method, route string }{
	"get":    {http.MethodGet, "keys"},
	"set":    {http.MethodPut, "keys"},
	"delete": {http.MethodDelete, "keys"},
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
	return operation{op: op, key: key, params: params}
}

func (o operation) isSkipped() bool {
	return o.isEmptyEdit && o.op == "edit"
}

func (o operation) effect() effect {
	switch {
	case o.op == "get", o.op == "lookup", o.isSkipped():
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
		// A batch enforces or refuses an ID. The route of add may ignore it, and a retry would count twice.
		if o.params["request_id"] != nil || len(token) > headerTokenBytesMax && o.op != "lookup" {
			batch, err := s.sendBatch(ctx, []operation{o}, token, func(r response) bool { return r.Error == nil })
			if err == nil {
				result = batch.Results[0]
				result.Key, result.KeyBase64 = o.key, nil
			}
			return batch.Session, err
		}
		r := o.request()
		if token != "" {
			r.header.Set("Atoll-Session", token)
		}
		result, err = r.send(ctx, s)
		return result.session, err
	})
	return result, err
}

func (s scope) runBatch(ctx context.Context, operations []operation) (results []response, err error) {
	sent := slices.DeleteFunc(slices.Clone(operations), operation.isSkipped)
	err = s.inSession(ctx, func(ctx context.Context, token string) (string, error) {
		batch, err := s.sendBatch(ctx, sent, token, func(r response) bool {
			return r.Error == nil || r.Error.RetryAfterSeconds == 0 || r.Error.MayHaveApplied
		})
		results = batch.Results
		return batch.Session, err
	})
	if err != nil {
		return nil, err
	}
	for i, o := range operations {
		if o.isSkipped() {
			results = slices.Insert(results, i, response{})
		}
	}
	return results, nil
}

// sendBatch treats a batch in which no result isDecided as one failed request, which may be retried.
func (s scope) sendBatch(ctx context.Context, operations []operation, token string, isDecided func(response) bool) (none batchResponse, err error) {
	r := request[batchResponse]{method: http.MethodPost, route: "batch", query: url.Values{"types": {"true"}}}
	for _, o := range operations {
		if o.err != nil {
			return none, o.err
		}
		r.effect = max(r.effect, o.effect())
	}
	r.decode = func(received reply) (batchResponse, error) {
		batch, err := decodeJSON[batchResponse](received)
		if err == nil && len(batch.Results) != len(operations) {
			err = fmt.Errorf("%d results for %d operations", len(batch.Results), len(operations))
		}
		if err == nil && len(operations) > 0 && !slices.ContainsFunc(batch.Results, isDecided) {
			err = batch.Results[0].Error.failure()
		}
		return batch, err
	}
	body := map[string]any{"operations": convert(operations, operation.members)}
	if token != "" {
		body["session"] = token
	}
	if r.body, err = json.Marshal(body); err != nil {
		return none, err
	}
	return r.send(ctx, s)
}

// members returns the operation's JSON in a batch.
func (o operation) members() map[string]any {
	members := maps.Clone(o.params)
	members["op"], members["key_base64"] = o.op, toBase64(o.key)
	switch o.op {
	case "set":
		members["value_base64"] = toBase64(string(o.body))
	case "edit":
		members["edit"] = json.RawMessage(o.body)
	}
	return members
}

func (o operation) request() request[response] {
	query, header := url.Values{"key": {o.key}}, http.Header{}
	setUnlessZero(query, "types", o.op == "get" || o.op == "touch")
	for name, value := range o.params {
		switch name {
		case "if_absent":
			header.Add("If-None-Match", "*")
		case "if_present":
			header.Add("If-Match", "*")
		case "if_version":
			header.Add("If-Match", fmt.Sprintf("%q", value))
		default:
			query.Set(name, fmt.Sprint(value))
		}
	}
	return request[response]{
		method: routes[o.op].method, route: routes[o.op].route,
		query: query, header: header, body: o.body, effect: o.effect(), decode: o.decode,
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
	case o.op == "set", o.op == "delete":
		result.Siblings = int(received.number("Atoll-Siblings"))
	case received.status != http.StatusOK:
		result.Values = []storedValue{}
		err = json.Unmarshal(received.body, &result)
	case header("Atoll-Type") != "":
		result.Values = make([]storedValue, 1)
		err = json.Unmarshal(received.body, &result.Values[0])
	default:
		result.Values = []storedValue{{element: element{ValueBase64: received.body}, Flags: uint32(received.number("Atoll-Flags"))}}
		if expiry := header("Atoll-Expires-At"); expiry != "" {
			err = result.Values[0].ExpiresAt.UnmarshalText([]byte(expiry))
		}
	}
	return result, err
}
