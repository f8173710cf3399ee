package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/cluster"
)

// Cluster is the part of a [cluster.Node] that the API uses. Its status covers all groups, and Transfer is that of the API's own.
type Cluster interface {
	monitor.Cluster
	Transfer(ctx context.Context, to string) error
	Remove(ctx context.Context, name string) error
}

const (
	nodePath   = "/api/nodes/{node}"
	memoryPath = "/api/nodes/{node}/memory"
	memberPath = "/api/cluster/members/{node}"

	// changeTimeout limits the wait for a removal. The cluster limits that for a transfer.
	changeTimeout = 15 * time.Second
)

var errSingleNode = &failure{http.StatusConflict, "single_node", "this broker is a single node: it was started without --cluster-peers"}

// clusterView is a cluster's status with the lists that are derived from it.
type clusterView struct {
	api.ClusterStatus
	joined          []api.MemberStatus // one for each name, without the peers that have not joined
	members, online []string           // their names in RabbitMQ's form
}

// cluster returns the status of the cluster, or of a single node as a cluster of one. It is read once for each request, since a list
// may need it for each of 100,000 queues.
func (r *request) cluster() *clusterView {
	if r.view != nil {
		return r.view
	}
	if r.api.Cluster != nil {
		r.view = newClusterView(r.api.Cluster.Status())
	} else {
		r.view = newClusterView(r.api.singleNodeStatus())
	}
	return r.view
}

func newClusterView(s api.ClusterStatus) *clusterView {
	v := &clusterView{ClusterStatus: s, members: []string{}, online: []string{}}
	v.joined = slices.DeleteFunc(monitor.Peers(&s), func(m api.MemberStatus) bool { return m.Role == api.RoleJoining })
	for _, m := range v.joined {
		v.members = append(v.members, monitor.NodePrefix+m.Name)
		if m.Up {
			v.online = append(v.online, monitor.NodePrefix+m.Name)
		}
	}
	return v
}

// singleNodeStatus has no cluster id and no term. The node may stop, because no other node depends on it.
func (a *API) singleNodeStatus() api.ClusterStatus {
	name, alarms := strings.TrimPrefix(broker.NodeName, monitor.NodePrefix), a.Broker.Alarms()
	return api.ClusterStatus{
		Node: name, Role: api.RoleLeader, Leader: name, Committed: uint64(a.Broker.Synced()), Ready: true, MayStop: true,
		Members: []api.MemberStatus{{
			Name: name, Role: api.RoleLeader, Up: true, CaughtUp: true, Version: a.Version,
			DiskFree: alarms.Figures().DiskFree, DiskFull: alarms.Active()&alarm.Disk != 0,
		}},
	}
}

// nodeName is the name of the node that answers, in RabbitMQ's form.
func (r *request) nodeName() string {
	if r.api.Cluster == nil {
		return broker.NodeName
	}
	return monitor.NodePrefix + r.cluster().Node
}

// showCluster adds the groups' virtual hosts and the process id to the status. The os_pid of /api/nodes is the leader's, and useless
// on another machine.
func showCluster(r *request) (any, error) {
	status := r.cluster().ClusterStatus
	groups := slices.Clone(status.Groups)
	for i := range groups {
		groups[i].VHosts = []string{}
	}
	if s := r.api.directory(); s != nil && groups != nil {
		for v := range s.VHosts() {
			for shard, group := range v.Groups() {
				name := v.Name
				if v.Shards != nil {
					name = schema.ShardName(name, shard)
				}
				if group < len(groups) {
					groups[group].VHosts = append(groups[group].VHosts, name)
				}
			}
		}
	}
	status.Groups, status.PID = groups, os.Getpid()
	return status, nil
}

func removeMember(r *request) (any, error) {
	if r.api.Cluster == nil {
		return nil, errSingleNode
	}
	name := strings.TrimPrefix(r.names["node"], monitor.NodePrefix)
	r.api.Logger.Info("node removal requested", "member", name, "user", r.user.Name)
	ctx, cancel := context.WithTimeout(r.Context(), changeTimeout)
	defer cancel()
	switch err := r.api.Cluster.Remove(ctx, name); {
	case errors.Is(err, cluster.ErrLeaving):
		return object{"leaving": name}, nil
	case err != nil:
		return nil, changeFailure(err)
	}
	return done{}, nil
}

