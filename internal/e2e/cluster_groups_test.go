package e2e_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

var fullAccess = map[string]string{"configure": ".*", "write": ".*", "read": ".*"}

// hostOfGroup names the virtual host that addGroupHosts puts into a group.
func hostOfGroup(group int) string { return fmt.Sprint("host-", group) }

// addGroupHosts gives each group a virtual host that guest may use.
func addGroupHosts(t *testing.T, n *brokertest.Node, groups int) {
	t.Helper()
	for group := range groups {
		untilAnswered(t, n, http.MethodPut, "/api/vhosts/"+hostOfGroup(group), map[string]int{"group": group}, nil)
		untilAnswered(t, n, http.MethodPut, "/api/permissions/"+hostOfGroup(group)+"/guest", fullAccess, nil)
	}
}

// hostClient is a channel in confirm mode whose virtual host has the queue q.
type hostClient struct {
	*amqp.Channel
	conn *amqp.Connection
}

func tryHost(n *brokertest.Node, user, vhost string) (c hostClient, err error) {
	if c.conn, err = amqp.Dial("amqp://" + user + ":" + user + "@" + n.AMQP + "/" + strings.ReplaceAll(vhost, "/", "%2F")); err != nil {
		return c, err
	}
	if c.Channel, err = c.conn.Channel(); err == nil {
		_, err = c.QueueDeclare("q", true, false, false, false, nil)
		err = errors.Join(err, c.Confirm(false))
	}
	if err != nil {
		c.conn.Close()
	}
	return c, err
}

// enterHost connects, through elections if it must.
func enterHost(t *testing.T, n *brokertest.Node, user, vhost string) (c hostClient) {
	t.Helper()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, vhost+" through node "+n.Name, func() bool {
		var err error
		c, err = tryHost(n, user, vhost)
		return err == nil
	})
	t.Cleanup(func() { c.conn.Close() })
	return c
}

func (c hostClient) store(body string) error {
	confirmation, err := c.PublishWithDeferredConfirm("", "q", false, false, brokertest.Persistent(body))
	if err == nil && !confirmation.Wait() {
		err = errors.New("not confirmed")
	}
	return err
}

// storeInHost publishes a virtual host's name to its queue, at least once.
func storeInHost(t *testing.T, n *brokertest.Node, vhost string) {
	t.Helper()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a confirm in "+vhost, func() bool {
		return enterHost(t, n, "guest", vhost).store(vhost) == nil
	})
}

// wantOwnMessage checks the first message of a virtual host's queue, and leaves it there.
func wantOwnMessage(t *testing.T, n *brokertest.Node, vhost string) {
	t.Helper()
	var got amqp.Delivery
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a get in "+vhost, func() bool {
		c := enterHost(t, n, "guest", vhost)
		defer c.conn.Close()
		var err error
		got, _, err = c.Get("q", false)
		return err == nil
	})
	if string(got.Body) != vhost {
		t.Errorf("through node %s, the queue in %s begins with %q", n.Name, vhost, got.Body)
	}
}

// awaitEvenSpread waits until each group has three voters among the active nodes, and each of those has its share of voters and leaders.
func awaitEvenSpread(t *testing.T, cluster *brokertest.Cluster, count int) (groups []api.GroupStatus) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Logf("the groups: %+v", groups)
		}
	}()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "an even spread", func() bool {
		groups = cluster.AwaitGroups(t, count)
		var votes, leads []int
		total := 0
		for _, n := range cluster.Active() {
			votes, leads = append(votes, 0), append(leads, 0)
			for _, g := range groups {
				if slices.Contains(votersOf(g), n.Name) {
					votes[len(votes)-1]++
					total++
				}
				if g.Leader == n.Name {
					leads[len(leads)-1]++
				}
			}
		}
		settled := !slices.ContainsFunc(groups, func(g api.GroupStatus) bool { return len(votersOf(g)) != 3 || g.Leader != g.Preferred })
		return settled && total == 3*count && slices.Max(votes)-slices.Min(votes) <= 1 && slices.Max(leads)-slices.Min(leads) <= 1
	})
	return groups
}

func votersOf(g api.GroupStatus) (names []string) {
	for _, m := range g.Members {
		if m.Role == "leader" || m.Role == "follower" {
			names = append(names, m.Name)
		}
	}
	return names
}

