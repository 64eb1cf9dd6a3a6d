package main

// Upgrades the cluster of -transactions node by node, under faults, and finalizes it.
//
// `atoll dev` starts each node from its own path. So it runs from a copy of the old program, which is then replaced by a link to
// the release of the node that starts next.

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"time"
)

// Each concerns one node or link, so a restart can choose its release.
var upgradeFaults = []string{"cut a link", "kill", "pause"}

// releases knows which nodes run the new program.
type releases struct {
	old, next  string
	supervisor string
	isUpgraded map[string]bool
}

// useOldRelease must precede start.
func (c *cluster) useOldRelease(old string) error {
	program, err := os.ReadFile(old)
	if err != nil {
		return fmt.Errorf("-upgrade-from needs the absolute path of the previous release's atoll: %w", err)
	}
	c.releases = &releases{old, c.atoll, filepath.Join(c.dir, "atoll"), map[string]bool{}}
	c.atoll = old
	return os.WriteFile(c.releases.supervisor, program, 0o700)
}

// prepareStart makes the supervisor start the release of this node.
func (r *releases) prepareStart(id string) error {
	program := r.old
	if r.isUpgraded[id] {
		program = r.next
	}
	if err := os.Symlink(program, r.supervisor+".next"); err != nil {
		return err
	}
	return os.Rename(r.supervisor+".next", r.supervisor)
}

// upgrade runs a cycle of faults after each node, and cycles for the rest of span after the finalization. A further node of the old
// release is drained while the others have both releases.
func (c *cluster) upgrade(ctx context.Context, span time.Duration, random *rand.Rand, finalized func()) error {
	began, extra := time.Now(), datacenters[random.Intn(len(datacenters))]+"-2"
	step := func(lines ...string) error {
		fmt.Printf("upgrade, %.0f s: %s\n", time.Since(began).Seconds(), lines[len(lines)-1])
		return c.run(ctx, append(lines, "status --check")...)
	}
	if err := step("dev add " + extra); err != nil {
		return err
	}
	for done, index := range random.Perm(len(datacenters)) {
		id := datacenters[index] + "-1"
		c.releases.isUpgraded[id] = true
		if err := c.releases.prepareStart(id); err != nil {
			return err
		}
		if err := step("dev stop "+id, "dev start "+id); err != nil {
			return err
		}
		if err := c.injectFaults(ctx, upgradeFaults, nil, 0, random); err != nil {
			return err
		}
		if done == 0 {
			if err := step("dev remove " + extra); err != nil {
				return err
			}
		}
	}
	c.atoll = c.releases.next
	if err := step("upgrade finalize --confirm " + clusterName); err != nil {
		return err
	}
	status, err := c.command(ctx, "upgrade status").CombinedOutput()
	fmt.Printf("%s", status)
	if err != nil {
		return err
	}
	finalized()
	return c.injectFaults(ctx, upgradeFaults, nil, span-time.Since(began), random)
}
