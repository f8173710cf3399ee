package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestClusterIsUpgradedNodeByNodeUnderLoad(t *testing.T) {
	t.Parallel()
	lastRelease := brokertest.ReleasedBinary(t, brokertest.LastRelease)
	fresh := brokertest.StartCluster(t)
	newLevel := fresh.Leader(t).Status(t).FeatureLevel
	fresh.Stop(t)
	for _, groups := range []int{1, 3} {
		t.Run(fmt.Sprint("groups=", groups), func(t *testing.T) {
			t.Parallel()
			target := filepath.Join(t.TempDir(), "target")
			u := startReleasedCluster(t, lastRelease, groups, "--backup-to", target)
			first, second, last := u.Nodes[0], u.Nodes[1], u.Nodes[2]
			u.lead(last)
			oldLevel := last.Status(t).FeatureLevel

			u.upgrade(first)
			u.lead(first) // a new leader of two old nodes
			u.lead(second)
			u.upgrade(second) // an old leader stops
			u.lead(first)
			u.lead(last) // an old leader of two new nodes
			if level := first.Status(t).FeatureLevel; level != oldLevel {
				t.Fatalf("the feature level is %d beside a node of level %d", level, oldLevel)
			}
			u.upgrade(last)
			u.await("the feature level of a new cluster", func() bool { return last.Status(t).FeatureLevel == newLevel })
			u.awaitClients()

			u.wantIdentified(target)
			u.wantTransferKeepsNonPersistentMessages()
			u.wantNothingLost()
		})
	}
}

func TestClusterIsUpgradedFromAnOlderReleaseAsItsRefusalSays(t *testing.T) {
	t.Parallel()
	lastRelease, olderRelease := brokertest.ReleasedBinary(t, brokertest.LastRelease), brokertest.ReleasedBinary(t, brokertest.OlderRelease)
	for name, remedy := range map[string]func(*upgradingCluster){
		"stop all nodes": func(u *upgradingCluster) {
			u.Stop(u.t)
			for _, n := range u.Nodes {
				n.Binary = brokertest.Binary(u.t)
				n.Launch(u.t)
			}
		},
		"go through the last release": func(u *upgradingCluster) {
			for _, n := range u.Nodes {
				n.Binary = lastRelease
				n.Restart(u.t)
				u.leader(0)
			}
			u.awaitBaseLevel()
			for _, n := range u.Nodes {
				u.upgrade(n)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := startReleasedCluster(t, olderRelease, 3)
			u.awaitClients()
			first := u.Nodes[0]
			first.Stop()
			first.Binary = brokertest.Binary(t)
			first.Launch(t)
			for _, old := range u.Others(first) {
				first.AwaitLog(t, "node "+old.Name+" runs at feature level 11, and this version needs level 12; ")
				storeInHost(t, old, "/")
			}
			if first.Probe("ready") == nil {
				t.Error("the new node is ready among old ones")
			}
			remedy(u)
			u.leader(0)
			u.awaitBaseLevel()
			u.awaitClients()
			u.wantNothingLost()
		})
	}
}

// wantIdentified checks that the release's backup has gone on as one line, and that the cluster now misses its target.
func (u *upgradingCluster) wantIdentified(target string) {
	u.t.Helper()
	u.await("an identity of the target, and a backup without faults", func() bool {
		ids, _ := filepath.Glob(filepath.Join(target, "*/owner/target-*"))
		got := brokertest.Run(u.t, "restore", target, "--verify")
		return len(ids) == 1 && got.Code == 0 && strings.Count(got.Stdout, "line ") == 1
	})
	if err := os.Rename(target, target+".away"); err != nil {
		u.t.Fatal(err)
	}
	untilPrinted(u.t, u.Nodes[0], "attention", 1, "the target is absent")
}

func (u *upgradingCluster) awaitBaseLevel() {
	u.t.Helper()
	for _, n := range u.Nodes {
		u.await("feature level 12 on node "+n.Name, func() bool { return n.Status(u.t).FeatureLevel >= 12 })
	}
}

// upgradingCluster is three nodes with a client for each group on each node.
type upgradingCluster struct {
	*brokertest.Cluster
	t       *testing.T
	groups  int
	clients []*upgradeClient
}

// startReleasedCluster starts the nodes and the clients. Each group's queue q has one persistent message.
func startReleasedCluster(t *testing.T, binary string, groups int, flags ...string) *upgradingCluster {
	c := brokertest.NewCluster(t, append(flags, "--cluster-groups", fmt.Sprint(groups), "--cluster-rebalance-after", "0")...)
	u := &upgradingCluster{Cluster: c, t: t, groups: groups}
	for _, n := range u.Nodes {
		n.Binary = binary
		n.Launch(t)
	}
	u.leader(0)
	addGroupHosts(t, u.Nodes[0], groups)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for group := range groups {
		vhost := hostOfGroup(group)
		storeInHost(t, u.Nodes[0], vhost)
		for _, n := range u.Nodes {
			untilAnswered(t, n, http.MethodPut, "/api/queues/"+vhost+"/"+n.Name, map[string]any{"durable": true}, nil)
			client := &upgradeClient{via: n, vhost: vhost}
			u.clients = append(u.clients, client)
			running.Go(func() { client.run(t.Context()) })
		}
	}
	return u
}

