package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	kills = 10
	// Two in each region.
	customers = 6
	// Each region has its own product, and all share the last one.
	products     = 4
	initialStock = 1_000_000
	// The pause between two gets of a stock, which limits the precision of the time for which it was unusable.
	probePause = 100 * time.Millisecond
	// The most keys of an atomic read.
	batchMax = 100
)

// order is one transaction: it creates its own key, takes from the stock, and counts itself for its customer.
type order struct {
	key                         string
	customer, product, quantity int
	// Otherwise its customer gave up, and it may or may not exist.
	isAcknowledged bool
}

// shop places orders, and notes when each stock could be used.
type shop struct {
	cluster *cluster
	// The index of the gateway that is killed next, or is down.
	victim atomic.Int32

	mutex   sync.Mutex
	orders  []order
	retried int
	// When an order or a get of each stock last succeeded.
	lastUse [products]time.Time
	// The longest time between two uses of a stock: before the first kill, and then after each.
	gaps []time.Duration
}

// checkOrders requires that stock, orders and their counts agree exactly after ten kills, and that no kill blocks a key for long.
func checkOrders(ctx context.Context, dir string) error {
	s := &shop{cluster: &cluster{atoll: *atoll, dir: dir}, gaps: make([]time.Duration, 1)}
	if err := s.run(ctx); err != nil {
		return err
	}
	longest := slices.Max(s.gaps[1:])
	fmt.Printf("longest time without a use of a key: %v; before the first kill: %v; for each kill: %v\n", longest, s.gaps[0], s.gaps[1:])
	if longest > *unusableMax {
		return fmt.Errorf("a key was unusable for more than %v", *unusableMax)
	}
	return os.RemoveAll(dir)
}

func (s *shop) run(ctx context.Context) error {
	defer s.cluster.stop()
	if err := s.cluster.start(ctx, ""); err != nil {
		return err
	}
	random := rand.New(rand.NewSource(*seed))
	var steps []func(context.Context) error
	var fill []operation
	for customer := range customers {
		own := rand.New(rand.NewSource(random.Int63()))
		steps = append(steps, func(ctx context.Context) error { return s.place(ctx, customer, own) })
	}
	prober := newWorkload(s.cluster)
	prober.http.Timeout = batchTimeout
	for product := range products {
		fill = append(fill, operation{Op: add, Key: stockKey(product), By: initialStock})
		steps = append(steps, func(ctx context.Context) error {
			// This gateway is neither the next victim nor the one after it.
			gateway := int(s.victim.Load()) + 2
			if reply, _ := prober.send(gateway, stockKey(product), request{verb: get}, ""); reply.outcome == applied {
				s.noteUse(product)
			}
			pause(ctx, probePause)
			return nil
		})
	}
	if _, err := s.cluster.settleBatch(ctx, 0, newRequestID(), fill); err != nil {
		return err
	}
	for product := range products {
		s.lastUse[product] = time.Now()
	}
	if err := repeatDuring(ctx, steps, s.killGateways); err != nil {
		return err
	}
	return s.audit(ctx)
}

func (s *shop) killGateways(ctx context.Context) error {
	pause(ctx, 3*time.Second)
	for kill := range kills {
		dc := datacenters[kill%len(datacenters)]
		s.mutex.Lock()
		s.gaps = append(s.gaps, 0)
		s.mutex.Unlock()
		if err := s.cluster.run(ctx, "dev kill "+dc); err != nil {
			return err
		}
		// The other nodes must free the keys on their own.
		for killed := time.Now(); !s.allUsedSince(killed.Add(time.Second)); pause(ctx, probePause) {
			if time.Since(killed) > time.Minute || ctx.Err() != nil {
				return fmt.Errorf("a stock stays unusable while %s is down", dc)
			}
		}
		if err := s.cluster.run(ctx, "dev start "+dc, "status --check"); err != nil {
			return err
		}
		s.victim.Add(1)
		pause(ctx, 2*time.Second)
	}
	return nil
}

