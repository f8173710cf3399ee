package main

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/server/client"
)

// cluster is Millrace nodes on 127.0.0.1, 127.0.0.2 and so on.
type cluster struct {
	folder *scratch.Folder
	nodes  proc.Cluster
}

// withCluster starts three nodes, calls use once they are ready, and then kills them and deletes their data.
func (b *bench) withCluster(ctx context.Context, flags []string, use func(c *cluster, leader *proc.Node) error) error {
	return b.withNodes(3, flags, func(c *cluster) error {
		leader, err := c.nodes.AwaitReady(ctx)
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
	var ports proc.Ports
	defer func() {
		if err != nil {
			for _, p := range c.nodes.Processes() {
				err = errors.Join(err, p.CheckRunning())
			}
		}
		c.nodes.Kill()
		ports.Release()
		err = errors.Join(err, c.folder.Remove())
	}()
	if c.nodes, err = proc.NewCluster(b.millrace, c.folder.Path, count, &ports, slices.Concat(flags, b.serveFlags)...); err != nil {
		return err
	}
	for _, n := range c.nodes {
		n.MQTT, n.Prepare = "", workIn(c.folder)
	}
	if err := c.nodes.Start(); err != nil {
		return err
	}
	return use(c)
}

// leaderFirst returns the leader and then its followers.
func (c *cluster) leaderFirst(leader *proc.Node) proc.Cluster {
	i := slices.Index(c.nodes, leader)
	return slices.Concat(c.nodes[i:], c.nodes[:i])
}

// asGuest returns the address with which the user guest connects to host:port.
func asGuest(host string) client.Address {
	return client.Address{Host: host, User: "guest", Password: "guest", VHost: "/"}
}
