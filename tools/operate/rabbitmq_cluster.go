package operate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/terminal"
)

const (
	// nodePrefix turns the name of a cluster's node into the form that RabbitMQ's tools expect.
	nodePrefix = "millrace@"
	singleNode = nodePrefix + "localhost"

	// awaitTimeout is how long the await commands wait without --timeout, and awaitEvery how often they ask.
	awaitTimeout = 2 * time.Minute
	awaitEvery   = 250 * time.Millisecond
	// startTimeout is how long wait and await_startup look for a broker that does not run yet.
	startTimeout = 10 * time.Second
)

var ctlCluster = []ctlCommand{
	{"cluster_status", "", "cluster status", "Cluster status of node $n ...", clusterStatus},
	{"quorum_status", "<queue>", "cluster status", "Status of quorum queue $1 on node $n ...", quorumStatus},
	{"forget_cluster_node", "<node>", "cluster remove", "Removing node $1 from the cluster", changing(http.MethodDelete, "/api/cluster/members/$1", nil)},
	{"await_startup", "", "health", "", awaitReady},
	{"await_online_nodes", "<count>", "cluster status", "", awaitOnlineNodes},
	{"await_online_quorum_plus_one", "", "cluster status", "", awaitMayStop},
}

// cluster returns the view of the node that is asked, or nil if that is a single node.
func (c *ctl) cluster() (*api.ClusterStatus, error) {
	var v api.ClusterStatus
	err := c.get(&v, "cluster")
	if _, ok := errors.AsType[*refused](err); ok { // a single node may be of an older version, and needs no tag monitoring
		var overview object
		if c.get(&overview, "overview") == nil && overview.text("node") == singleNode {
			return nil, nil
		}
	}
	if err != nil || v.Cluster == "" && v.Role == api.RoleLeader {
		return nil, err
	}
	return &v, nil
}

// nodeNames returns the names of the node that is asked and of its leader, for banners. The command itself reports failures.
func (c *ctl) nodeNames() (own, leader string) {
	if c.own == "" {
		c.own, c.leader = singleNode, singleNode
		if v, _ := c.cluster(); v != nil {
			c.own, c.leader = nodePrefix+v.Node, nodePrefix+cmp.Or(v.Leader, v.Node)
		}
	}
	return c.own, c.leader
}

// memberNames lists the members that pass, each name once. Peers that have not joined are not members.
func memberNames(v *api.ClusterStatus, pass func(api.MemberStatus) bool) []string {
	all := []string{}
	for _, m := range v.Members {
		if m.Role != api.RoleJoining && pass(m) {
			all = append(all, nodePrefix+m.Name)
		}
	}
	return slices.Compact(all)
}

func runningNodes(v *api.ClusterStatus) []string {
	return memberNames(v, func(m api.MemberStatus) bool { return m.Up })
}

// clusterStatus also answers without a leader, but then lacks what only a broker knows: the cluster's name and RabbitMQ's version.
func clusterStatus(c *ctl) error {
	v, err := c.cluster()
	if err != nil {
		return err
	}
	var overview, leader object
	switch {
	case v == nil:
		err = c.get(&overview, "overview")
	case v.Leader != "":
		if err = c.get(&overview, "overview"); err == nil {
			leader, err = c.node(c)
		}
	}
	if err != nil {
		return err
	}
	r := newClusterReport(v, overview, leader)
	if c.flags.formatter == "json" {
		return json.NewEncoder(c.streams.Out).Encode(r)
	}
	_, err = io.WriteString(c.streams.Out, r.text(v))
	return err
}

// clusterReport is the result of cluster_status, with RabbitMQ's field names.
type clusterReport struct {
	Alarms     []object          `json:"alarms"`
	Name       string            `json:"cluster_name"`
	Members    []string          `json:"disk_nodes"`
	Partitions struct{}          `json:"partitions"`
	RAMNodes   [0]string         `json:"ram_nodes"`
	Running    []string          `json:"running_nodes"`
	Versions   map[string]object `json:"versions"`
}

// newClusterReport takes a nil view for a single node.
func newClusterReport(v *api.ClusterStatus, overview, leader object) *clusterReport {
	r := &clusterReport{Name: overview.text("cluster_name"), Alarms: []object{}, Versions: map[string]object{}}
	if v == nil {
		r.Members, r.Running = []string{singleNode}, []string{singleNode}
		r.Versions[singleNode] = object{"rabbitmq_version": overview.at("rabbitmq_version")}
		return r
	}
	r.Members, r.Running = memberNames(v, func(api.MemberStatus) bool { return true }), runningNodes(v)
	alarm := func(resource, node string) {
		r.Alarms = append(r.Alarms, object{"type": "resource_limit", "resource": resource, "node": node})
	}
	for _, m := range v.Members {
		if !m.Up || m.Role == api.RoleJoining {
			continue
		}
		r.Versions[nodePrefix+m.Name] = object{"rabbitmq_version": overview.at("rabbitmq_version"), "product_version": m.Version}
		if m.DiskFull {
			alarm("disk", nodePrefix+m.Name)
		}
	}
	if leader.flag("mem_alarm") {
		alarm("memory", leader.text("name"))
	}
	return r
}

