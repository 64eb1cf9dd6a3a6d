// Records the history of a serial keyspace on real processes under faults, and checks it for linearizability with Porcupine.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/anishathalye/porcupine"
)

var (
	atoll     = flag.String("atoll", "atoll", "absolute path of the program")
	seconds   = flag.Int("seconds", 120, "minimum duration of the faults")
	seed      = flag.Int64("seed", 1, "seed of requests and faults")
	viaRedis  = flag.Bool("redis", false, "send GET, SET, SET NX, DEL and INCR with go-redis instead of HTTP requests")
	pipelines = flag.Bool("pipelines", false, "check pipelines over two keys in both pipeline modes, without faults")
	mutant    = flag.String("mutant", "", "seeded bug whose history must be rejected; needs a debug build")
	wan       = flag.Bool("wan", false, "emulate round trips of 80 to 120 ms between the datacenters")

	reads        = flag.Bool("reads", false, "check ordered pipelines of reads against writers in other datacenters")
	readSeconds  = flag.Int("read-seconds", 5, "minimum duration of -reads")
	transactions = flag.Bool("transactions", false, "check transfers, pipelines, atomic reads and operations on single keys")
	across       = flag.Bool("across", false, "check -transactions across a global keyspace and one in eu, and lose whole regions")
	upgradeFrom  = flag.String("upgrade-from", "", "absolute path of the previous release: check -transactions through a rolling upgrade")
	orders       = flag.Bool("orders", false, "check that orders keep the stock exact through ten kills")
	local        = flag.Bool("local", false, "check -transactions beside many gets in a keyspace with local reads")
	replicas     = flag.Int("replicas", 1, "with -local, the nodes and replicas in each datacenter: 1 to 3")
	unusableMax  = flag.Duration("unusable-max", 3*time.Second, "with -orders and -across, the longest time for which a kill may block a key")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	dir, err := os.MkdirTemp("", "atoll-linearizability-")
	if err == nil {
		err = run(ctx, dir)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "error: %v\nlogs and visualizations are in %s\n", err, dir)
		os.Exit(1)
	}
}

func run(ctx context.Context, dir string) error {
	switch {
	case (*transactions || *orders) && *viaRedis, *orders && *mutant != "":
		return errors.New("-transactions and -orders do not take -redis, and -orders does not take -mutant")
	case *upgradeFrom != "" && (*viaRedis || *reads || *pipelines || *orders || *mutant != ""):
		return errors.New("-upgrade-from takes only -seconds, -seed and -wan")
	case *across && (*viaRedis || *reads || *pipelines || *orders || *upgradeFrom != ""):
		return errors.New("-across takes only -seconds, -seed, -wan, -unusable-max and -mutant")
	case *local && (*viaRedis || *reads || *pipelines || *orders || *across || *upgradeFrom != ""):
		return errors.New("-local takes only -seconds, -seed, -wan, -replicas and -mutant")
	case *replicas < 1 || *replicas > 3 || *replicas > 1 && !*local:
		return errors.New("-replicas takes 1 to 3, and needs -local")
	case *reads:
		return checkReads(ctx, dir)
	case *pipelines:
		return checkPipelines(ctx, dir)
	case *transactions || *across || *local || *upgradeFrom != "":
		return checkTransactions(ctx, dir)
	case *orders:
		return checkOrders(ctx, dir)
	}
	w, err := record(ctx, &cluster{atoll: *atoll, dir: dir})
	if err != nil {
		return err
	}
	results := map[porcupine.CheckResult]int{}
	for key, history := range w.histories {
		result, info := porcupine.CheckOperationsVerbose(model, history, time.Minute)
		results[result]++
		if result == porcupine.Illegal && *mutant == "" {
			if err := porcupine.VisualizePath(model, info, filepath.Join(dir, key+".html")); err != nil {
				return err
			}
		}
	}
	fmt.Printf("requests: %v\nkeys: %v\n", w.outcomes, results)
	switch {
	case w.outcomes[applied] < 1000 || w.outcomes[failed] < 100:
		return errors.New("too few requests were answered")
	case *mutant == "" && results[porcupine.Ok] < len(w.histories):
		return errors.New("the history was not accepted")
	case *mutant != "" && results[porcupine.Illegal] == 0:
		return fmt.Errorf("the history of %s was not rejected; is this a debug build?", *mutant)
	}
	return os.RemoveAll(dir)
}

func record(ctx context.Context, c *cluster) (*workload, error) {
	defer c.stop()
	if err := c.start(ctx, *mutant); err != nil {
		return nil, err
	}
	w, random := newWorkload(c), rand.New(rand.NewSource(*seed))
	if *viaRedis {
		gateways, err := connectRedis(ctx, c)
		defer gateways.close()
		if err != nil {
			return nil, err
		}
		w.redis = gateways
	}
	loadCtx, endLoad := context.WithCancel(ctx)
	var running sync.WaitGroup
	for id := range clients {
		own := rand.New(rand.NewSource(random.Int63()))
		running.Add(1)
		go func() {
			defer running.Done()
			w.runClient(loadCtx, id, own)
		}()
	}
	err := c.injectFaults(ctx, faults, w, time.Duration(*seconds)*time.Second, random)
	endLoad()
	running.Wait()
	if err == nil {
		err = w.readAll(ctx)
	}
	return w, err
}
