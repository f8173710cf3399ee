package main

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
)

// The steps by which nodes leave and join.

// removeNode removes a running or stopped member from the cluster, and empties its data folder. A running node must exit by itself.
func (r *run) removeNode(victim *node) {
	if !r.ok() {
		return
	}
	r.note("remove node %s", victim)
	running, via := victim.watcher != nil, r.anyOf(r.others(victim)...)
	if running {
		victim.watcher.expected.Store(true)
	}
	r.await("node "+victim.Name+" to be removed", func(ctx context.Context) error {
		_, err := via.Request(ctx, http.MethodDelete, "/api/cluster/members/"+victim.Name, "")
		if err == nil {
			return nil
		}
		s, statusErr := via.Status(ctx)
		switch {
		case statusErr != nil || s.Leader == "":
		case s.Leader == victim.Name: // the leader of group 0 cannot be removed
			_, statusErr = via.Request(ctx, http.MethodPost, "/api/cluster/transfer", "")
		case !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == victim.Name && m.Role != api.RoleJoining }):
			return nil // an earlier attempt has succeeded without an answer
		}
		return errors.Join(err, statusErr)
	})
	if running {
		r.awaitExit(victim, 1)
	}
	victim.removed.Store(true)
	r.members = r.others(victim)
	r.erase(victim, victim.Dir)
	r.awaitService()
}

// addNodes starts all removed nodes, whose data folders are empty.
func (r *run) addNodes() {
	r.members = slices.Clone(r.all)
	for _, n := range r.all {
		if n.removed.Swap(false) {
			r.start(n)
		}
	}
}

// keepSpareNode adds nodes if a removal would leave too few for a group.
func (r *run) keepSpareNode() {
	if len(r.members) == voters {
		r.addNodes()
		r.awaitHealthy()
	}
}

// runningNode picks a member that runs.
func (r *run) runningNode() *node {
	running := slices.DeleteFunc(slices.Clone(r.members), func(n *node) bool { return n.watcher == nil })
	if len(running) == 0 { // the run has failed, so no step will use the node
		return r.members[0]
	}
	return running[r.rounds%len(running)]
}