func (r *clusterReport) text(v *api.ClusterStatus) string {
	basics := []string{"Cluster name: " + cmp.Or(r.Name, "(unknown)")}
	if v != nil && v.Leader == "" {
		basics = append(basics, "Leader: (none)")
	} else if v != nil {
		basics = append(basics, "Leader: "+nodePrefix+v.Leader, fmt.Sprint("Nodes that may still fail: ", v.MayFail))
	}
	sections := []string{section("Basics", basics), section("Disk Nodes", r.Members), section("Running Nodes", r.Running)}
	if v != nil {
		var versions, alarms []string
		for _, name := range r.Running {
			versions = append(versions, name+": Millrace "+r.Versions[name].text("product_version"))
		}
		titles := map[string]string{"disk": "Free disk space", "memory": "Memory"}
		for _, a := range r.Alarms {
			alarms = append(alarms, titles[a.text("resource")]+" alarm on node "+a.text("node"))
		}
		sections = append(sections, section("Versions", versions), section("Alarms", alarms))
	}
	return strings.Join(append(sections, section("Network Partitions", nil)), "\n")
}

func section(title string, lines []string) string {
	if len(lines) == 0 {
		lines = []string{"(none)"}
	}
	text := title + "\n\n"
	for _, line := range lines {
		text += terminal.Safe(line) + "\n"
	}
	return text
}

// quorumStatus has the same rows for every queue, because all queues share one log.
func quorumStatus(c *ctl) error {
	v, err := c.cluster()
	if err != nil {
		return err
	}
	if v == nil {
		v = &api.ClusterStatus{Leader: "localhost", Members: []api.MemberStatus{{Name: "localhost", Role: api.RoleLeader, Up: true}}}
	}
	if v.Leader != "" {
		if err := c.get(nil, "queues", c.flags.vhost, c.args[0]); err != nil {
			return err
		}
	}
	var rows []object
	for _, m := range v.Members {
		if m.Role == api.RoleJoining {
			continue
		}
		state, membership := string(m.Role), "voter"
		if m.Role == api.RoleLearner {
			state, membership = "follower", "promotable"
		}
		if !m.Up {
			state = "noproc"
		}
		rows = append(rows, object{"Node Name": nodePrefix + m.Name, "Raft State": state, "Membership": membership, "Term": v.Term, "Lag": m.Lag})
	}
	c.args = nil // table would take them for columns
	return c.table(rows, "Node Name", "Raft State", "Membership", "Term", "Lag")
}

func awaitReady(c *ctl) error {
	return c.await("this node to be ready", func(v *api.ClusterStatus) bool { return v.Ready })
}

func awaitMayStop(c *ctl) error {
	return c.await("enough other nodes to catch up and form a majority", func(v *api.ClusterStatus) bool { return v.MayStop })
}

func awaitOnlineNodes(c *ctl) error {
	want, err := strconv.Atoi(c.args[0])
	if err != nil {
		return failed(codeUsage, "Error (argument validation): %s is not a number", c.args[0])
	}
	return c.await(fmt.Sprint(want, " nodes to be online"), func(v *api.ClusterStatus) bool { return len(runningNodes(v)) >= want })
}

// await waits until a cluster meets a condition. A single node only has to answer.
func (c *ctl) await(what string, met func(*api.ClusterStatus) bool) error {
	timeout, limit := c.timeout(awaitTimeout)
	for {
		v, err := c.cluster()
		answer, ok := errors.AsType[*refused](err)
		changesRole := ok && answer.status == http.StatusServiceUnavailable
		if !changesRole && (v == nil || met(v)) {
			return err
		}
		select {
		case <-time.After(awaitEvery):
		case <-timeout:
			return failed(codeTimeout, "timed out after %v waiting for %s", limit, what)
		case <-c.Done():
			return c.Err()
		}
	}
}

// timeout starts a timer for --timeout, or else for standard. The channel is nil if there is no limit.
func (c *ctl) timeout(standard time.Duration) (<-chan time.Time, time.Duration) {
	limit := standard
	if seconds, err := strconv.ParseInt(c.flags.timeout, 10, 32); err == nil {
		limit = time.Duration(seconds) * time.Second
	}
	var timeout <-chan time.Time
	if limit >= 0 && c.flags.timeout != "infinity" {
		timeout = time.After(limit)
	}
	return timeout, limit
}
