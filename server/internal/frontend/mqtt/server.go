package mqtt

import (
	"cmp"
	"container/heap"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Server holds the state that connections share: sessions, retained messages and timers. It is safe for concurrent use.
type Server struct {
	cfg    Config
	broker *broker.Broker
	logger *slog.Logger

	mu struct {
		sync.Mutex
		sessions  map[sessionKey]*session
		groups    map[sessionKey]int // member counts of shared subscriptions, by virtual host and queue
		conns     int
		peakConns int // peak number of connections
		stopped   bool
		due       dueSessions
		timer     *time.Timer // fires when the first session is due
		working   sync.WaitGroup
	}
	retained sync.Map // *broker.VHost to *topics
	writers  sync.Pool

	parking parking
	sys     sys

	// Counters since the start time, started, which is in ms.
	started                         int64
	takeovers, connections, dropped atomic.Uint64
	received, sent                  traffic
	dropLoggedAt                    atomic.Int64 // when a dropped message was last logged, in ms
}

type sessionKey struct{ vhost, name string }

// New returns a server with the stored client state loaded. It must be called before any client is served.
func New(cfg Config, b *broker.Broker) (*Server, error) {
	cfg = cfg.WithDefaults()
	s := &Server{cfg: cfg, broker: b, logger: cfg.Logger, started: b.Now()}
	s.sys.listeners, s.sys.loads, s.sys.madeAt = make(map[*conn]struct{}), make(map[string]*load), s.started
	s.mu.sessions, s.mu.groups = make(map[sessionKey]*session), make(map[sessionKey]int)
	b.WatchClientState(schema.MQTTRetained, func(vh *broker.VHost, key string, record segment.LSN) { s.topicsOf(vh).set(key, record) })
	for _, host := range b.Hosts() {
		if err := s.restore(b.VHost(host.Name)); err != nil {
			return nil, fmt.Errorf("sessions of MQTT in virtual host %q: %w", host.Name, err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setTimerLocked()
	return s, nil
}

func (s *Server) topicsOf(vh *broker.VHost) *topics {
	if found, ok := s.retained.Load(vh); ok {
		return found.(*topics)
	}
	found, _ := s.retained.LoadOrStore(vh, &topics{})
	return found.(*topics)
}

// restore loads the stored client state of a virtual host.
func (s *Server) restore(vh *broker.VHost) error {
	type kept struct {
		key    string
		record segment.LSN
	}
	var all []kept
	vh.Queues.Lock()
	for key, record := range vh.EachState {
		if schema.PrefixOf(key).Owner() == schema.MQTT {
			all = append(all, kept{key, record})
		}
	}
	vh.Queues.Unlock()
	slices.SortFunc(all, func(a, b kept) int { return cmp.Compare(a.record, b.record) }) // read the log sequentially
	view := s.broker.NewView()
	defer view.Release()
	now := s.broker.Now()
	known := func(id string) *session { // packet identifiers may precede their session
		key := sessionKey{vh.Name, id}
		if s.mu.sessions[key] == nil {
			s.mu.sessions[key] = &session{key: key}
		}
		return s.mu.sessions[key]
	}
	for _, k := range all {
		key, record := k.key, k.record
		if schema.PrefixOf(key) == schema.MQTTRetained {
			s.topicsOf(vh).set(key, record)
			continue
		}
		kind, id, packet := parseStateKey(key)
		switch one := known(id); kind {
		case schema.MQTTReceived:
			one.received = append(one.received, packet)
		case schema.MQTTClaimed:
			one.claimed = append(one.claimed, packet)
		case schema.MQTTReleased:
			one.released = append(one.released, packet)
		default:
			if err := view.Read(record, func(r segment.Record) error {
				_, value, _, err := state.StateValue(r)
				if err == nil && kind == schema.MQTTSession {
					err = one.read(value)
				} else if err == nil {
					err = one.readGroups(value)
				}
				return err
			}); err != nil {
				return fmt.Errorf("session %q: %w", id, err)
			}
		}
	}
	for key, one := range s.mu.sessions {
		if key.vhost != vh.Name {
			continue
		}
		one.away(now)
		heap.Push(&s.mu.due, one)
		for sub := range one.subscriptions.groups {
			s.mu.groups[groupKey(vh.Name, sub)]++
		}
	}
	s.dropOrphanedQueues(vh)
	return nil
}

// dropOrphanedQueues deletes the session and group queues that a crash has orphaned.
func (s *Server) dropOrphanedQueues(vh *broker.VHost) {
	vh.Topology.RLock()
	var left []*queue.Queue
	for name, q := range vh.Topology.Router.Queues() {
		owned := s.mu.groups[sessionKey{vh.Name, name}] > 0
		if id := clientOf(name); id != "" {
			owned = s.mu.sessions[sessionKey{vh.Name, id}] != nil
		} else if !strings.HasPrefix(name, groupPrefix) {
			continue
		}
		if owned {
			continue
		}
		for b := range vh.Topology.Router.BindingsTo(router.ToQueue, name) {
			if _, ours := b.Arguments[argumentOptions]; ours {
				left = append(left, q)
				break
			}
		}
	}
	vh.Topology.RUnlock()
	for _, q := range left {
		vh.DeleteIf(q, func() bool { return q.Consumers() == 0 })
	}
}

// countConnection adjusts the number of open connections.
func (s *Server) countConnection(by int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.conns += by
	s.mu.peakConns = max(s.mu.peakConns, s.mu.conns)
}

// Stop refuses new sessions, and stops expiring sessions and publishing delayed wills. It does not wait.
func (s *Server) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.stopped = true
	if s.mu.timer != nil {
		s.mu.timer.Stop()
	}
}

// Wait waits for the work that the timer has begun. The caller must have waited for the connections to close.
func (s *Server) Wait() {
	s.mu.working.Wait()
	s.parking.close()
}

// Sessions returns the number of sessions, and how many of them are connected.
func (s *Server) Sessions() (all, connected int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.mu.sessions {
		if one.conn != nil && one.conn != housekeeping {
			connected++
		}
	}
	return len(s.mu.sessions), connected
}

// Takeovers returns how many connections were replaced by another with the same client identifier.
func (s *Server) Takeovers() uint64 { return s.takeovers.Load() }

// Retained returns the number of retained messages.
func (s *Server) Retained() (n int) {
	s.retained.Range(func(of, found any) bool {
		if vh := of.(*broker.VHost); s.broker.VHost(vh.Name) == vh {
			n += found.(*topics).len()
		} else {
			s.retained.Delete(vh)
		}
		return true
	})
	return n
}

// enter attaches a connection to its client's session. It first closes the session's current connection and waits for it.
// present reports that an existing session continues. If fresh is set, the session is new and before is the one it replaces.
func (s *Server) enter(c *conn, id string, fresh bool) (one *session, before *session, present bool, err error) {
	key := sessionKey{c.Client.VHost().Name, id}
	for {
		s.mu.Lock()
		if s.mu.stopped {
			s.mu.Unlock()
			return nil, nil, false, frontend.ErrEnd
		}
		found := s.mu.sessions[key]
		if found == nil || found.conn == nil {
			if found != nil {
				s.mu.due.remove(found)
				s.setTimerLocked()
			}
			if one = found; found == nil || fresh {
				one, before = &session{key: key}, found
			}
			one.conn = c
			s.mu.sessions[key] = one
			s.mu.Unlock()
			return one, before, found != nil && !fresh, nil
		}
		if found.left == nil {
			found.left = make(chan struct{})
		}
		left, other := found.left, found.conn
		s.mu.Unlock()
		if other != housekeeping {
			c.takeOver(other, id, fresh)
		}
		<-left
	}
}

// renew replaces a connection's session with an empty one.
func (s *Server) renew(ended *session) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := &session{key: ended.key, conn: ended.conn, left: ended.left}
	s.mu.sessions[one.key] = one
	return one
}

// leave detaches a session from a connection that ended at time now.
func (s *Server) leave(one *session, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	one.away(now)
	s.leaveLocked(one, one.expiry == 0)
}

// leaveLocked makes the session available to other connections, or deletes it if it has ended.
func (s *Server) leaveLocked(one *session, ended bool) {
	if one.left != nil {
		close(one.left)
		one.left = nil
	}
	if one.conn = nil; ended {
		delete(s.mu.sessions, one.key)
		return
	}
	heap.Push(&s.mu.due, one)
	s.setTimerLocked()
}

// housekeeping is a placeholder connection that owns a session while the server itself works on it.
var housekeeping = &conn{}

// setTimerLocked sets the timer to fire when the first session is due.
func (s *Server) setTimerLocked() {
	if len(s.mu.due) == 0 || s.mu.stopped || s.mu.due[0].due == never {
		return
	}
	wait := time.Duration(max(0, min(s.mu.due[0].due-s.broker.Now(), longestWait))) * time.Millisecond
	if s.mu.timer == nil {
		s.mu.timer = time.AfterFunc(wait, s.tick)
	} else {
		s.mu.timer.Reset(wait)
	}
}

// longestWait caps the timer, in ms, so that it fits in a time.Duration.
const longestWait = 24 * 60 * 60 * 1000

// tick publishes the wills that are due and ends the sessions that have expired.
func (s *Server) tick() {
	for {
		s.mu.Lock()
		now := s.broker.Now()
		if s.mu.stopped || len(s.mu.due) == 0 || s.mu.due[0].due > now {
			s.setTimerLocked()
			s.mu.Unlock()
			return
		}
		one := heap.Pop(&s.mu.due).(*session)
		one.conn = housekeeping // a client that connects now must wait
		s.mu.working.Add(1)
		s.mu.Unlock()
		expired := one.expiresAt <= now
		if vh := s.broker.VHost(one.key.vhost); vh != nil {
			if one.will != nil {
				s.publishWill(one)
			}
			if expired {
				s.dropSession(vh, one)
			}
		}
		s.mu.Lock()
		one.due = one.expiresAt
		s.leaveLocked(one, expired)
		s.mu.Unlock()
		s.mu.working.Done()
	}
}

// dropSession deletes the state and queues of an ended session. If a crash undoes part of this, the next start finds the rest.
func (s *Server) dropSession(vh *broker.VHost, one *session) {
	for _, key := range one.stateKeys() {
		vh.DropState(key, 0)
	}
	s.dropQueue(vh, queueName(one.key.name, storedSuffix))
	for sub := range one.subscriptions.groups {
		s.leaveGroup(vh, sub)
	}
}

func (s *Server) dropQueue(vh *broker.VHost, name string) {
	if q := vh.QueueNamed(name); q != nil {
		vh.DeleteIf(q, func() bool { return true })
	}
}

// joinGroup counts another member of a shared subscription.
func (s *Server) joinGroup(vhost string, sub *subscription) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.groups[groupKey(vhost, sub)]++
}

// leaveGroup removes a member from a shared subscription, and deletes the queue when the last member leaves.
func (s *Server) leaveGroup(vh *broker.VHost, sub *subscription) {
	key := groupKey(vh.Name, sub)
	s.mu.Lock()
	s.mu.groups[key]--
	last := s.mu.groups[key] <= 0
	if last {
		delete(s.mu.groups, key)
	}
	s.mu.Unlock()
	if !last {
		return
	}
	if q := vh.QueueNamed(key.name); q != nil {
		vh.DeleteIf(q, func() bool { // another member may have joined in the meantime
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.mu.groups[key] == 0
		})
	}
}

// hasTopicExchange reports whether the virtual host has the configured topic exchange.
func (s *Server) hasTopicExchange(vh *broker.VHost) bool {
	vh.Topology.RLock()
	defer vh.Topology.RUnlock()
	x, ok := vh.Topology.Router.Exchange(s.cfg.Exchange)
	return ok && x.Type == router.Topic
}