func TestSingleFolderGrowsIntoGroupsThatFollowTheNodes(t *testing.T) {
	t.Parallel()
	const count = 4
	cluster := brokertest.NewClusterOf(t, 4, "--segment-size", "1MiB", "--cluster-rebalance-after", "1s")
	nodes, allPeers := cluster.Nodes, cluster.Nodes[0].Peers
	single := brokertest.Start(t, nodes[1].Dir, "--segment-size", "1MiB")
	old := single.Connect(t)
	if _, err := old.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	old.ConfirmMode()
	old.SendConfirmed("", "q", brokertest.Persistent("/"))
	old.Disconnect()
	single.Finish(t)

	t.Log("a cluster of three with one group")
	for _, n := range nodes[:3] {
		n.Peers = allPeers[:strings.LastIndex(allPeers, ",")]
		n.Launch(t)
	}
	cluster.AwaitReady(t)

	t.Log("a rolling restart with more groups")
	for i, n := range nodes {
		if n.Flags = append(n.Flags, "--cluster-groups", fmt.Sprint(count)); i < 3 {
			n.Restart(t)
			brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a ready node", func() bool { return n.Probe("ready") == nil })
		}
	}
	awaitEvenSpread(t, cluster, count)
	hosts := []string{"/"}
	for group := 1; group < count; group++ {
		var shown struct{ Group int }
		hosts = append(hosts, hostOfGroup(group))
		untilAnswered(t, nodes[0], http.MethodPut, "/api/vhosts/"+hostOfGroup(group), nil, nil)
		untilAnswered(t, nodes[0], http.MethodPut, "/api/permissions/"+hostOfGroup(group)+"/guest", fullAccess, nil)
		untilAnswered(t, nodes[2], http.MethodGet, "/api/vhosts/"+hostOfGroup(group), nil, &shown)
		if shown.Group != group {
			t.Errorf("%s went to group %d, which was not the emptiest", hostOfGroup(group), shown.Group)
		}
		storeInHost(t, nodes[group%3], hostOfGroup(group))
	}

	t.Log("a fourth node")
	for _, n := range nodes[:3] {
		n.Peers = allPeers
		n.Restart(t)
		cluster.AwaitGroups(t, count)
	}
	nodes[3].Launch(t)
	groups := awaitEvenSpread(t, cluster, count)

	t.Log("a node is removed")
	gone := cluster.Node(groups[1].Leader)
	stays := cluster.Others(gone)[0]
	untilAnswered(t, stays, http.MethodDelete, "/api/cluster/members/"+gone.Name, nil, nil)
	gone.AwaitExit(t)
	awaitEvenSpread(t, cluster, count)
	for _, vhost := range hosts {
		wantOwnMessage(t, stays, vhost)
	}
}

func TestGroupsFailIndependently(t *testing.T) {
	t.Parallel()
	const count = 4
	cluster := brokertest.StartGroups(t, 5, count, "--cluster-election-timeout", "2s", "--cluster-rebalance-after", "0")
	addGroupHosts(t, cluster.Nodes[0], count)
	groups := cluster.AwaitGroups(t, count)

	t.Log("a killed node interrupts only the groups that it led, and its own clients")
	victim := cluster.Node(groups[0].Leader)
	var spared []hostClient
	for _, n := range cluster.Others(victim) {
		for _, g := range groups {
			if g.Leader != victim.Name {
				spared = append(spared, enterHost(t, n, "guest", hostOfGroup(g.Group)))
			}
		}
	}
	victim.Kill()
	for group := range count {
		storeInHost(t, cluster.Others(victim)[group], hostOfGroup(group))
	}
	after := cluster.AwaitGroups(t, count)
	for _, c := range spared {
		if err := c.store("later"); err != nil {
			t.Errorf("a client of another node and group was interrupted: %v\nbefore: %+v\nafter: %+v", err, groups, after)
		}
	}

	t.Log("a group serves without group 0, also after a restart of all nodes")
	var down []string
	survivor := -1
	for _, g := range groups[1:] {
		for keep := range 3 {
			pair := slices.Delete(votersOf(groups[0]), keep, keep+1)
			if len(slices.DeleteFunc(votersOf(g), func(name string) bool { return slices.Contains(pair, name) })) >= 2 {
				down, survivor = pair, g.Group
			}
		}
	}
	if survivor < 0 {
		t.Fatalf("all groups are on the same nodes: %+v", groups)
	}
	cluster.Kill()
	start := time.Now()
	for _, n := range cluster.Nodes {
		if !slices.Contains(down, n.Name) {
			n.Launch(t)
		}
	}
	for _, n := range cluster.Active() {
		wantOwnMessage(t, n, hostOfGroup(survivor))
		if waited := time.Since(start); waited < 5*time.Second {
			t.Errorf("the group served after %v, without waiting for the rights that only group 0 may know", waited)
		}
		brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a ready node", func() bool { return n.Probe("ready") == nil })
		if err := n.Request(http.MethodGet, "/api/health/checks/virtual-hosts", nil, nil); err == nil {
			t.Errorf("node %s reports all virtual hosts as running", n.Name)
		}
	}
	if err := cluster.Active()[0].Request(http.MethodPut, "/api/vhosts/new", nil, nil); err == nil || !strings.Contains(err.Error(), "503") {
		t.Errorf("a change without group 0: error %v", err)
	}
}

