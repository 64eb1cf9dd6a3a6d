package main

// Spreads the groups of -transactions over a global keyspace and one that is resident in eu, and loses whole regions.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	residentKeyspace = "resident"
	residentDC       = "eu"
	// The resident keyspace has three replicas, so that it survives the kill of one node.
	residentNodes = "[[node]]\nid = 'eu-2'\ndc = 'eu'\nrack = 'b'\n[[node]]\nid = 'eu-3'\ndc = 'eu'\nrack = 'c'\n"
	// Every resident key, and every resident value but a sum, begins with these.
	plantedKey, plantedValue = "leonie.koehler-", "Bahnhofstrasse-"
	// Longer than a key may stay locked.
	lossLasts = 6 * time.Second
)

// loss is the commands that take a region away, and bring it back.
type loss struct{ dc, begin, end string }

var losses = []loss{
	{residentDC, "dev kill eu", "dev start eu"},
	{residentDC, "fault partition eu", "fault heal"},
	{"us", "dev kill us", "dev start us"},
}

// border has the faults and the checks of -across.
type border struct {
	*bank
	// One for each slot. Their gateway is in ap, which no loss includes.
	probers [groupSlots]*teller
	// For each loss, the longest time between two writes of all global keys of a group.
	gaps map[loss]time.Duration
	// The files that had each planted text, and those outside residentDC.
	home, abroad map[string][]string
}

// isResident is true for one account of a group, and one of its keys with unique values.
func isResident(key int) bool { return *across && key%3 == 1 }

func (p part) isResident() bool { return isResident(p.key) }

func (p part) isGlobal() bool { return !isResident(p.key) }

func keyspaceOf(key string) string {
	if strings.HasPrefix(key, plantedKey) {
		return residentKeyspace
	}
	return keyspace
}

func newBorder(b *bank) *border {
	b.cluster.moreNodes = residentNodes
	r := &border{bank: b, gaps: map[loss]time.Duration{}, home: map[string][]string{}, abroad: map[string][]string{}}
	for slot := range r.probers {
		r.probers[slot] = b.newTeller(bankClients+slot*len(datacenters), nil)
	}
	return r
}

func (r *border) createKeyspace(ctx context.Context) error {
	return r.cluster.run(ctx, "keyspace create "+residentKeyspace+" --conflict serial --residency eu --rf eu=3")
}

// injectFaults runs whole cycles for at least span. It searches the files before each fault, because a restart rewrites them.
func (r *border) injectFaults(ctx context.Context, span time.Duration, random *rand.Rand) error {
	for began, isFirst := time.Now(), true; isFirst || time.Since(began) < span; isFirst = false {
		for index, fault := range []string{"kill", "cut a link", "kill all"} {
			if err := r.lose(ctx, losses[index]); err != nil {
				return err
			}
			if err := r.search(ctx); err != nil {
				return err
			}
			if err := r.cluster.injectFaults(ctx, []string{fault}, nil, 0, random); err != nil {
				return err
			}
		}
	}
	return nil
}

// lose keeps writing the global keys of the groups that are in use, from the start of the loss until its end.
func (r *border) lose(ctx context.Context, l loss) error {
	// The clients that waited for the last fault must be back, so that the loss meets their locks.
	pause(ctx, 3*time.Second)
	if err := r.search(ctx); err != nil {
		return err
	}
	var gaps [groupSlots]time.Duration
	var steps []func(context.Context) error
	for slot, prober := range r.probers {
		group, written := r.group(slot), time.Now()
		steps = append(steps, func(ctx context.Context) error {
			pause(ctx, probePause)
			err := prober.writeGlobalKeys(ctx, group)
			gaps[slot], written = max(gaps[slot], time.Since(written).Round(time.Millisecond)), time.Now()
			return err
		})
	}
	if err := repeatDuring(ctx, steps, func(ctx context.Context) error {
		defer pause(ctx, lossLasts)
		return r.cluster.run(ctx, l.begin)
	}); err != nil {
		return fmt.Errorf("after `%s`: %w", l.begin, err)
	}
	fmt.Printf("%s: the global keys of each group were not written for %v\n", l.begin, gaps)
	r.gaps[l] = max(r.gaps[l], slices.Max(gaps[:]))
	return r.cluster.run(ctx, l.end, "status --check")
}

// writeGlobalKeys retries only through its own gateway, since another one may be cut off.
func (t *teller) writeGlobalKeys(ctx context.Context, group string) error {
	var parts []part
	for key := range groupKeys {
		parts = append(parts, part{request{verb: add}, key, 1})
		if key >= accounts {
			parts[key] = part{request{verb: put, value: t.newValue(key)}, key, 0}
		}
	}
	parts = slices.DeleteFunc(parts, part.isResident)
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	id, operations, call := newRequestID(), t.operations(group, parts), t.now()
	for {
		reply, err := t.cluster.sendBatch(ctx, t.id, id, operations, batchTimeout)
		if err == nil {
			t.record("probe", group, call, parts, reply.verdict())
		}
		if !errors.Is(err, errNoAnswer) || !pause(ctx, 50*time.Millisecond) {
			return err
		}
	}
}

// search looks for the planted texts in all files of the cluster: in their bytes, and in the keys of tables, which may be compressed.
func (r *border) search(ctx context.Context) error {
	root := filepath.Join(r.cluster.dir, ".atoll")
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		var content []byte
		if err == nil && entry.Type().IsRegular() {
			content, err = os.ReadFile(path)
		}
		if err == nil && filepath.Ext(path) == ".sst" {
			// A running node may be writing or deleting this table. The last search is of stopped nodes.
			dump, dumpErr := r.cluster.command(ctx, "storage dump "+path).Output()
			if content = append(content, dump...); r.cluster.supervisor.ProcessState != nil {
				err = dumpErr
			}
		}
		name, found := strings.TrimPrefix(path, root+"/"), r.abroad
		if strings.HasPrefix(name, "nodes/"+residentDC+"-") {
			found = r.home
		}
		for _, text := range []string{plantedKey, plantedValue} {
			if bytes.Contains(content, []byte(text)) && !slices.Contains(found[text], name) {
				found[text] = append(found[text], name)
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// judge requires that nothing resident was stored abroad, and that no loss of its region has blocked a global key for long.
// The cluster has stopped.
func (r *border) judge(ctx context.Context) error {
	problems := []error{r.search(ctx)}
	for _, text := range []string{plantedKey, plantedValue} {
		fmt.Printf("files with %q: %d in %s, %d outside\n", text, len(r.home[text]), residentDC, len(r.abroad[text]))
		if len(r.home[text]) == 0 {
			problems = append(problems, fmt.Errorf("the search does not find %q even in %s", text, residentDC))
		}
		if len(r.abroad[text]) > 0 {
			problems = append(problems, fmt.Errorf("%q was stored in %v", text, r.abroad[text]))
		}
	}
	for _, l := range losses {
		fmt.Printf("longest time without a write of a global key after `%s`: %v\n", l.begin, r.gaps[l])
		if l.dc == residentDC && r.gaps[l] > *unusableMax {
			problems = append(problems, fmt.Errorf("`%s` has blocked a global key for more than %v", l.begin, *unusableMax))
		}
	}
	return errors.Join(problems...)
}
