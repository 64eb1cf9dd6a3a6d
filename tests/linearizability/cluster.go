package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	clusterName = "check"
	keyspace    = "serial"
)

// Each has one node at first, and one replica of each key, unless -replicas says otherwise. Clients in different datacenters use different proposers.
var datacenters = []string{"ap", "eu", "us"}

// The round-trip times of topology/three-dcs.toml.
const links = `[[link]]
between = ['eu', 'us']
rtt = '80ms'
[[link]]
between = ['eu', 'ap']
rtt = '120ms'
[[link]]
between = ['us', 'ap']
rtt = '100ms'
`

// cluster is a running `atoll dev`.
type cluster struct {
	atoll, dir string
	// Further entries of the topology file.
	moreNodes  string
	supervisor *exec.Cmd
	// Only in an upgrade.
	releases *releases
	// If set, each fault waits for it.
	beforeFault func(context.Context) error
	// A gateway of each datacenter, in their order.
	urls     []string
	password string
}

type node struct {
	ID, DC  string
	Pid     int
	DataDir string `json:"data_dir"`
}

// start must be followed by stop, also after an error.
func (c *cluster) start(ctx context.Context, mutant string) error {
	topology := "cluster = '" + clusterName + "'\npartitions = 16\n"
	for _, dc := range datacenters {
		topology += fmt.Sprintf("[[dc]]\nname = '%s'\nreplication_factor = %d\n", dc, *replicas)
		for index := range *replicas {
			topology += fmt.Sprintf("[[node]]\nid = '%s-%d'\ndc = '%[1]s'\nrack = '%[3]c'\n", dc, index+1, 'a'+index)
		}
	}
	topology += c.moreNodes
	start := "dev --topology topology.toml"
	if *wan {
		topology, start = topology+links, start+" --wan"
	}
	if err := os.WriteFile(filepath.Join(c.dir, "topology.toml"), []byte(topology), 0o600); err != nil {
		return err
	}
	supervisor := c.command(context.Background(), start)
	if c.releases != nil {
		supervisor.Path = c.releases.supervisor
	}
	if mutant != "" {
		supervisor.Env = append(supervisor.Env, "ATOLL_MUTANT="+mutant)
	}
	if err := supervisor.Start(); err != nil {
		return err
	}
	c.supervisor = supervisor
	if err := c.run(ctx, "status --check", "keyspace create "+keyspace+" --conflict serial", "dev env"); err != nil {
		return err
	}
	for _, dc := range datacenters {
		exports, err := c.exports(ctx, "dev env --dc "+dc)
		if err != nil {
			return err
		}
		c.urls, c.password = append(c.urls, exports["ATOLL_HTTP"]), exports["ATOLL_PASSWORD"]
	}
	return nil
}

// exports returns the variables that a command prints for a shell.
func (c *cluster) exports(ctx context.Context, command string) (map[string]string, error) {
	output, err := c.command(ctx, command).Output()
	variables := map[string]string{}
	for _, line := range strings.Split(strings.ReplaceAll(string(output), "'", ""), "\n") {
		name, value, _ := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		variables[name] = value
	}
	return variables, err
}

func (c *cluster) stop() {
	if c.supervisor != nil && c.supervisor.Process.Signal(os.Interrupt) == nil {
		_ = c.supervisor.Wait()
	}
}

// command inherits no environment, which could name another cluster.
func (c *cluster) command(ctx context.Context, line string) *exec.Cmd {
	program := c.atoll
	if c.releases != nil && strings.HasPrefix(line, "dev ") {
		// The supervisor is never upgraded.
		program = c.releases.old
	}
	command := exec.CommandContext(ctx, program, strings.Fields(line)...)
	command.Dir = c.dir
	command.Env = []string{"ATOLL_PROFILE=" + filepath.Join(c.dir, ".atoll", "client.toml")}
	return command
}

// run retries each command until it succeeds.
func (c *cluster) run(ctx context.Context, lines ...string) error {
	for _, line := range lines {
		if err := retry(ctx, func() error {
			if output, err := c.command(ctx, line).CombinedOutput(); err != nil {
				return fmt.Errorf("atoll %s: %w\n%s", line, err, output)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) nodes() (nodes []node, err error) {
	roster, err := os.ReadFile(filepath.Join(c.dir, ".atoll", "nodes.json"))
	if err == nil {
		err = json.Unmarshal(roster, &nodes)
	}
	// The roster still lists a node that was removed, but its folder is gone.
	return slices.DeleteFunc(nodes, func(n node) bool {
		_, err := os.Stat(filepath.Dir(n.DataDir))
		return os.IsNotExist(err)
	}), err
}

func retry(ctx context.Context, attempt func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	for {
		if err := attempt(); err == nil || !pause(ctx, 300*time.Millisecond) {
			return err
		}
	}
}

// pause returns false if ctx ends first.
func pause(ctx context.Context, span time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(span):
		return true
	}
}
