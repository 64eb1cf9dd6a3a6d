package main

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"slices"
	"syscall"
	"time"
)

var faults = []string{"partition", "kill", "pause", "add a node", "empty a disk", "kill all", "remove the node"}

// injectFaults runs whole cycles of the faults for at least span, and at least one. The cluster recovers between two faults. A partition
// also asks stale proposers for the keys of w, unless that is nil.
func (c *cluster) injectFaults(ctx context.Context, faults []string, w *workload, span time.Duration, random *rand.Rand) error {
	for began, cycle := time.Now(), 2; cycle == 2 || time.Since(began) < span; cycle++ {
		extra := fmt.Sprintf("%s-%d", datacenters[random.Intn(len(datacenters))], cycle+*replicas-1)
		for _, fault := range faults {
			pause(ctx, 2*time.Second)
			if c.beforeFault != nil {
				if err := c.beforeFault(ctx); err != nil {
					return err
				}
			}
			nodes, err := c.nodes()
			if err != nil {
				return err
			}
			fmt.Printf("%4.0f s: %s\n", time.Since(began).Seconds(), fault)
			lasts := time.Duration(1000+random.Intn(5000)) * time.Millisecond
			if err := c.inject(ctx, w, fault, nodes[random.Intn(len(nodes))], extra, lasts); err != nil {
				return err
			}
			if err := c.run(ctx, "status --check"); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *cluster) inject(ctx context.Context, w *workload, fault string, victim node, extra string, lasts time.Duration) error {
	if victim.Pid <= 0 {
		return fmt.Errorf("%s has ended unexpectedly", victim.ID)
	}
	if c.releases != nil {
		if err := c.releases.prepareStart(victim.ID); err != nil {
			return err
		}
	}
	begin, end := []string{"dev kill " + victim.ID}, []string{"dev start " + victim.ID}
	place := slices.Index(datacenters, victim.DC)
	other, third := datacenters[(place+1)%len(datacenters)], datacenters[(place+2)%len(datacenters)]
	cutOff, heal := "fault partition "+victim.DC, []string{"fault heal"}
	readsAt := func(mode string) string {
		return fmt.Sprintf("keyspace alter %s --reads %s --dc %s", keyspace, mode, other)
	}
	switch fault {
	case "cut a link":
		// Both ends still reach the third datacenter.
		begin, end = []string{cutOff + " " + other}, heal
	case "cut off a region":
		begin, end = []string{cutOff}, heal
	case "lose what a region sends":
		begin, end = []string{cutOff + " --one-way"}, heal
	case "lose what a region receives":
		begin, end = []string{"fault partition --one-way " + other + " " + victim.DC, "fault partition --one-way " + third + " " + victim.DC}, heal
	case "turn local reads off":
		begin, end = []string{readsAt("quorum")}, []string{readsAt("local")}
	case "turn them off behind a cut":
		// The region that is cut off does not learn of the change.
		begin, end = []string{cutOff, readsAt("quorum")}, append(heal, readsAt("local"))
	case "partition":
		askStaleProposers := func() {}
		if w != nil {
			askStaleProposers = w.prepareStaleProposers()
		}
		if err := c.run(ctx, "fault partition "+victim.ID); err != nil {
			return err
		}
		askStaleProposers()
		pause(ctx, lasts)
		return c.run(ctx, "fault heal")
	case "kill all":
		for _, dc := range datacenters {
			begin, end = append(begin, "dev kill "+dc), append(end, "dev start "+dc)
		}
	case "pause":
		if err := syscall.Kill(victim.Pid, syscall.SIGSTOP); err != nil {
			return err
		}
		pause(ctx, lasts)
		return syscall.Kill(victim.Pid, syscall.SIGCONT)
	case "add a node":
		return c.run(ctx, "dev add "+extra)
	case "remove the node":
		return c.run(ctx, "dev remove "+extra)
	}
	if err := c.run(ctx, begin...); err != nil {
		return err
	}
	if fault != "empty a disk" {
		pause(ctx, lasts)
	} else if err := os.RemoveAll(victim.DataDir); err != nil {
		return err
	}
	return c.run(ctx, end...)
}