func (s *shop) place(ctx context.Context, customer int, random *rand.Rand) error {
	id, bound := newRequestID(), 0
	o := order{key: "order-" + id, customer: customer, product: customer % len(datacenters), quantity: 1 + random.Intn(5)}
	if random.Intn(4) == 0 {
		o.product = products - 1
	}
	operations := []operation{
		{Op: put, Key: o.key, Value: o.text(), IfAbsent: true},
		{Op: add, Key: stockKey(o.product), By: -o.quantity, Min: &bound},
		{Op: add, Key: countKey(customer), By: 1},
	}
	reply, err := s.cluster.sendBatch(ctx, customer, id, operations, batchTimeout)
	// Half of the customers never retry, like an application that died with its gateway.
	isRetried := errors.Is(err, errNoAnswer) && customer < customers/2
	if isRetried {
		reply, err = s.cluster.settleBatch(ctx, customer+1, id, operations)
	}
	switch {
	case errors.Is(err, errNoAnswer) && !isRetried:
		pause(ctx, 500*time.Millisecond)
	case err != nil:
		return err
	case reply.Code != "":
		return fmt.Errorf("%s has failed without a cause: %+v", o.key, reply)
	default:
		o.isAcknowledged = true
		s.noteUse(o.product)
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.orders = append(s.orders, o)
	if isRetried {
		s.retried++
	}
	return nil
}

func (s *shop) noteUse(product int) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	gap := &s.gaps[len(s.gaps)-1]
	*gap, s.lastUse[product] = max(*gap, time.Since(s.lastUse[product]).Round(time.Millisecond)), time.Now()
}

func (s *shop) allUsedSince(moment time.Time) bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return !slices.ContainsFunc(s.lastUse[:], moment.After)
}

// audit compares the stock and the counts with the orders that exist. All customers have ended.
func (s *shop) audit(ctx context.Context) error {
	// An abandoned order could still commit, until its gateway gives up.
	pause(ctx, batchTimeout)
	var keys []string
	expected := map[string]int{}
	for product := range products {
		keys, expected[stockKey(product)] = append(keys, stockKey(product)), initialStock
	}
	for customer := range customers {
		keys, expected[countKey(customer)] = append(keys, countKey(customer)), 0
	}
	for _, o := range s.orders {
		keys = append(keys, o.key)
	}
	values, err := s.read(ctx, keys)
	if err != nil {
		return err
	}
	acknowledged, stored := 0, 0
	for _, o := range s.orders {
		if o.isAcknowledged {
			acknowledged++
		}
		if values[o.key] == o.text() {
			stored++
			expected[stockKey(o.product)] -= o.quantity
			expected[countKey(o.customer)]++
		} else if o.isAcknowledged || values[o.key] != "" {
			return fmt.Errorf("%+v is stored as %q", o, values[o.key])
		}
	}
	fmt.Printf("orders: %d acknowledged, %d of them after a retry; %d abandoned, %d of them stored\n",
		acknowledged, s.retried, len(s.orders)-acknowledged, stored-acknowledged)
	for key, sum := range expected {
		if values[key] != strconv.Itoa(sum) {
			return fmt.Errorf("%s is %q, but the orders make it %d", key, values[key], sum)
		}
	}
	if s.retried == 0 {
		return errors.New("no kill has interrupted an order")
	}
	fmt.Println("stock and counts are exact")
	return nil
}

func (s *shop) read(ctx context.Context, keys []string) (map[string]string, error) {
	values := map[string]string{}
	for start := 0; start < len(keys); start += batchMax {
		var gets []operation
		for _, key := range keys[start:min(start+batchMax, len(keys))] {
			gets = append(gets, operation{Op: get, Key: key})
		}
		reply, err := s.cluster.settleBatch(ctx, 0, "", gets)
		if err != nil {
			return nil, err
		}
		for index, r := range reply.Results {
			values[gets[index].Key] = r.text()
		}
	}
	return values, nil
}

func (o order) text() string { return fmt.Sprintf("%d of product %d", o.quantity, o.product) }

func stockKey(product int) string { return fmt.Sprintf("stock-%d", product) }

func countKey(customer int) string { return fmt.Sprintf("count-%d", customer) }
