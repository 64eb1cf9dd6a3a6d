package main

// Adds Redis commands to the histories of -transactions: pipelines of writes, and MGET. They use the same keys as the HTTP requests.

import (
	"context"
	"fmt"
	"slices"

	"github.com/redis/go-redis/v9"
)

const (
	bankDatabase = 5
	// Between regions, a pipeline runs as one transaction from this many keys.
	pipelineKeysMin = 3
	// In flight on one group. Every write of an unanswered pipeline is unknown, and doubles the search.
	groupPipelinesMax = 2
)

// connectDatabase gives the keyspace a Redis database with the default modes.
func (b *bank) connectDatabase(ctx context.Context) (err error) {
	if err := b.cluster.run(ctx, fmt.Sprintf("redis create %d %s", bankDatabase, keyspace)); err != nil {
		return err
	}
	b.gateways, err = connectDatabase(ctx, b.cluster, bankDatabase)
	return err
}

func (b *bank) admitPipeline(group string) bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if b.pipelines[group] == groupPipelinesMax {
		return false
	}
	b.pipelines[group]++
	return true
}

func (b *bank) endPipeline(group string) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.pipelines[group]--
}

// drawPipeline writes three or four keys of the database's keyspace, and reads one between the writes.
func (t *teller) drawPipeline(group string) (parts []part) {
	keys := slices.DeleteFunc(t.random.Perm(groupKeys), isResident)
	for _, key := range keys[:min(len(keys), pipelineKeysMin+t.random.Intn(2))] {
		p := part{request{verb: add}, key, 1}
		if key >= accounts {
			p = t.change(group, key, put, put, remove)
			// The only condition is that of SET NX.
			p.conditional, p.expected = p.conditional && p.verb == put, ""
		}
		parts = append(parts, p)
	}
	last := len(parts) - 1
	return append(parts[:last:last], part{request{verb: get}, keys[t.random.Intn(len(keys))], 0}, parts[last])
}

// pipeline records each command as an operation of its own, since a pipeline need not be atomic.
func (t *teller) pipeline(ctx context.Context, group string) {
	if !t.admitPipeline(group) {
		return
	}
	defer t.endPipeline(group)
	parts, pipeline := t.drawPipeline(group), t.gateways[t.id%len(t.gateways)].Pipeline()
	var commands []*redis.Cmd
	for _, p := range parts {
		commands = append(commands, pipeline.Do(ctx, redisWords(keyName(group, p.key), p.request)...))
	}
	call, answered := t.now(), 0
	_, err := pipeline.Exec(ctx)
	for index, command := range commands {
		if command.Err() == nil && command.Val() == nil {
			// go-redis does not pass every failure of a connection on to the commands.
			command.SetErr(fmt.Errorf("no reply: %w", err))
		}
		reply := redisResponse(parts[index].request, command)
		v := verdict{outcome: reply.outcome, values: [groupKeys]string{reply.value}}
		t.record("pipelined command", group, call, queued{parts[index], t.id, t.answered[group]}, v)
		if reply.outcome == applied || reply.outcome == failed {
			t.answered[group]++
			answered++
		}
	}
	if answered == len(commands) {
		t.count("whole pipeline")
	}
}

// mget reads the keys that are in the database's keyspace. It leaves a failed read out of the history.
func (t *teller) mget(ctx context.Context, group string, parts []part) {
	if parts = slices.DeleteFunc(parts, part.isResident); len(parts) == 0 {
		return
	}
	var keys []string
	for _, p := range parts {
		keys = append(keys, keyName(group, p.key))
	}
	isAtomic, call := !t.isUpgrading.Load(), t.now()
	values, err := t.gateways[t.id%len(t.gateways)].MGet(ctx, keys...).Result()
	if err != nil {
		t.count("MGET: " + string(refused))
		return
	}
	v := verdict{outcome: applied}
	for index, value := range values {
		v.values[index], _ = value.(string) // A missing key is nil.
	}
	if isAtomic {
		t.record("MGET", group, call, parts, v)
		return
	}
	// The previous release reads key by key.
	for index := range parts {
		t.record("key of an MGET", group, call, parts[index:index+1], verdict{outcome: applied, values: [groupKeys]string{v.values[index]}})
	}
}
