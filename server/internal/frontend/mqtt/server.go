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

// Server is what the connections share: sessions, retained messages, and what is due later. Safe for concurrent use.
type Server struct {
	cfg    Config
	broker *broker.Broker
	logger *slog.Logger

	mu struct {
		sync.Mutex
		sessions  map[sessionKey]*session
		groups    map[sessionKey]int // members of shared subscriptions, by virtual host and queue
		conns     int
		mostConns int // at one time
		stopped   bool
		due       dueSessions
		timer     *time.Timer // runs when the first of them is due
		working   sync.WaitGroup
	}
	retained sync.Map // *broker.VHost to *topics
	writers  sync.Pool

	resting resting
	sys     sys

	// Counts since the start, which was at started, in ms.
	started                         int64
	takeovers, connections, dropped atomic.Uint64
	received, sent                  traffic
	droppedTold                     atomic.Int64 // when the log was last told of a dropped message, in ms
}

type sessionKey struct{ vhost, name string }

// New makes a server that knows what was kept for its clients. It is called before clients are served.
func New(cfg Config, b *broker.Broker) (*Server, error) {
	cfg = cfg.WithDefaults()
	s := &Server{cfg: cfg, broker: b, logger: cfg.Logger, started: b.Now()}
	s.sys.listeners, s.sys.loads, s.sys.madeAt = make(map[*conn]struct{}), make(map[string]*load), s.started
	s.mu.sessions, s.mu.groups = make(map[sessionKey]*session), make(map[sessionKey]int)
	b.WatchClientState(schema.MQTTRetained, func(vh *broker.VHost, key string, record segment.LSN) { s.topicsOf(vh).set(key, record) })
	for _, host := range b.Hosts() {
		if err := s.recall(b.VHost(host.Name)); err != nil {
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

// recall finds what is kept for the clients of a virtual host.
func (s *Server) recall(vh *broker.VHost) error {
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
	slices.SortFunc(all, func(a, b kept) int { return cmp.Compare(a.record, b.record) }) // the log is read from front to back
	view := s.broker.NewView()
	defer view.Release()
	now := s.broker.Now()
	known := func(id string) *session { // identifiers may be found before their session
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
	s.dropLeftQueues(vh)
	return nil
}

// dropLeftQueues deletes the queues of sessions and groups that a crash has left without their owner.
func (s *Server) dropLeftQueues(vh *broker.VHost) {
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
	s.mu.mostConns = max(s.mu.mostConns, s.mu.conns)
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
	s.resting.close()
}

// Sessions is how many there are, and how many of them have a connection.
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

// Takeovers is how many connections have ended for others with the same client identifier.
func (s *Server) Takeovers() uint64 { return s.takeovers.Load() }

// Retained is how many retained messages there are.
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

// enter gives a connection the session of its client. Who has it until now is closed, and waited for. present says that it was there
// and goes on; with fresh it is another one, and what the former has left is in before.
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

// renew gives a connection an empty session in place of the one that it has entered.
func (s *Server) renew(ended *session) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := &session{key: ended.key, conn: ended.conn, left: ended.left}
	s.mu.sessions[one.key] = one
	return one
}

// leave takes a session back from a connection that has ended at that time.
func (s *Server) leave(one *session, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	one.away(now)
	s.leaveLocked(one, one.expiry == 0)
}

// leaveLocked lets others have the session, unless it has ended.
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

// housekeeping stands for a connection while the server itself works on a session.
var housekeeping = &conn{}

// setTimerLocked has the timer run when the first session is due.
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

// longestWait is a number of ms that a duration can hold.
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
		one.conn = housekeeping // who comes now waits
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

// dropSession takes away what a session has left that has ended. Should a crash undo some of it, the next start finds it.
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

// leaveGroup ends a shared subscription's queue with its last member.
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
		vh.DeleteIf(q, func() bool { // another member may have come meanwhile
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.mu.groups[key] == 0
		})
	}
}

// exchangeIsThere reports whether topics have a place in a virtual host.
func (s *Server) exchangeIsThere(vh *broker.VHost) bool {
	vh.Topology.RLock()
	defer vh.Topology.RUnlock()
	x, ok := vh.Topology.Router.Exchange(s.cfg.Exchange)
	return ok && x.Type == router.Topic
}
