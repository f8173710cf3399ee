//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/dev/seaweed"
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
	members       []*node        // all but the removed nodes
	network       *network       // nil on loopback
	firewall      *firewall      // nil without the feature filters
	nameServer    *nameServer    // nil without the feature names
	ports         proc.Ports     // only on loopback
	store         *seaweed.Store // nil without -backup
	disks         backupDisks    // only with -backup-folder
	backupTo      string         // the location of the continuous backup, or ""
	backupEnv     []string       // the variables that lead there
	has           feature
}

// feature is a set of things that some faults need.
type feature int

const (
	namespaces feature = 1 << iota
	disks
	clocks
	filters // a firewall between the nodes
	names   // the nodes find each other through DNS
	tracing // strace can attach to a node
	severalGroups
	spareNodes   // more nodes than a group has voters
	mounts       // no other process sees our mounts
	backups      // the nodes send a continuous backup to a store
	backupFolder // or to a folder
)

// setUp prepares the nodes, and starts none. isolated says that the process has new namespaces. The caller calls close, also after an error.
func (c *cluster) setUp(o options, isolated bool) error {
	if c.program = o.binary; c.program == "" {
		c.program = filepath.Join(c.work, "millrace")
		c.has |= clocks
	}
	c.work = filepath.Join(c.work, fmt.Sprintf("%d-nodes", o.nodes))
	if err := os.Mkdir(c.work, 0o700); err != nil {
		return err
	}
	if isolated {
		if err := c.setUpNamespaces(); err != nil {
			return err
		}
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

// setUpNamespaces makes the network, and adds the features that the machine has.
func (c *cluster) setUpNamespaces() (err error) {
	if c.network, err = newNetwork(); err != nil {
		return err
	}
	c.has |= namespaces
	offer := func(f feature, what string, err error) {
		if err != nil {
			fmt.Printf("no %s: %v\n", what, err)
			return
		}
		c.has |= f
	}
	// Our mounts must not appear elsewhere: a copy in another namespace would keep a disk from being mounted afresh, and the machine must
	// keep its resolv.conf.
	if err = syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_SLAVE, ""); err == nil {
		c.has |= mounts
		c.nameServer, err = c.network.newNameServer(c.work)
	} else if !errors.Is(err, syscall.EINVAL) {
		return fmt.Errorf("separate the mounts: %w", err)
	}
	offer(names, "name server", err)
	c.firewall, err = c.network.newFirewall()
	offer(filters, "firewall", err)
	offer(tracing, "strace", exec.Command("strace", "true").Run())
	return nil
}

// connect gives a node its addresses.
func (c *cluster) connect(n *node) error {
	if c.network != nil {
		err := c.network.attach(n)
		n.AMQP, n.HTTP, n.MQTT, n.stream, n.Peer = n.host+":5672", n.host+":15672", n.host+":1883", n.host+":5552", n.host+":5680"
		if c.nameServer != nil {
			n.Peer = c.nameServer.add(n) + ":5680"
		}
		return err
	}
	return c.ports.Assign(n.host, &n.AMQP, &n.HTTP, &n.MQTT, &n.stream, &n.Peer)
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
		n.endSlowSyncs()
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
	err := errors.Join(c.halt(syscall.SIGKILL), c.disks.unmount())
	c.ports.Release()
	if c.store != nil {
		c.store.Close()
	}
	for _, n := range c.all {
		if n.disk != nil {
			err = errors.Join(err, n.disk.Close(), os.RemoveAll(filepath.Dir(n.disk.Folder)))
		}
	}
	if c.nameServer != nil {
		c.nameServer.close()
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