func TestRightsDefinitionsAndEventsCoverAllGroups(t *testing.T) {
	t.Parallel()
	const count = 3
	file := filepath.Join(t.TempDir(), "definitions.json")
	var hosts, queues, permissions []string
	for _, vhost := range []string{hostOfGroup(1), hostOfGroup(2), "/"} {
		hosts = append(hosts, fmt.Sprintf(`{"name": %q}`, vhost))
		queues = append(queues, fmt.Sprintf(`{"vhost": %q, "name": "defined", "durable": true}`, vhost))
		for _, user := range []string{"guest", "ann"} {
			permissions = append(permissions, fmt.Sprintf(`{"vhost": %q, "user": %q, "configure": ".*", "write": ".*", "read": ".*"}`, vhost, user))
		}
	}
	text := fmt.Sprintf(`{"users": [{"name": "guest", "password": "guest", "tags": ["administrator"]}, {"name": "ann", "password": "ann", "tags": []}],
		"vhosts": [%s], "queues": [%s], "permissions": [%s]}`, strings.Join(hosts, ","), strings.Join(queues, ","), strings.Join(permissions, ","))
	check(t, os.WriteFile(file, []byte(text), 0o600))
	cluster := brokertest.StartGroups(t, 3, count, "--definitions", file, "--cluster-election-timeout", "2s")
	first := cluster.Nodes[0]
	for group := 1; group < count; group++ {
		var shown struct{ Group int }
		untilAnswered(t, first, http.MethodGet, "/api/vhosts/"+hostOfGroup(group), nil, &shown)
		if shown.Group != group {
			t.Errorf("the definitions put %s into group %d", hostOfGroup(group), shown.Group)
		}
		untilAnswered(t, first, http.MethodGet, "/api/queues/"+hostOfGroup(group)+"/defined", nil, nil)
	}

	t.Log("events")
	listener := enterHost(t, first, "guest", "/")
	check(t, listener.QueueBind("q", "queue.created", "amq.rabbitmq.event", false, nil))
	other, declared := enterHost(t, first, "guest", hostOfGroup(2)), 0
	brokertest.Eventually(t, "an event of another group", func() bool {
		declared++
		if _, err := other.QueueDeclare(fmt.Sprint("watched-", declared), false, false, true, false, nil); err != nil {
			t.Fatal(err)
		}
		event, _, _ := listener.Get("q", true)
		return event.Headers["vhost"] == hostOfGroup(2)
	})

	t.Log("a withdrawn right holds as soon as the change is answered")
	for i, n := range cluster.Nodes {
		vhost := hostOfGroup(1 + i%2)
		c := enterHost(t, n, "ann", vhost)
		untilAnswered(t, first, http.MethodPut, "/api/permissions/"+vhost+"/ann", map[string]string{"configure": ".*", "write": "", "read": ".*"}, nil)
		if c.store("forbidden") == nil {
			t.Errorf("ann could still publish to %s through node %s", vhost, n.Name)
		}
	}
	connected := enterHost(t, first, "ann", hostOfGroup(2))
	untilAnswered(t, first, http.MethodDelete, "/api/users/ann", nil, nil)
	for _, n := range cluster.Nodes {
		if _, err := tryHost(n, "ann", hostOfGroup(1)); !errors.Is(err, amqp.ErrCredentials) {
			t.Errorf("a deleted user through node %s: error %v", n.Name, err)
		}
	}
	brokertest.Eventually(t, "the end of the deleted user's connection", connected.conn.IsClosed)
}

func TestChangesOfUsersDoNotWaitForAFrozenNode(t *testing.T) {
	t.Parallel()
	c := brokertest.StartGroups(t, 3, 2)
	groups := c.AwaitGroups(t, 2)
	leader := c.Node(groups[0].Leader)
	addGroupHosts(t, leader, 2)
	frozen := c.Nodes[slices.IndexFunc(c.Nodes, func(n *brokertest.Node) bool { return n != leader && n.Name != groups[1].Leader })]
	frozen.Signal(syscall.SIGSTOP)
	defer frozen.Signal(syscall.SIGCONT)
	for _, err := range []error{
		leader.Request(http.MethodPut, "/api/users/ann", map[string]string{"password": "ann", "tags": ""}, nil),
		leader.Request(http.MethodPut, "/api/permissions/"+hostOfGroup(1)+"/ann", fullAccess, nil),
	} {
		check(t, err)
	}
	if err := enterHost(t, leader, "ann", hostOfGroup(1)).store("in force"); err != nil {
		t.Error(err)
	}
}
