// The Go driver of tests/conformance.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"atoll"
)

type request map[string]string

var (
	ctx   = context.Background()
	kinds = map[atoll.Code]string{
		atoll.ErrInvalid: "invalid", atoll.ErrConditionFailed: "condition", atoll.ErrOutOfBounds: "condition", atoll.ErrOutcomeUnknown: "unknown",
		atoll.ErrIndexNotFound: "index-not-found", atoll.ErrNotFound: "key-not-found", "not-a-number": "wrong-type",
	}
)

func main() {
	var client *atoll.Client
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for r := (request{}); input.Decode(&r) == nil; {
		var results []any
		var err error
		var session *atoll.Session
		if r["session"] != "" {
			session = atoll.ResumeSession(r["session"])
		}
		switch r["op"] {
		case "connect":
			client, err = atoll.New(atoll.Config{Gateways: strings.Split(r["gateways"], ","), Password: r["password"]})
		case "update":
			lists := open(client, session, r, atoll.JSON[[]string]()).WithNewest()
			results, err = one(lists.Update(ctx, r.bytes("key"), r.decide, r.options()...))
		case "transact":
			results, err = r.transact(open(client, session, r, atoll.JSON[int64]()))
		case "steps":
			results, err = r.steps(open(client, session, r, atoll.Text()), client)
		case "atomic":
			results, err = r.atomic(open(client, session, r, atoll.Text()), client)
		case "query", "query-page":
			results, err = r.query(open(client, session, r, atoll.Text()))
		case "patch":
			results, err = r.patch(open(client, session, r, atoll.Text()))
		default:
			results, err = r.write(open(client, session, r, atoll.Text()))
		}
		if session != nil {
			results = append(results, session.Token())
		}
		reply := map[string]any{"ok": show(results)}
		if err != nil {
			reply = map[string]any{"error": kind(err), "may_have_applied": atoll.MayHaveApplied(err), "detail": err.Error()}
		}
		if index, ok := atoll.FailedOperation(err); ok {
			reply["operation"] = index
		}
		if err := output.Encode(reply); err != nil {
			log.Fatal(err)
		}
	}
}

func open[T any](client *atoll.Client, session *atoll.Session, r request, codec atoll.Codec[T]) atoll.Keyspace[T] {
	keys := atoll.Open(client, r["keyspace"], codec).WithSession(session)
	return keys.WithLevel(atoll.Level(r["level"])).WithTimeout(r.seconds("timeout"))
}

func (r request) write(keys atoll.Keyspace[string]) (results []any, err error) {
	key, field, amount := r.bytes("key"), r.bytes("field"), r.number("value")
	switch r["op"] {
	case "new-id":
		return one(atoll.NewRequestID(), nil)
	case "set", "put":
		_, err = keys.Set(ctx, key, r.bytes("value"), r.options()...)
	case "delete":
		err = keys.Delete(ctx, key, r.options()...)
	case "touch":
		_, err = keys.Touch(ctx, key, r.seconds("ttl"))
	case "add":
		added, err := keys.Add(ctx, key, amount, r.options()...)
		return []any{added.Sum, added.Repeated}, err
	case "edit-map":
		edited, err := keys.Edit(ctx, key, atoll.MapEdit{Add: map[string]int64{field: amount}}, r.options()...)
		return one(edited.Sums[field], err)
	case "edit-set":
		_, err = keys.Edit(ctx, key, atoll.SetEdit{Insert: []string{field}})
	case "remove":
		_, err = keys.Edit(ctx, key, atoll.SetEdit{Remove: []string{field}})
	case "edit-zset":
		_, err = keys.Edit(ctx, key, atoll.SortedSetEdit{Set: map[string]float64{field: float64(amount)}})
	case "check":
		err = keys.Check(ctx, key, r.options()[0])
	case "batch":
		batch := keys.Batch().Set(key, "1", atoll.IfAbsent()).Add(key+"sum", amount).Read(key + "text")
		all, err := batch.Edit(key+"map", atoll.MapEdit{Add: map[string]int64{"n": amount}}).Run(ctx)
		if all == nil {
			return nil, err
		}
		value, err := all[2].Entry.Value()
		return []any{kind(all[0].Err), all[1].Added.Sum, value, all[3].Edited.Sums["n"]}, err
	default:
		return r.read(keys, key, field)
	}
	return nil, err
}

