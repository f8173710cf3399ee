package mqtt

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// SessionView is a session as operators see it.
type SessionView struct {
	VHost, ClientID string
	// Connection is the connection's name, or empty if the client is offline. An offline session ends after ExpiresIn; 0 means never.
	Connection    string
	ExpiresIn     time.Duration
	Subscriptions []api.MQTTSubscription
	Queue         string // the session's own queue, or empty
	Messages      int    // messages in Queue
}

// RetainedView locates the retained message of a topic.
type RetainedView struct {
	VHost, Topic string
	Record       segment.LSN
}

func (v *SessionView) add(sub *subscription) {
	v.Subscriptions = append(v.Subscriptions, api.MQTTSubscription{VHost: v.VHost, ClientID: v.ClientID, Filter: sub.name(), QoS: int(sub.QoS)})
}

// SessionsIn lists the sessions of a virtual host, sorted by client identifier.
func (s *Server) SessionsIn(h *state.Host) []SessionView {
	var all []SessionView
	<-s.loaded
	s.tick() // the list must show the effect of an import or a deletion that has been answered
	now := s.broker.Now()
	s.eachSession(h.Leader().(*broker.VHost), func(one *session) {
		if one.listedLocked() {
			all = append(all, one.viewLocked(now))
		}
	})
	slices.SortFunc(all, func(a, b SessionView) int { return cmp.Compare(a.ClientID, b.ClientID) })
	all = slices.CompactFunc(all, func(a, b SessionView) bool { return a.ClientID == b.ClientID })
	owner := func(queue string) *SessionView {
		i, ok := slices.BinarySearchFunc(all, clientOf(queue), func(v SessionView, id string) int { return cmp.Compare(v.ClientID, id) })
		if !ok {
			return &SessionView{}
		}
		return &all[i]
	}
	bindings := make(map[*SessionView][]router.Binding)
	for b := range s.ownSubscriptions(h) {
		v := owner(b.Destination)
		bindings[v] = append(bindings[v], b)
	}
	for v, its := range bindings {
		for _, sub := range subscriptionsOf(its, queueName(v.ClientID, storedSuffix)) {
			v.add(sub)
		}
	}
	for q, length := range h.QueueLengths() {
		v := owner(q.Name)
		v.Queue, v.Messages = max(v.Queue, q.Name), v.Messages+length.Messages() // of two queues, qos1 is named
	}
	return all
}

// eachSession calls visit for the sessions of a virtual host, with the server's lock held. It releases the lock now and then, because the
// clients of all virtual hosts need it. A session that ends and begins again meanwhile may be visited twice.
func (s *Server) eachSession(vh *broker.VHost, visit func(*session)) {
	const atOnce = 256
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for key, one := range s.mu.sessions {
		if key.vhost == vh {
			visit(one)
		}
		if n++; n%atOnce == 0 {
			s.mu.Unlock()
			s.mu.Lock()
		}
	}
}

// viewLocked returns the parts of the view that are available under the server's lock. It includes only shared subscriptions.
func (s *session) viewLocked(now int64) SessionView {
	v := SessionView{VHost: s.key.vhost.Name, ClientID: s.key.name}
	if s.connectedLocked() {
		v.Connection = s.conn.Facts().Name()
	} else if s.expiresAt != never {
		v.ExpiresIn = time.Duration(max(s.expiresAt-now, 1)) * time.Millisecond
	}
	s.subscriptions.Lock()
	defer s.subscriptions.Unlock()
	for sub := range s.subscriptions.groups {
		v.add(sub)
	}
	return v
}

// ownSubscriptions yields the bindings of non-shared subscriptions.
func (s *Server) ownSubscriptions(h *state.Host) iter.Seq[router.Binding] {
	return func(yield func(router.Binding) bool) {
		inventory := h.Inventory()
		for b := range inventory.Bindings() {
			if b.Source == s.cfg.Exchange && b.DestinationKind == router.ToQueue && clientOf(b.Destination) != "" && !yield(b) {
				return
			}
		}
	}
}

// RetainedIn lists the retained messages of a virtual host, sorted by topic.
func (s *Server) RetainedIn(h *state.Host) (all []RetainedView) {
	<-s.loaded
	kept := s.topicsOf(h.Leader().(*broker.VHost))
	for from, more := "", true; more; more = from != "" {
		from = kept.scan("", from, func(topic string, record segment.LSN) { all = append(all, RetainedView{h.Name, topic, record}) })
	}
	return all
}
