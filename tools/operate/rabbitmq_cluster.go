package operate

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
)

const (
	// nodePrefix turns the name of a cluster's node into the form that RabbitMQ's tools expect.
	nodePrefix = "millrace@"
	singleNode = nodePrefix + "localhost"

	// awaitTimeout is how long the await commands wait without --timeout, and awaitEvery how often they ask.
	awaitTimeout = 2 * time.Minute
	awaitEvery   = 250 * time.Millisecond
	// joinTimeout replaces awaitTimeout for await_online_nodes.
	joinTimeout = 5 * time.Minute
	// startTimeout is how long wait and await_startup look for a broker that does not run yet.
	startTimeout = 10 * time.Second
)

var ctlCluster = []ctlCommand{
	{"cluster_status", "", "cluster status", "Cluster status of node $n ...", clusterStatus},
	{"quorum_status", "<queue>", "cluster status", "Status of quorum queue $1 on node $n ...", ofQueue(quorumStatus)},
	{"forget_cluster_node", "<node>", "cluster remove", "Removing node $1 from the cluster", changing(http.MethodDelete, "/api/cluster/members/$1", nil)},
	{"await_startup", "", "health", "", awaitReady},
	{"await_online_nodes", "<count>", "cluster status", "", awaitOnlineNodes},
	{"await_online_quorum_plus_one", "", "cluster status", "", awaitMayStop},
}