func (r request) atomic(keys atoll.Keyspace[string], client *atoll.Client) (results []any, err error) {
	var ops []string
	batch := keys.Batch()
	for _, text := range strings.FieldsFunc(r["operations"], func(c rune) bool { return c == ';' }) {
		var in []atoll.Option
		if other, rest, isPlaced := strings.Cut(text, "!"); isPlaced {
			text, in = rest, append(in, atoll.In(atoll.Open(client, other, atoll.Text())))
		}
		parts := strings.Split(text+",,", ",")
		op, o := parts[0], request{"key": parts[1], "condition": parts[2], "value": parts[3]}
		switch ops = append(ops, op); op {
		case "get":
			batch.Read(o.bytes("key"), in...)
		case "set":
			batch.Set(o.bytes("key"), o.bytes("value"), append(in, o.options()...)...)
		case "delete":
			batch.Delete(o.bytes("key"), append(in, o.options()...)...)
		case "check":
			batch.Check(o.bytes("key"), o.options()[0], in...)
		case "patch":
			batch.Patch(o.bytes("key"), strings.SplitN(text, ",", 4)[3], append(in, o.options()...)...)
		case "add":
			batch.Add(o.bytes("key"), o.number("value"), append(in, request{"min": parts[2]}.options()...)...)
		}
	}
	if r["mode"] == "plain" {
		_, err = batch.Run(ctx)
		return nil, err
	}
	all, err := batch.RunAtomic(ctx, r.options()...)
	for i, result := range all {
		value, _ := result.Entry.Value()
		byOp := map[string]any{"get": cmp.Or(value, "missing"), "set": result.Written.Version, "patch": result.Patched.Version, "add": result.Added.Sum}
		results = append(results, cmp.Or[any](byOp[ops[i]], "done"))
	}
	return results, err
}

func (r request) transact(numbers atoll.Keyspace[int64]) (results []any, err error) {
	key, rounds := r["key"], 0
	err = numbers.Transact(ctx, func(ctx context.Context, tx *atoll.Transaction[int64]) (err error) {
		get := func(key string) int64 {
			number, failure := tx.Get(ctx, key)
			if !errors.Is(failure, atoll.ErrNotFound) {
				err = cmp.Or(err, failure)
			}
			return number
		}
		step := get(key)
		if rounds++; rounds == 1 && r["value"] != "" && err == nil {
			_, err = numbers.Set(ctx, key, r.number("value"))
		}
		if sum := get(key + "sum"); r["mode"] != "keep" && err == nil {
			err = tx.Set(key+"sum", sum+step)
		}
		if r["mode"] == "fail" && step == 1 {
			return errors.New("aborted")
		}
		results = []any{step, get(key + "sum"), rounds}
		return err
	})
	return results, err
}

func (r request) steps(texts atoll.Keyspace[string], client *atoll.Client) (results []any, err error) {
	rounds := 0
	err = texts.Transact(ctx, func(ctx context.Context, own *atoll.Transaction[string]) (err error) {
		results = nil
		for text := range strings.SplitSeq(r["operations"], ";") {
			tx := own
			if other, rest, isPlaced := strings.Cut(text, "!"); isPlaced {
				text, tx = rest, own.Keyspace(atoll.Open(client, other, atoll.Text()))
			}
			switch parts := strings.Split(text, ","); parts[0] {
			case "get":
				var values map[string]string
				values, err = tx.GetMany(ctx, parts[1:]...)
				for _, key := range parts[1:] {
					results = append(results, cmp.Or(values[key], "missing"))
				}
			case "set":
				err = tx.Set(parts[1], parts[3])
			case "delete":
				err = tx.Delete(parts[1])
			default:
				o := request{"min": parts[2], "amount": parts[3]}
				err = tx.Add(parts[1], o.number("amount"), o.options()...)
			}
			if err != nil {
				return err
			}
		}
		if rounds++; rounds == 1 && r["value"] != "" {
			_, err = texts.Set(ctx, r["key"], r["value"])
		}
		return err
	})
	return append(results, rounds), err
}

