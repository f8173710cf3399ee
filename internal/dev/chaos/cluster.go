package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
)

const (
	// voters is the number of voters in each group.
	voters    = 3
	maxGroups = 16
	// rebalanceAfter is short, so that leaders also return to their preferred nodes in the middle of faults.
	rebalanceAfter = 3 * time.Second
)

// cluster is the nodes with their network and disks.
type cluster struct {
	work, program string
	all           []*node
	members       []*node    // all but the removed nodes
	network       *network   // nil on loopback
	ports         proc.Ports // only on loopback
	has           feature
}

// feature is a set of things that some faults need.
type feature int

const (
	namespaces feature = 1 << iota
	disks
	clocks
	severalGroups
	spareNodes // more nodes than a group has voters
)

// setUp prepares the nodes, and starts none. isolated says that the process has new namespaces. The caller calls close, also after an error.
func (c *cluster) setUp(o options, isolated bool) (err error) {
	if c.program = o.binary; c.program == "" {
		c.program = filepath.Join(c.work, "millrace")
		c.has |= clocks
	}
	c.work = filepath.Join(c.work, fmt.Sprintf("%d-nodes", o.nodes))
	if err := os.Mkdir(c.work, 0o700); err != nil {
		return err
	}
	if isolated {
		if c.network, err = newNetwork(); err != nil {
			return err
		}
		// Our mounts must not appear elsewhere: a copy in another namespace would keep a disk from being mounted afresh.
		if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_SLAVE, ""); err != nil && !errors.Is(err, syscall.EINVAL) {
			return fmt.Errorf("separate the mounts: %w", err)
		}
		c.has |= namespaces
	}
	if !o.loopback {
		c.has |= disks
	}
	var peers proc.Cluster
	for i := range o.nodes {
		name := string(rune('a' + i))
		base := filepath.Join(c.work, name)
		n := &node{host: fmt.Sprintf("127.0.77.%d", i+1), clock: base + ".clock", log: &logFile{path: base + ".log"}}
		n.Name, n.Binary, n.Dir = name, c.program, base+".data"
		n.Flags = append(strings.Fields(profiles[i%len(profiles)].flags), "--default-user", user, "--default-pass", password)
		if o.groups > 1 {
			n.Flags = append(n.Flags, "--cluster-groups", fmt.Sprint(o.groups), "--cluster-rebalance-after", rebalanceAfter.String())
		}
		c.all, c.members = append(c.all, n), append(c.members, n)
		if err := errors.Join(c.connect(n), c.mount(n, profiles[i%len(profiles)].disk)); err != nil {
			return err
		}
		peers = append(peers, &n.Node)
	}
	return peers.SetPeers(c.work)
}

// connect gives a node its addresses.
func (c *cluster) connect(n *node) error {
	if c.network != nil {
		err := c.network.attach(n)
		n.AMQP, n.MQTT, n.Peer = n.host+":5672", n.host+":1883", n.host+":5680"
		return err
	}
	return c.ports.Assign(n.host, &n.AMQP, &n.MQTT, &n.Peer)
}

// mount gives a node a disk of the kind, or else of ext4. If the machine can do neither, the run goes on without disk faults.
func (c *cluster) mount(n *node, kind smalldisk.Kind) error {
	if c.has&disks == 0 {
		return nil
	}
	dir, err := os.MkdirTemp(c.work, n.Name+".disk-")
	if err != nil {
		return err
	}
	if n.disk, err = smalldisk.Mount(dir, kind); err == nil {
		n.Dir = filepath.Join(n.disk.Folder, "data")
		return nil
	}
	if !errors.Is(err, smalldisk.ErrUnavailable) {
		return err
	}
	if kind.Name != smalldisk.Ext4.Name {
		return errors.Join(os.RemoveAll(dir), c.mount(n, smalldisk.Ext4))
	}
	fmt.Println("no small disks:", err)
	c.has &^= disks
	return os.RemoveAll(dir)
}

// halt ends all brokers with a signal, and kills those that are still there after a while.
func (c *cluster) halt(s syscall.Signal) (err error) {
	for _, n := range c.all {
		n.signal(s)
		n.signal(syscall.SIGCONT)
		if n.frozen {
			n.frozen = false
			err = errors.Join(err, n.disk.Thaw())
		}
	}
	for _, n := range c.all {
		if n.watcher != nil {
			n.Process.Wait(10 * time.Second)
			_, _ = n.wait(context.Background()) // it fails only with its context
		}
	}
	return err
}

func (c *cluster) close() error {
	err := c.halt(syscall.SIGKILL)
	c.ports.Release()
	for _, n := range c.all {
		if n.disk != nil {
			err = errors.Join(err, n.disk.Close(), os.RemoveAll(filepath.Dir(n.disk.Folder)))
		}
	}
	if c.network != nil {
		c.network.close()
	}
	return err
}

// others returns all members but one.
func (c *cluster) others(but *node) []*node {
	return slices.DeleteFunc(slices.Clone(c.members), func(n *node) bool { return n == but })
}
