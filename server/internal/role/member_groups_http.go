package role

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/admin/metrics"
	"github.com/millrace-mq/millrace/server/internal/cluster/replicas"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

// groupWait is how long a request that any group can answer waits for one whose leader is not serving yet.
const groupWait = 500 * time.Millisecond

// groupAPI is the cluster as the API of one group sees it.
type groupAPI struct {
	*replicas.Set
	group int
}

// Transfer implements admin.Cluster.
func (g groupAPI) Transfer(ctx context.Context, to string) error {
	return g.Set.Transfer(ctx, g.group, to)
}

// groupLeaders reaches the APIs of all groups.
type groupLeaders struct {
	member *member
	router *admin.Router
	// missed says that a group's last request has timed out. The next ones do not wait while the group has no leader.
	missed [groupdir.Max]atomic.Bool
}

// Count implements admin.Groups.
func (l *groupLeaders) Count() int { return l.member.groups.Count() }

// Ask implements admin.Groups.
func (l *groupLeaders) Ask(w http.ResponseWriter, r *http.Request, group int, operator bool) {
	m, client := l.member, relay.ClientOf(r)
	if client.Part = true; operator {
		client.Protocol = relay.Operator
	}
	if name, _ := m.groups.Leader(group); name == "" && l.missed[group].Load() {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestWait)
	defer cancel()
	if taken, _ := m.offerRequest(ctx, w, r, client, group, nil); r.Context().Err() == nil {
		l.missed[group].Store(!taken)
	}
}

// groupFor returns the group that must answer a request according to a copy of the directory, or admin.AnyGroup.
func (l *groupLeaders) groupFor(r *http.Request, control *access.Control) int {
	var directory *access.State
	if control != nil {
		directory = control.State()
	}
	if group := l.router.Group(r, directory); group < l.Count() {
		return group
	}
	return admin.AnyGroup // which refuses the request
}

// offerToAny offers a request to each group's leader in turn. If none accepts it, it waits for group 0.
func (m *member) offerToAny(ctx context.Context, w http.ResponseWriter, r *http.Request, client relay.Client) (taken bool, err error) {
	for group := range m.groups.Count() {
		if name, _ := m.groups.Leader(group); name == "" {
			continue
		}
		once, cancel := context.WithTimeout(ctx, groupWait)
		taken, err = m.offerRequest(once, w, r, client, group, cancel)
		cancel()
		if taken {
			return true, err
		}
	}
	return m.offerRequest(ctx, w, r, client, 0, nil)
}

// access returns this node's copy of the users, or nil.
func (m *member) access() *access.Control {
	if m.groups.Count() > 1 {
		return m.directory.Control()
	}
	return m.groups.Node(0).Access()
}

// withOtherTerms calls write with the metrics of the other groups that this node leads. Their terms stay open until it returns.
func (m *member) withOtherTerms(own int, w http.ResponseWriter, r *http.Request, write func(others []*metrics.Handler)) {
	var enter func(rest []*term, entered []*metrics.Handler)
	enter = func(rest []*term, entered []*metrics.Handler) {
		if len(rest) == 0 {
			write(entered)
			return
		}
		inside := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { enter(rest[1:], append(entered, rest[0].metrics)) })
		if rest[0].group == own || !rest[0].answer(inside, w, r) {
			enter(rest[1:], entered)
		}
	}
	enter(m.terms(), nil)
}