func (r request) read(keys atoll.Keyspace[string], key, field string) (results []any, err error) {
	switch r["op"] {
	case "get":
		join := keys.WithMerge(func(values []string) string { return strings.Join(values, "") })
		byRule := map[string]atoll.Keyspace[string]{"": keys, "newest": keys.WithNewest(), "join": join}
		return one(byRule[r["mode"]].Get(ctx, key))
	case "read":
		entry, err := keys.Read(ctx, key)
		values, failure := contents(entry)
		return append([]any{entry.Version, entry.Context, max(0, entry.ExpiresAt.Unix())}, values...), cmp.Or(err, failure)
	case "field":
		return one(keys.Field(ctx, key, field))
	case "contains":
		return one(keys.Contains(ctx, key, field))
	case "score":
		return one(keys.Score(ctx, key, field))
	case "rank":
		return one(keys.Rank(ctx, key, field))
	case "top":
		return many(keys.Top(ctx, key, 2))
	case "scan":
		for entry, failure := range keys.Scan(ctx, atoll.Scan{Prefix: key, PageSize: 2, Reverse: r["mode"] != ""}) {
			results, err = append(results, entry.Key), failure
		}
		return results, err
	case "page":
		return listed(keys.ScanPage(ctx, atoll.Scan{Prefix: key, PageSize: 2, Cursor: r["cursor"]}))
	case "changes":
		for page, err := range keys.Changes(ctx, atoll.Feed{Prefix: key, Cursor: r["cursor"], FromStart: true}) {
			for _, entry := range page.Entries {
				results = append(results, fmt.Sprint(entry.Key, "=", entry.Exists()))
			}
			if results != nil || err != nil {
				return append([]any{page.Cursor}, results...), err
			}
		}
	}
	return nil, fmt.Errorf("unknown op %s", r["op"])
}

func (r request) query(keys atoll.Keyspace[string]) (results []any, err error) {
	q := atoll.Query{Group: r.bytes("key"), Reverse: r["mode"] != "", Limit: int(r.number("max")), PageSize: 2, Cursor: r["cursor"]}
	bounds := map[string]*any{"gt": &q.Gt, "gte": &q.Gte, "lt": &q.Lt, "lte": &q.Lte, "prefix": &q.Prefix}
	for bound := range strings.FieldsFuncSeq(r.bytes("operations"), func(c rune) bool { return c == ';' }) {
		parts := strings.Split(bound, ",")
		text := parts[2]
		operand := map[string]any{"string": text, "number": json.Number(text), "boolean": text == "true", "bytes": []byte(text)}[parts[1]]
		if parts[0] == "eq" {
			q.Eq = append(q.Eq, operand)
		} else {
			*bounds[parts[0]] = operand
		}
	}
	if r["op"] == "query-page" {
		q.KeysOnly = true
		return listed(keys.QueryPage(ctx, r["field"], q))
	}
	for entry, failure := range keys.Query(ctx, r["field"], q) {
		value, invalid := entry.Value()
		results, err = append(results, entry.Key+"="+value), cmp.Or(err, failure, invalid)
	}
	return results, err
}

