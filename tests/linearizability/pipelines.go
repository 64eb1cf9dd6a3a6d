package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/redis/go-redis/v9"
)

const (
	// Each round has two new keys, and one pipeline from each connection.
	pipelineRounds      = 200
	pipelineConnections = 3
	pipelineLength      = 8
)

// pipelined is a request with its place in a connection's program.
type pipelined struct {
	request
	key, connection, position int
}

type pairState struct {
	values [2]string
	// The position of each connection's next request.
	next [pipelineConnections]int
}

// pairModel specifies two keys. The requests of a pipeline overlap in time, so the model itself enforces their order.
var pairModel = porcupine.Model{
	Init: func() any { return pairState{} },
	Step: func(state, input, output any) (bool, any) {
		s := state.(pairState)
		r := input.(pipelined)
		if r.position != s.next[r.connection] {
			return false, s
		}
		expected, value := apply(s.values[r.key], r.request)
		s.values[r.key] = value
		s.next[r.connection]++
		return output == expected, s
	},
	DescribeOperation: model.DescribeOperation,
}

// checkPipelines requires that an ordered database has only legal histories, and a concurrent one some illegal ones.
func checkPipelines(ctx context.Context, dir string) error {
	results, err := recordPipelines(ctx, &cluster{atoll: *atoll, dir: dir})
	fmt.Printf("pipelined histories: %v\n", results)
	switch {
	case err != nil:
		return err
	case results["ordered"][porcupine.Illegal] > 0:
		return errors.New("a history of the ordered database was rejected")
	case results["ordered"][porcupine.Ok] < pipelineRounds/2:
		return errors.New("too few pipelines were answered")
	case results["concurrent"][porcupine.Illegal] == 0:
		return errors.New("no history of the concurrent database was rejected")
	}
	return os.RemoveAll(dir)
}

// recordPipelines counts the results of the rounds in each mode. A round with an error reply counts as unknown.
func recordPipelines(ctx context.Context, c *cluster) (map[string]map[porcupine.CheckResult]int, error) {
	defer c.stop()
	if err := c.start(ctx, ""); err != nil {
		return nil, err
	}
	gateways, err := connectRedis(ctx, c)
	defer gateways.close()
	if err != nil {
		return nil, err
	}
	random := rand.New(rand.NewSource(*seed))
	results := map[string]map[porcupine.CheckResult]int{}
	for _, mode := range []string{"ordered", "concurrent"} {
		if err := gateways.setPipelines(ctx, c, mode); err != nil {
			return results, err
		}
		results[mode] = map[porcupine.CheckResult]int{}
		for round := range pipelineRounds {
			name := fmt.Sprintf("%s-%d", mode, round)
			history, err := gateways.pipelineRound(ctx, name, random)
			if err != nil {
				results[mode][porcupine.Unknown]++
				continue
			}
			result, info := porcupine.CheckOperationsVerbose(pairModel, history, time.Minute)
			results[mode][result]++
			if result == porcupine.Illegal && mode == "ordered" {
				return results, porcupine.VisualizePath(pairModel, info, filepath.Join(c.dir, name+".html"))
			}
			if !porcupine.CheckOperations(pairModel, onlyKey(history, 0)) || !porcupine.CheckOperations(pairModel, onlyKey(history, 1)) {
				return results, fmt.Errorf("round %s breaks the order of a single key: %+v", name, history)
			}
		}
	}
	return results, ctx.Err()
}

func (g redisGateways) pipelineRound(ctx context.Context, name string, random *rand.Rand) ([]porcupine.Operation, error) {
	began := time.Now()
	histories := make([][]porcupine.Operation, pipelineConnections)
	failures := make([]error, pipelineConnections)
	var running sync.WaitGroup
	for connection := range pipelineConnections {
		var program []pipelined
		for position := range pipelineLength {
			r := request{verb: get}
			if random.Intn(2) == 0 {
				r = request{verb: put, value: fmt.Sprintf("%d.%d", connection, position)}
			}
			program = append(program, pipelined{r, random.Intn(2), connection, position})
		}
		running.Add(1)
		go func() {
			defer running.Done()
			histories[connection], failures[connection] = sendPipeline(ctx, g[connection%len(g)], name, program, began)
		}()
	}
	running.Wait()
	return slices.Concat(histories...), errors.Join(failures...)
}

func sendPipeline(ctx context.Context, client *redis.Client, name string, program []pipelined, began time.Time) ([]porcupine.Operation, error) {
	pipeline := client.Pipeline()
	var commands []*redis.Cmd
	for _, r := range program {
		commands = append(commands, pipeline.Do(ctx, redisWords(fmt.Sprintf("%s-%d", name, r.key), r.request)...))
	}
	called := time.Since(began).Nanoseconds()
	if _, err := pipeline.Exec(ctx); err != nil && !errors.Is(err, redis.Nil) {
		return nil, err
	}
	returned := time.Since(began).Nanoseconds()
	var history []porcupine.Operation
	for i, r := range program {
		output := redisResponse(r.request, commands[i])
		if output.outcome != applied {
			return nil, commands[i].Err()
		}
		history = append(history, porcupine.Operation{ClientId: r.connection, Input: r, Output: output, Call: called, Return: returned})
	}
	return history, nil
}

// onlyKey returns the history of one key, which must be legal in both modes.
func onlyKey(history []porcupine.Operation, key int) (kept []porcupine.Operation) {
	var next [pipelineConnections]int
	for _, operation := range history {
		if r := operation.Input.(pipelined); r.key == key {
			r.position = next[r.connection]
			next[r.connection]++
			operation.Input = r
			kept = append(kept, operation)
		}
	}
	return kept
}
