package admin

import (
	"net/http"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/monitor"
)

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
