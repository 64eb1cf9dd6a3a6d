// Callers writes through a gateway as applications do: from a connection pool that grows on demand, and
// that closes a connection when its request times out.
//
//	callers -url redis://NAME:PASSWORD@127.0.0.1:6379/0 -open 1000:30s,250:20s
//	callers -url https://:PASSWORD@127.0.0.1:7480/v1/keyspaces/load/keys/ -ca ca.crt -closed 32:10s
//
// It prints a JSON array with an element for each second. A request counts in the second in which it was
// due, and its timeout starts at that time.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Each request in flight holds a socket, and Linux has 28,232 ephemeral ports by default.
const inFlightMax = 16_000

// A phase has a rate per second in an open loop, or a number of callers in a closed one.
type phase struct {
	size     int
	duration time.Duration
}

// A second has the outcomes of the requests that were due in it.
type second struct {
	OK       int `json:"ok"`
	Refused  int `json:"refused"`
	Failed   int `json:"failed"` // any other error reply
	Timeouts int `json:"timeouts"`
	Broken   int `json:"broken"` // connection errors
	// Requests that exceeded inFlightMax, or that started after half of their timeout.
	Unsent      int `json:"unsent"`
	Connections int `json:"connections"`
	// The first error that was not a timeout.
	Example string `json:"example"`
}

type run struct {
	began   time.Time
	timeout time.Duration
	keys    int64
	put     func(ctx context.Context, key string) error
	sent    atomic.Int64
	mutex   sync.Mutex
	seconds []second
}

var errUnsent = errors.New("the generator is overloaded")

func main() {
	log.SetFlags(0)
	address := flag.String("url", "", "http, https, redis, rediss or memcached URL; for HTTP, the prefix of the keys")
	ca := flag.String("ca", "", "CA certificate for TLS")
	open := flag.String("open", "", "phases of an open loop: RATE:DURATION,...")
	closed := flag.String("closed", "", "phases of a closed loop: CALLERS:DURATION,...")
	timeout := flag.Duration("timeout", time.Second, "of a request, including its connection attempt")
	keys := flag.Int64("keys", 50_000, "number of keys")
	size := flag.Int("value", 100, "bytes of a value")
	isSimple := flag.Bool("simple-pool", false, "save CPU time: use the pool of the other protocols for HTTP, and no post-quantum key exchange")
	flag.Parse()
	phases, err := parsePhases(*open + *closed)
	if err != nil || (*open == "") == (*closed == "") || *keys < 1 || *size < 0 {
		log.Fatal("give either -open or -closed, such as 100:10s, and at least one key; see -help")
	}
	r := &run{timeout: *timeout, keys: *keys}
	opened := func() { r.update(time.Now(), func(s *second) { s.Connections++ }) }
	if r.put, err = newClient(*address, *ca, strings.Repeat("x", *size), *isSimple, opened); err != nil {
		log.Fatal(err)
	}
	var total time.Duration
	for _, p := range phases {
		total += p.duration
	}
	r.seconds, r.began = make([]second, (total+time.Second-1)/time.Second), time.Now()
	if *open != "" {
		r.openLoop(phases)
	} else {
		r.closedLoop(phases)
	}
	r.mutex.Lock() // A connection attempt can outlive its request.
	if err := json.NewEncoder(os.Stdout).Encode(r.seconds); err != nil {
		log.Fatal(err)
	}
}

func parsePhases(text string) (phases []phase, err error) {
	for _, part := range strings.Split(text, ",") {
		size, duration, _ := strings.Cut(part, ":")
		var p phase
		p.size, _ = strconv.Atoi(size)
		p.duration, _ = time.ParseDuration(duration)
		if p.size < 1 || p.duration <= 0 {
			return nil, fmt.Errorf("invalid phase %q", part)
		}
		phases = append(phases, p)
	}
	return phases, nil
}

func (r *run) openLoop(phases []phase) {
	var requests sync.WaitGroup
	slots, start := make(chan struct{}, inFlightMax), r.began
	for _, p := range phases {
		for n := range int(float64(p.size) * p.duration.Seconds()) {
			due := start.Add(time.Duration(n) * time.Second / time.Duration(p.size))
			time.Sleep(time.Until(due))
			select {
			case slots <- struct{}{}:
				requests.Add(1)
				go func() {
					defer requests.Done()
					r.record(due, r.send(due))
					<-slots
				}()
			default:
				r.record(due, errUnsent)
			}
		}
		start = start.Add(p.duration)
	}
	requests.Wait()
}

func (r *run) closedLoop(phases []phase) {
	end := r.began
	for _, p := range phases {
		end = end.Add(p.duration)
		var callers sync.WaitGroup
		for range p.size {
			callers.Add(1)
			go func() {
				defer callers.Done()
				for due := time.Now(); due.Before(end); due = time.Now() {
					r.record(due, r.send(due))
				}
			}()
		}
		callers.Wait()
	}
}

func (r *run) send(due time.Time) error {
	if time.Since(due) > r.timeout/2 {
		return errUnsent
	}
	ctx, cancel := context.WithDeadline(context.Background(), due.Add(r.timeout))
	defer cancel()
	return r.put(ctx, "k"+strconv.FormatInt(r.sent.Add(1)%r.keys, 10))
}

func (r *run) record(due time.Time, err error) {
	var reply *errorReply
	var network net.Error
	r.update(due, func(s *second) {
		switch {
		case err == nil:
			s.OK++
			return
		case errors.As(err, &network) && network.Timeout():
			s.Timeouts++
			return
		case errors.Is(err, errUnsent):
			s.Unsent++
		case !errors.As(err, &reply):
			s.Broken++
		case reply.isRefusal:
			s.Refused++
		default:
			s.Failed++
		}
		if s.Example == "" {
			s.Example = err.Error()
		}
	})
}

func (r *run) update(at time.Time, change func(*second)) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	change(&r.seconds[min(int(at.Sub(r.began)/time.Second), len(r.seconds)-1)])
}