func (r request) patch(keys atoll.Keyspace[string]) (results []any, err error) {
	var patch any = r["value"]
	if r["mode"] != "text" {
		if patch, err = atoll.JSON[any]().Decode([]byte(r["value"])); err != nil {
			return nil, err
		}
	}
	options := r.options()
	if r["mode"] == "create" {
		options = append(options, atoll.Create())
	}
	all := make([]atoll.Result[string], 1)
	if r["mode"] == "batch" {
		all, err = keys.Batch().Patch(r["key"], patch).Run(ctx)
	} else {
		all[0].Patched, err = keys.Patch(ctx, r["key"], patch, options...)
	}
	if err != nil {
		return nil, err
	}
	value, err := all[0].Patched.Value()
	return []any{all[0].Patched.Version, value}, err
}

func listed(page atoll.Page[string], err error) ([]any, error) {
	results := []any{page.Cursor}
	for _, entry := range page.Entries {
		results = append(results, entry.Key)
	}
	return results, err
}

func contents(entry atoll.Entry[string]) (results []any, err error) {
	switch entry.Type {
	case "map":
		fields, err := entry.Map()
		for field, value := range fields {
			results = append(results, field+"="+value)
		}
		return results, err
	case "set":
		return many(entry.Members())
	case "zset":
		return many(entry.Scores())
	}
	return many(entry.Values())
}

func (r request) decide(lists [][]string) ([]string, error) {
	tags := append(slices.Concat(lists...), r["value"])
	slices.Sort(tags)
	byMode := map[string]error{"keep": atoll.Keep, "delete": atoll.Delete, "fail": errors.New("aborted")}
	return slices.Compact(tags), byMode[r["mode"]]
}

func (r request) options() (options []atoll.Option) {
	version, _ := strconv.ParseUint(r["condition"], 10, 64)
	named := map[string]atoll.Option{"absent": atoll.IfAbsent(), "present": atoll.IfPresent()}
	for name, option := range map[string]atoll.Option{
		"ttl":       atoll.TTL(r.seconds("ttl")),
		"renew":     atoll.RenewTTL(r.seconds("renew")),
		"context":   atoll.Replacing(r["context"]),
		"min":       atoll.AtLeast(r.number("min")),
		"max":       atoll.AtMost(r.number("max")),
		"once":      atoll.Once(r["once"]),
		"condition": cmp.Or(named[r["condition"]], atoll.IfVersion(version)),
	} {
		if r[name] != "" {
			options = append(options, option)
		}
	}
	for word, option := range map[string]atoll.Option{"keep": atoll.KeepTTL(), "remove": atoll.RemoveTTL()} {
		if strings.Contains(r["expiry"], word) {
			options = append(options, option)
		}
	}
	return options
}

func (r request) number(name string) int64 {
	number, _ := strconv.ParseInt(r[name], 10, 64)
	return number
}

func (r request) seconds(name string) time.Duration {
	return time.Duration(r.number(name)) * time.Second
}

func (r request) bytes(name string) string {
	var bytes []byte
	for _, character := range r[name] {
		bytes = append(bytes, byte(character))
	}
	return string(bytes)
}

func one[T any](result T, err error) ([]any, error) {
	if errors.Is(err, atoll.ErrNotFound) {
		return nil, nil
	}
	return []any{result}, err
}

func many[T any](items []T, err error) ([]any, error) {
	var results []any
	for _, item := range items {
		results = append(results, item)
	}
	return results, err
}

func show(results []any) []string {
	texts := make([]string, len(results))
	for i, result := range results {
		if scored, ok := result.(atoll.Scored); ok {
			result = fmt.Sprint(scored.Member, "=", scored.Score)
		}
		for _, b := range fmt.Append(nil, result) {
			texts[i] += string(rune(b))
		}
	}
	return texts
}

func kind(err error) string {
	var failure *atoll.Error
	switch {
	case err == nil:
		return "written"
	case !errors.As(err, &failure):
		return err.Error()
	case kinds[failure.Code] == "" && slices.Contains([]int{400, 404, 413}, failure.Status):
		return "invalid"
	}
	return cmp.Or(kinds[failure.Code], string(failure.Code))
}
