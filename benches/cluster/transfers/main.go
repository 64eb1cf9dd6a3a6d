// Sends uncontended transfers to etcd in a closed loop, and prints their rate and latency as JSON. See ../transfers.md.
//
// A transfer is one Txn with two compares and two puts. Each caller owns its accounts and remembers their balances and revisions,
// so it never reads, and no compare fails. That is the cheapest transfer that etcd offers.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
)

const (
	prefix = "account"
	// For reading the accounts, and for the last transfers.
	grace = time.Minute
)

var (
	endpoints   = flag.String("endpoints", "", "members, separated by commas; the connections use them in turn")
	connections = flag.Int("connections", 1, "gRPC connections, which the callers share")
	callers     = flag.Int("callers", 64, "transfers in flight")
	keys        = flag.Int("keys", 100_000, "accounts")
	warmup      = flag.Duration("warmup", time.Second, "time before the measurement")
	duration    = flag.Duration("duration", 5*time.Second, "measured time")
)

// account is a key as its caller last wrote it. A missing key has the revision 0.
type account struct {
	key               string
	balance, revision int64
}

func main() {
	flag.Parse()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run() error {
	if *endpoints == "" || *connections < 1 || *callers < 1 || *keys < 2**callers {
		return errors.New("give -endpoints, at least one connection and caller, and two keys for each caller")
	}
	ctx, cancel := context.WithTimeout(context.Background(), *warmup+*duration+grace)
	defer cancel()
	members := strings.Split(*endpoints, ",")
	var clients []*etcd.Client
	for number := range *connections {
		client, err := etcd.New(etcd.Config{Endpoints: []string{members[number%len(members)]}})
		if err != nil {
			return err
		}
		defer client.Close()
		clients = append(clients, client)
	}
	accounts, err := readAccounts(ctx, clients[0])
	if err != nil {
		return err
	}
	begin, share := time.Now().Add(*warmup), *keys / *callers
	latencies, failures := make([][]time.Duration, *callers), make([]error, *callers)
	var running sync.WaitGroup
	for caller := range *callers {
		running.Go(func() {
			latencies[caller], failures[caller] = call(ctx, clients[caller%len(clients)], accounts[caller*share:][:share], begin)
		})
	}
	running.Wait()
	if err := errors.Join(failures...); err != nil {
		return err
	}
	return report(slices.Concat(latencies...))
}

// readAccounts returns what earlier runs have left, and requires that it adds up to 0.
func readAccounts(ctx context.Context, client *etcd.Client) ([]account, error) {
	stored, err := client.Get(ctx, prefix, etcd.WithPrefix())
	if err != nil {
		return nil, err
	}
	found, total := map[string]account{}, int64(0)
	for _, entry := range stored.Kvs {
		balance, err := strconv.ParseInt(string(entry.Value), 10, 64)
		if err != nil {
			return nil, err
		}
		found[string(entry.Key)] = account{balance: balance, revision: entry.ModRevision}
		total += balance
	}
	if total != 0 {
		return nil, fmt.Errorf("the accounts add up to %d instead of 0", total)
	}
	accounts := make([]account, *keys)
	for number := range accounts {
		key := fmt.Sprintf("%s%012d", prefix, number)
		accounts[number] = account{key, found[key].balance, found[key].revision}
	}
	return accounts, nil
}

// call returns the latencies of the transfers that end in the measured time.
func call(ctx context.Context, client *etcd.Client, own []account, begin time.Time) (latencies []time.Duration, err error) {
	for end := begin.Add(*duration); ; {
		from := rand.IntN(len(own))
		to := (from + 1 + rand.IntN(len(own)-1)) % len(own)
		sent := time.Now()
		if err := transfer(ctx, client, &own[from], &own[to]); err != nil {
			return nil, err
		}
		switch now := time.Now(); {
		case now.After(end):
			return latencies, nil
		case now.After(begin):
			latencies = append(latencies, now.Sub(sent))
		}
	}
}

func transfer(ctx context.Context, client *etcd.Client, from, to *account) error {
	from.balance--
	to.balance++
	reply, err := client.Txn(ctx).If(from.isUnchanged(), to.isUnchanged()).Then(from.put(), to.put()).Commit()
	if err != nil {
		return err
	}
	if !reply.Succeeded {
		return fmt.Errorf("another client has changed %s or %s", from.key, to.key)
	}
	from.revision, to.revision = reply.Header.Revision, reply.Header.Revision
	return nil
}

func (a *account) isUnchanged() etcd.Cmp {
	return etcd.Compare(etcd.ModRevision(a.key), "=", a.revision)
}

func (a *account) put() etcd.Op { return etcd.OpPut(a.key, strconv.FormatInt(a.balance, 10)) }

func report(latencies []time.Duration) error {
	if len(latencies) == 0 {
		return errors.New("no transfer ended in the measured time")
	}
	slices.Sort(latencies)
	milliseconds := func(percent int) float64 { return 1000 * latencies[len(latencies)*percent/100].Seconds() }
	rate := float64(len(latencies)) / duration.Seconds()
	return json.NewEncoder(os.Stdout).Encode(map[string]float64{"rate": rate, "p50": milliseconds(50), "p99": milliseconds(99)})
}
