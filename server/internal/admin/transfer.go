package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/monitor"
)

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
	return transfer{strings.TrimPrefix(to, monitor.NodePrefix)}, nil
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
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), changeTimeout)
	defer cancel()
	if err := r.api.Cluster.Transfer(ctx, t.to); err != nil {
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
