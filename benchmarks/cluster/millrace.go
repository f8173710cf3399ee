package main

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/server/client"
)

// cluster is Millrace nodes on 127.0.0.1, 127.0.0.2 and so on.
type cluster struct {
	folder *scratch.Folder
	nodes  []*node
}

type node struct {
	*process // nil before the first start
	name     string
	args     []string
	amqp     client.Address
	http     string
}

// status is the part of GET /api/cluster that the benchmarks need.
type status struct {
	Role            string
	Term, Committed uint64
	Ready           bool
	Waiting         string
	Members         []member
	Groups          []groupStatus
}

type groupStatus struct {
	Leader, Preferred string
	Term              uint64
	Members           []member
}

type member struct {
	Name, Role string
	Up         bool
	CaughtUp   bool `json:"caught_up"`
}

// withCluster starts three nodes, calls use once they are ready, and then kills them and deletes their data.
func (b *bench) withCluster(ctx context.Context, flags []string, use func(c *cluster, leader *node) error) error {
	return b.withNodes(3, flags, func(c *cluster) error {
		leader, err := c.awaitReady(ctx)
		if err != nil {
			return err
		}
		return use(c, leader)
	})
}

// withNodes is like withCluster for any number of nodes, but does not wait for them.
func (b *bench) withNodes(count int, flags []string, use func(*cluster) error) (err error) {
	c := &cluster{}
	if c.folder, err = scratch.Make(b.data, scratch.Bench); err != nil {
		return err
	}
	defer func() {
		for _, p := range c.processes() {
			if err != nil {
				err = errors.Join(err, p.failure())
			}
			p.kill()
		}
		err = errors.Join(err, c.folder.Remove())
	}()
	if err := c.configure(b.millrace, count, slices.Concat(flags, b.serveFlags)); err != nil {
		return err
	}
	for _, n := range c.nodes {
		if err := c.start(n); err != nil {
			return err
		}
	}
	return use(c)
}

func (c *cluster) configure(executable string, count int, flags []string) error {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // it never fails
	secretFile := filepath.Join(c.folder.Path, "secret")
	if err := os.WriteFile(secretFile, hex.AppendEncode(nil, secret), 0o600); err != nil {
		return err
	}
	var peers []string
	for i := 1; i <= count; i++ {
		n := &node{name: fmt.Sprint("127.0.0.", i)}
		ports, err := freePorts(n.name, 3)
		if err != nil {
			return err
		}
		address := func(i int) string { return fmt.Sprint(n.name, ":", ports[i]) }
		if n.amqp, err = client.ParseURL("amqp://"+address(0), client.TLS{}); err != nil {
			return err
		}
		n.http, peers = address(1), append(peers, address(2))
		n.args = []string{
			executable, "serve", "--data", filepath.Join(c.folder.Path, n.name), "--listen", address(0), "--http", n.http, "--mqtt", "none",
			"--node-name", n.name, "--cluster-secret-file", secretFile,
		}
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes {
		n.args = slices.Concat(n.args, []string{"--cluster-peers", strings.Join(peers, ",")}, flags)
	}
	return nil
}

func (c *cluster) start(n *node) (err error) {
	n.process, err = startProcess(exec.Command(n.args[0], n.args[1:]...), c.folder, filepath.Join(c.folder.Path, n.name+".log"))
	return err
}

func (c *cluster) processes() []*process { return processesOf(c.nodes) }

func processesOf(nodes []*node) (all []*process) {
	for _, n := range nodes {
		if n.process != nil {
			all = append(all, n.process)
		}
	}
	return all
}

// leaderFirst returns the leader and then its followers.
func (c *cluster) leaderFirst(leader *node) []*node {
	i := slices.Index(c.nodes, leader)
	return slices.Concat(c.nodes[i:], c.nodes[:i])
}

// awaitReady waits until all nodes are voters that have caught up, and returns the leader.
func (c *cluster) awaitReady(ctx context.Context) (leader *node, err error) {
	err = await(ctx, c.processes(), func() error {
		var view status
		for _, n := range c.nodes {
			s, err := n.status()
			if err != nil {
				return err
			}
			if !s.Ready {
				return fmt.Errorf("node %s is not ready: %s", n.name, s.Waiting)
			}
			if s.Role == "leader" && s.Term > view.Term {
				leader, view = n, s
			}
		}
		for _, n := range c.nodes {
			if !view.caughtUp(n) {
				return fmt.Errorf("node %s has not caught up with a leader", n.name)
			}
		}
		return nil
	})
	return leader, err
}

// caughtUp reports whether a node is a voter that has all but the last moments of the log.
func (s status) caughtUp(n *node) bool {
	return slices.ContainsFunc(s.Members, func(m member) bool {
		return m.Name == n.name && m.Up && m.CaughtUp && (m.Role == "leader" || m.Role == "follower")
	})
}

var api = http.Client{Timeout: 10 * time.Second}

func (n *node) status() (s status, err error) {
	response, err := api.Get("http://guest:guest@" + n.http + "/api/cluster")
	if err != nil {
		return s, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return s, fmt.Errorf("status of node %s: %s", n.name, response.Status)
	}
	err = json.NewDecoder(response.Body).Decode(&s)
	return s, err
}