// changeFailure tells a refusal, which changed nothing, from a failure whose outcome is unknown.
func changeFailure(err error) *failure {
	if errors.Is(err, cluster.ErrRefused) {
		return &failure{http.StatusConflict, "refused", err.Error()}
	}
	return &failure{http.StatusServiceUnavailable, "outcome_unknown", err.Error() + "; check 'millrace cluster status' before trying again"}
}

// transfer is an authorized request to hand leadership to a node, or to the best one if the name is empty.
type transfer struct{ to string }

// deferredKey is the context key for the *func() in which a transfer leaves its work.
type deferredKey struct{}

// IsTransfer reports whether a request asks for a transfer of leadership. Its answer comes after the leader's term has ended.
func IsTransfer(r *http.Request) bool {
	if r.Method != post {
		return false
	}
	segments, _ := split(r.URL.EscapedPath()) // a malformed path has none
	return slices.Equal(segments, []string{"api", "cluster", "transfer"})
}

// Defer splits a transfer of leadership in two, because a transfer closes the broker, and the broker's owner waits for all requests
// before it does that. The API only authorizes the returned request. The caller then releases the broker and calls finish, which runs
// the transfer and writes the answer. For any other request, finish does nothing.
func Defer(r *http.Request) (_ *http.Request, finish func()) {
	work := func() {}
	if !IsTransfer(r) {
		return r, work
	}
	return r.WithContext(context.WithValue(r.Context(), deferredKey{}, &work)), func() { work() }
}

func transferLeadership(r *request, b *body) (any, error) {
	to, group := b.text("node"), b.number("group", 0)
	switch {
	case b.fault != nil:
		return nil, b.fault
	case r.api.Cluster == nil:
		return nil, errSingleNode
	case group != int64(r.api.Group):
		return nil, cmp.Or[error](r.api.checkGroup(group), errOtherGroup)
	}
	return transfer{strings.TrimPrefix(r.resolveNode(to), monitor.NodePrefix)}, nil
}

// start runs the transfer, or leaves it to the caller of [Defer].
func (t transfer) start(w http.ResponseWriter, r *request) {
	if work, ok := r.Context().Value(deferredKey{}).(*func()); ok {
		*work = func() { t.run(w, r) }
	} else {
		t.run(w, r)
	}
}

// run must not use the broker. It ignores the end of the request's context, which the end of the term may cause.
func (t transfer) run(w http.ResponseWriter, r *request) {
	r.api.Logger.Info("leadership transfer requested", "to", t.to, "user", r.user.Name)
	if err := r.api.Cluster.Transfer(context.WithoutCancel(r.Context()), t.to); err != nil {
		reply(w, changeFailure(err))
		return
	}
	s := r.api.Cluster.Status()
	answer := api.Transfer{Leader: s.Leader}
	if r.api.Group < len(s.Groups) {
		answer = api.Transfer{Leader: s.Groups[r.api.Group].Leader, Group: new(r.api.Group)}
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer) // the client may have gone
}

// quorumStatus lists the replicas of a quorum queue. The queues of a group share its log, so an index is a record number.
func quorumStatus(r *request) (any, error) {
	q, err := r.queue()
	if err != nil {
		return nil, err
	}
	if !q.Quorum {
		return &failure{http.StatusServiceUnavailable, "", object{"status": "failed", "reason": "classic_queue_not_supported"}}, nil
	}
	s, all := r.replicas(), []object{}
	for _, m := range s.joined {
		state, membership := "follower", "voter"
		switch {
		case !m.Up:
			state = "noproc"
		case m.Role == api.RoleLeader:
			state = "leader"
		case m.Role == api.RoleLearner:
			membership = "promotable"
		}
		o := object{"Node Name": monitor.NodePrefix + m.Name, "Raft State": state, "Membership": membership, "Term": s.Term}
		if r.user.MayMonitor() { // record numbers reveal the traffic of other virtual hosts
			for _, name := range []string{"Last Log Index", "Last Written", "Last Applied", "Commit Index"} {
				o[name] = s.Committed - min(m.Lag, s.Committed)
			}
		}
		all = append(all, o)
	}
	return all, nil
}