func (u *upgradingCluster) await(what string, done func() bool) {
	u.t.Helper()
	brokertest.EventuallyWithin(u.t, brokertest.ClusterTimeout, what, done)
}

// leader waits until all replicas have caught up, and returns the leader of a group.
func (u *upgradingCluster) leader(group int) *brokertest.Node {
	u.t.Helper()
	if u.groups == 1 {
		return u.AwaitReady(u.t)
	}
	return u.Node(u.AwaitGroups(u.t, u.groups)[group].Leader)
}

func (u *upgradingCluster) transfer(group int, to *brokertest.Node) {
	u.t.Helper()
	u.await(fmt.Sprintf("node %s as the leader of group %d", to.Name, group), func() bool {
		leader := u.leader(group)
		if leader != to {
			if err := leader.Request(http.MethodPost, "/api/cluster/transfer", map[string]any{"node": to.Name, "group": group}, nil); err != nil {
				u.t.Log(err) // on a busy machine a transfer can time out
			}
		}
		return leader == to
	})
}

// lead makes a node the leader of all groups, and waits until it has served the clients of all nodes.
func (u *upgradingCluster) lead(n *brokertest.Node) {
	u.t.Helper()
	for group := range u.groups {
		u.transfer(group, n)
	}
	u.awaitClients()
}

// upgrade restarts a node with this checkout's binary, as the manual describes it.
func (u *upgradingCluster) upgrade(n *brokertest.Node) {
	u.t.Helper()
	u.await("may-stop on node "+n.Name, func() bool { return n.Probe("may-stop") == nil })
	n.Binary = brokertest.Binary(u.t)
	n.Restart(u.t)
	u.leader(0)
	u.awaitClients()
}

// awaitClients waits until each client has had new messages confirmed.
func (u *upgradingCluster) awaitClients() {
	u.t.Helper()
	goals := map[*upgradeClient]int64{}
	for _, c := range u.clients {
		goals[c] = c.confirmed.Load() + 10
	}
	for c, goal := range goals {
		u.await(fmt.Sprint("confirms for ", c), func() bool { return c.confirmed.Load() >= goal })
	}
}

// wantTransferKeepsNonPersistentMessages checks that the queues which the released version has declared follow the new rule.
func (u *upgradingCluster) wantTransferKeepsNonPersistentMessages() {
	const body = "not persistent"
	for group := range u.groups {
		vhost := hostOfGroup(group)
		u.await("a confirm in "+vhost, func() bool {
			c := enterHost(u.t, u.Nodes[0], "guest", vhost)
			confirmation, err := c.PublishWithDeferredConfirm("", "q", false, false, amqp.Publishing{Body: []byte(body)})
			return err == nil && confirmation.Wait()
		})
		u.transfer(group, u.Others(u.leader(group))[0])
		got := map[string]bool{}
		u.await("the messages of "+vhost, func() bool {
			c := enterHost(u.t, u.Nodes[0], "guest", vhost)
			for {
				d, ok, err := c.Get("q", false)
				if !ok {
					return err == nil
				}
				got[string(d.Body)] = true
			}
		})
		if !got[vhost] || !got[body] {
			u.t.Errorf("the queue has %v, want %q and %q", got, vhost, body)
		}
	}
}

func (u *upgradingCluster) wantNothingLost() {
	for _, c := range u.clients {
		c.draining.Store(true)
	}
	for _, c := range u.clients {
		for number := range c.confirmed.Load() {
			u.await(fmt.Sprintf("confirmed message %d of %v", number, c), func() bool {
				_, ok := c.delivered.Load(fmt.Sprint(number))
				return ok
			})
		}
	}
}

// upgradeClient publishes numbered messages to the queue that is named after its node. It consumes only half as many until it is draining,
// so each new leader inherits both acks and a backlog.
type upgradeClient struct {
	via       *brokertest.Node
	vhost     string
	confirmed atomic.Int64 // all lower numbers are confirmed
	delivered sync.Map     // its keys are bodies
	draining  atomic.Bool
}

func (c *upgradeClient) String() string { return c.vhost + " through node " + c.via.Name }

// run reconnects until ctx ends.
func (c *upgradeClient) run(ctx context.Context) {
	for pace := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-pace { // pause: between attempts to connect
		ch, err := tryHost(c.via, "guest", c.vhost)
		if err != nil {
			continue
		}
		hangUp := func() { _ = ch.conn.CloseDeadline(time.Now().Add(time.Second)) } // it may be closed already
		stop := context.AfterFunc(ctx, hangUp)
		for n := 0; c.publish(ch) && (n%2 == 0 || c.consume(ch)); n++ {
			<-pace // pause: limits the load
		}
		stop()
		hangUp()
	}
}

func (c *upgradeClient) publish(ch hostClient) (ok bool) {
	confirmation, err := ch.PublishWithDeferredConfirm("", c.via.Name, false, false, brokertest.Persistent(fmt.Sprint(c.confirmed.Load())))
	if ok = err == nil && confirmation.Wait(); ok {
		c.confirmed.Add(1)
	}
	return ok
}

// consume takes one message, or all if the client is draining.
func (c *upgradeClient) consume(ch hostClient) (ok bool) {
	for {
		d, found, err := ch.Get(c.via.Name, false)
		if !found {
			return err == nil
		}
		c.delivered.Store(string(d.Body), true)
		if err := d.Ack(false); err != nil || !c.draining.Load() {
			return err == nil
		}
	}
}