// cluster returns the view of the node that is asked, or nil if that is a single node.
func (c *ctl) cluster() (*api.ClusterStatus, error) {
	var v api.ClusterStatus
	err := c.get(&v, "cluster")
	if _, ok := errors.AsType[*refused](err); ok { // on a single node, the user needs no tag monitoring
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

// clusterStatus also answers without a leader, but then lacks what only a broker knows, such as the cluster's name and RabbitMQ's version.
func clusterStatus(c *ctl) error {
	v, err := c.cluster()
	if err != nil {
		return err
	}
	var overview object
	var nodes []object
	flags := []object{}
	if v == nil || v.Leader != "" {
		if err := c.get(&overview, "overview"); err != nil {
			return err
		}
		if err := c.get(&nodes, "nodes"); err != nil && v != nil { // on a single node, the command needs no tag monitoring
			return err
		}
		_ = c.get(&flags, "feature-flags") // the list stays empty for a user who may not read it
	}
	r := newClusterReport(v, overview, nodes)
	r.Flags = flags
	return c.answer(r.text(v), r)
}

// clusterReport is the result of cluster_status, with RabbitMQ's field names.
type clusterReport struct {
	Alarms      []object            `json:"alarms"`
	Name        string              `json:"cluster_name"`
	Tags        [0]string           `json:"cluster_tags"`
	Cores       map[string]float64  `json:"cpu_cores"`
	Members     []string            `json:"disk_nodes"`
	Flags       []object            `json:"feature_flags"`
	Listeners   map[string][]object `json:"listeners"`
	Maintenance map[string]string   `json:"maintenance_status"`
	Partitions  struct{}            `json:"partitions"`
	RAMNodes    [0]string           `json:"ram_nodes"`
	Running     []string            `json:"running_nodes"`
	Versions    map[string]object   `json:"versions"`
}

// newClusterReport takes a nil view for a single node.
func newClusterReport(v *api.ClusterStatus, overview object, nodes []object) *clusterReport {
	r := &clusterReport{
		Name: overview.text("cluster_name"), Alarms: []object{}, Versions: map[string]object{}, Cores: map[string]float64{},
		Listeners: map[string][]object{}, Maintenance: map[string]string{},
	}
	if v == nil {
		v = clusterOfOne()
		v.Members[0].Version, v.Members[0].DiskFull = overview.text("product_version"), len(nodes) > 0 && nodes[0].flag("disk_free_alarm")
	}
	r.Members, r.Running = memberNames(v, func(api.MemberStatus) bool { return true }), runningNodes(v)
	for _, m := range v.Members {
		if !m.Up || m.Role == api.RoleJoining {
			continue
		}
		name := nodePrefix + m.Name
		r.Versions[name] = object{"rabbitmq_version": overview["rabbitmq_version"], "product_version": m.Version, "rabbitmq_name": "Millrace", "erlang_version": "0"}
		r.Maintenance[name] = "not under maintenance"
		if m.DiskFull {
			r.Alarms = append(r.Alarms, resourceAlarm("disk", name))
		}
	}
	for _, node := range nodes {
		r.Cores[node.text("name")] = node.number("processors")
		if node.flag("mem_alarm") {
			r.Alarms = append(r.Alarms, resourceAlarm("memory", node.text("name")))
		}
	}
	for _, l := range listenersOf(overview) {
		r.Listeners[l.text("node")] = append(r.Listeners[l.text("node")], l)
	}
	return r
}

func (r *clusterReport) text(v *api.ClusterStatus) string {
	var versions, cores, maintenance, listeners, flags []string
	total := 0.0
	for _, name := range r.Running {
		versions = append(versions, name+": Millrace "+r.Versions[name].text("product_version"))
		cores = append(cores, fmt.Sprintf("Node: %s, available CPU cores: %.0f", name, r.Cores[name]))
		maintenance = append(maintenance, "Node: "+name+", status: "+r.Maintenance[name])
		listeners = append(listeners, listenerLines(r.Listeners[name], true)...)
		total += r.Cores[name]
	}
	for _, f := range r.Flags {
		flags = append(flags, "Flag: "+f.text("name")+", state: "+f.text("state"))
	}
	basics := []string{"Cluster name: " + cmp.Or(r.Name, "(unknown)"), fmt.Sprintf("Total CPU cores available cluster-wide: %.0f", total)}
	if v != nil && v.Leader == "" {
		basics = append(basics, "Leader: (none)")
	} else if v != nil {
		basics = append(basics, "Leader: "+nodePrefix+v.Leader, fmt.Sprint("Nodes that may still fail: ", v.MayFail))
	}
	return joinSections(
		section("Basics", basics), section("Cluster Tags", nil), section("Disk Nodes", r.Members), section("Running Nodes", r.Running),
		section("Versions", versions), section("CPU Cores", cores), section("Maintenance status", maintenance), section("Alarms", alarmLines(r.Alarms)),
		section("Network Partitions", nil), section("Listeners", listeners), section("Feature flags", flags),
	)
}

// quorumStatus has the same rows for every queue, because all queues share one log.
func quorumStatus(c *ctl) error {
	v, err := c.cluster()
	if err != nil {
		return err
	}
	v = cmp.Or(v, clusterOfOne())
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
	return c.await(awaitTimeout, "this node to be ready", func(v *api.ClusterStatus) bool { return v.Ready })
}

func awaitMayStop(c *ctl) error {
	c.announce(fmt.Sprintf("Will wait for a quorum + 1 of nodes to be online for all quorum queues and streams for %.0f seconds...", c.limit(awaitTimeout).Seconds()))
	err := c.await(awaitTimeout, "enough other nodes to catch up and form a majority", func(v *api.ClusterStatus) bool { return v.MayStop })
	if own, _ := c.nodeNames(); err != nil || own != singleNode {
		return err
	}
	text := onlyIf(!c.isQuiet(), "Target node seems to be the only one in a single node cluster, the command does not apply")
	return c.answer(text, object{"result": "ok", "message": "Target node " + onlyNode})
}

func awaitOnlineNodes(c *ctl) error {
	want, err := strconv.Atoi(c.args[0])
	if err != nil {
		return invalid("%s is not a number", c.args[0])
	}
	c.announce(c.expand(fmt.Sprintf("Will wait for at least $1 nodes to join the cluster of $n. Timeout: %.0f seconds.", c.limit(joinTimeout).Seconds())))
	return c.await(joinTimeout, fmt.Sprint(want, " nodes to be online"), func(v *api.ClusterStatus) bool { return len(runningNodes(v)) >= want })
}

// clusterOfOne describes a single node that answers.
func clusterOfOne() *api.ClusterStatus {
	return &api.ClusterStatus{
		Leader: "localhost", Ready: true, MayStop: true, Members: []api.MemberStatus{{Name: "localhost", Role: api.RoleLeader, Up: true}},
	}
}

// await waits until the cluster meets a condition, for --timeout or else for standard.
func (c *ctl) await(standard time.Duration, what string, met func(*api.ClusterStatus) bool) error {
	timeout := c.timeout(standard)
	for {
		v, err := c.cluster()
		answer, ok := errors.AsType[*refused](err)
		changesRole := ok && answer.status == http.StatusServiceUnavailable
		if !changesRole && (err != nil || met(cmp.Or(v, clusterOfOne()))) {
			return err
		}
		select {
		case <-time.After(awaitEvery):
		case <-timeout:
			return failed(codeTimeout, "timed out after %v waiting for %s", c.limit(standard), what)
		case <-c.Done():
			return c.Err()
		}
	}
}

// limit returns --timeout, or else standard. It is negative if there is no limit.
func (c *ctl) limit(standard time.Duration) time.Duration {
	if c.flags.timeout == "infinity" {
		return -time.Second
	}
	if seconds, err := strconv.ParseInt(c.flags.timeout, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	return standard
}

// timeout starts a timer for [ctl.limit]. The channel is nil if there is no limit.
func (c *ctl) timeout(standard time.Duration) <-chan time.Time {
	if limit := c.limit(standard); limit >= 0 {
		return time.After(limit)
	}
	return nil
}
