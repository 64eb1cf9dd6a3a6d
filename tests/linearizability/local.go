package main

// Turns on local reads in the keyspace of -transactions, and adds clients that only read, and faults that are aimed at leases.

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand"
	"slices"
	"sync"
	"time"
)

const (
	// Three in each region.
	localReaders = 9
	// Two in each region, each with a group of its own.
	witnesses = 6
	// The kind under which the nodes' own count is reported.
	answeredLocally = "gets answered locally"
)

var localFaults = []string{
	"cut off a region", "lose what a region sends", "pause", "lose what a region receives", "cut a link", "kill", "add a node",
	"turn local reads off", "partition", "empty a disk", "turn them off behind a cut", "kill all", "remove the node",
}

// localReads has the clients, the faults and the checks of -local.
type localReads struct {
	*bank
	// The last count of local answers of each process.
	answers map[process]int
}

type process struct {
	Node string
	Pid  int
}

func newLocalReads(b *bank) *localReads {
	l := &localReads{bank: b, answers: map[process]int{}}
	b.cluster.beforeFault = l.awaitLocalAnswers
	return l
}

// steps returns the clients. Those that write are slow, so that most keys stay unchanged between two gets of a region.
func (l *localReads) steps(random *rand.Rand) (steps []func(context.Context) error) {
	newTeller := func(id int) *teller { return l.newTeller(id, rand.New(rand.NewSource(random.Int63()))) }
	for id := range bankClients {
		writer := newTeller(id)
		steps = append(steps, func(ctx context.Context) error {
			pause(ctx, time.Duration(writer.random.Intn(1200))*time.Millisecond)
			return writer.step(ctx)
		})
	}
	for id := range localReaders {
		steps = append(steps, newTeller(bankClients+id).readAnyKey)
	}
	for index := range witnesses {
		witness := newTeller(bankClients + localReaders + index)
		steps = append(steps, func(ctx context.Context) error {
			witness.writeAndReadEverywhere(ctx, l.group(groupSlots+index))
			return nil
		})
	}
	return steps
}

func (l *localReads) injectFaults(ctx context.Context, span time.Duration, random *rand.Rand) error {
	if err := l.cluster.injectFaults(ctx, localFaults, nil, span, random); err != nil {
		return err
	}
	return l.awaitLocalAnswers(ctx)
}

// awaitLocalAnswers waits until every region answers gets locally, so that the next fault meets leases. A holder that was lost is
// left out for a while.
func (l *localReads) awaitLocalAnswers(ctx context.Context) error {
	if err := retry(ctx, func() error { _, err := l.countAnswers(ctx); return err }); err != nil {
		return err
	}
	return retry(ctx, func() error {
		grown, err := l.countAnswers(ctx)
		for _, dc := range datacenters {
			if err == nil && grown[dc] == 0 {
				err = fmt.Errorf("no get is answered locally in %s", dc)
			}
		}
		return err
	})
}

// countAnswers returns the local answers of each region since the last call. Those just before a kill are never counted.
func (l *localReads) countAnswers(ctx context.Context) (map[string]int, error) {
	var status struct {
		Nodes      []process
		LocalReads []struct {
			DC      string
			Holders []struct {
				Node      string
				LocalGets int `json:"local_gets"`
			}
		} `json:"local_reads"`
	}
	output, err := l.cluster.command(ctx, "status -o json").Output()
	if err == nil {
		err = json.Unmarshal(output, &status)
	}
	grown := map[string]int{}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	for _, region := range status.LocalReads {
		for _, holder := range region.Holders {
			index := slices.IndexFunc(status.Nodes, func(p process) bool { return p.Node == holder.Node && p.Pid > 0 })
			if index < 0 {
				continue
			}
			// The count may start again after a change of the option.
			more := max(0, holder.LocalGets-l.answers[status.Nodes[index]])
			l.answers[status.Nodes[index]] = holder.LocalGets
			grown[region.DC] += more
			l.counts[answeredLocally] += more
		}
	}
	return grown, err
}

func (t *teller) readAnyKey(ctx context.Context) error {
	pause(ctx, time.Duration(t.random.Intn(60))*time.Millisecond)
	group, p := t.group(t.random.Intn(groupSlots)), part{request{verb: get}, t.random.Intn(groupKeys), 0}
	if t.random.Intn(2) == 0 {
		t.sendOne("get", group, p)
		return nil
	}
	call := t.now()
	reply := t.gateways.send(t.id, keyName(group, p.key), p.request)
	t.record("Redis GET", group, call, []part{p}, verdict{outcome: reply.outcome, values: [groupKeys]string{reply.value}})
	return nil
}

// writeAndReadEverywhere replaces a value that every region has read, and reads it in each of them as soon as the write has
// returned. The other readers rarely get there in a region that is cut off, because they wait for a key that it cannot answer.
func (t *teller) writeAndReadEverywhere(ctx context.Context, group string) {
	pause(ctx, time.Duration(100+t.random.Intn(300))*time.Millisecond)
	t.sendOne("write of a witness", group, part{request{verb: put, value: t.newValue(accounts)}, accounts, 0})
	var running sync.WaitGroup
	for gateway := range datacenters {
		reader := t.newTeller(t.id*len(datacenters)+gateway, nil)
		running.Go(func() {
			for range 2 {
				reader.sendOne("get after a write", group, part{request{verb: get}, accounts, 0})
			}
		})
	}
	running.Wait()
}
