package mqtt

import (
	"container/heap"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Server holds the state that connections share: sessions, retained messages and timers. It is safe for concurrent use.
type Server struct {
	cfg    Config
	broker *broker.Broker
	logger *slog.Logger

	loaded  chan struct{} // closed when load has returned
	loadErr error         // set before that
	stopped atomic.Bool   // set with mu held
	clients atomic.Int64  // connections that have a session or are opening one

	mu struct { // a leaf lock
		sync.Mutex
		sessions  map[sessionKey]*session
		groups    map[sessionKey]int // member counts of shared subscriptions, by virtual host and queue
		conns     int
		peakConns int // peak number of connections
		due       dueHeap[*session]
		timer     *time.Timer // fires when the first session is due
		inTick    bool        // tick is taking the due sessions, and sets the timer afterwards
	}
	ticking  sync.Mutex // held by tick; taken before the broker's locks
	retained sync.Map   // *broker.VHost to *topics
	writers  sync.Pool

	parking parking
	sys     sys

	// Counters since the start time, started, which is in ms.
	started                         int64
	takeovers, connections, dropped atomic.Uint64
	received, sent                  traffic
	dropLoggedAt                    atomic.Int64 // when a dropped message was last logged, in ms
}

// sessionKey identifies a session or a shared subscription. A virtual host that takes the name of a deleted one has other keys.
type sessionKey struct {
	vhost *broker.VHost
	name  string
}

// New returns a server, and loads the stored client state. It must be called before any client of any protocol is served. The broker
// must have been opened with [Config.TopicQueues].
//
// In a cluster it returns at once and loads in the background. Only MQTT clients and the methods that list or delete wait for that.
func New(cfg Config, b *broker.Broker) (*Server, error) {
	cfg = cfg.WithDefaults()
	s := &Server{cfg: cfg, broker: b, logger: cfg.Logger, started: b.Now(), loaded: make(chan struct{})}
	s.sys.listeners, s.sys.loads, s.sys.madeAt = make(map[*conn]struct{}), make(map[string]*load), s.started
	s.mu.sessions, s.mu.groups = make(map[sessionKey]*session), make(map[sessionKey]int)
	b.WatchClientState(schema.MQTTRetained, func(vh *broker.VHost, key string, record segment.LSN) { s.topicsOf(vh).set(key, record) })
	if cfg.Clustered {
		go s.loadInBackground()
		return s, nil
	}
	defer close(s.loaded)
	if err := s.load(); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *Server) topicsOf(vh *broker.VHost) *topics {
	if found, ok := s.retained.Load(vh); ok {
		return found.(*topics)
	}
	found, _ := s.retained.LoadOrStore(vh, newTopics())
	return found.(*topics)
}

// countConnection adjusts the number of open connections.
func (s *Server) countConnection(by int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.conns += by
	s.mu.peakConns = max(s.mu.peakConns, s.mu.conns)
}

// Stop refuses new sessions, and stops loading and expiring sessions and publishing delayed wills. It does not wait.
func (s *Server) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped.Store(true)
	if s.mu.timer != nil {
		s.mu.timer.Stop()
	}
}

// Wait waits for the work that the timer or the load has begun. The caller must have called Stop, and waited for the connections to close.
func (s *Server) Wait() {
	<-s.loaded
	s.tick() // once stopped, it only waits for the one that is running
	s.parking.close()
}

// Sessions returns the number of sessions, and how many of them are connected.
func (s *Server) Sessions() (all, connected int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.mu.sessions {
		if one.connectedLocked() {
			connected++
		}
		if one.listedLocked() {
			all++
		}
	}
	return all, connected
}

// Takeovers returns how many connections were replaced by another with the same client identifier.
func (s *Server) Takeovers() uint64 { return s.takeovers.Load() }

// Retained returns the number of retained messages.
func (s *Server) Retained() (n int) {
	s.retained.Range(func(of, found any) bool {
		if vh := of.(*broker.VHost); !s.deleted(vh) {
			n += found.(*topics).len()
		} else {
			s.retained.Delete(vh)
		}
		return true
	})
	return n
}

// deleted reports whether a virtual host has been deleted. It takes no lock.
func (s *Server) deleted(vh *broker.VHost) bool { return s.broker.VHost(vh.Name) != vh }

// setTimerLocked sets the timer to fire when the first session is due. During a tick it does nothing: the timer would fire after each
// review, and each time start a goroutine that waits for the tick.
func (s *Server) setTimerLocked() {
	if s.mu.inTick || len(s.mu.due) == 0 || s.halted() || s.mu.due[0].due == never {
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

// tick reviews the sessions that are due. When it returns, those that were due before the call have been reviewed.
func (s *Server) tick() {
	s.ticking.Lock()
	defer s.ticking.Unlock()
	var asking sync.WaitGroup
	defer asking.Wait()
	slots := make(chan struct{}, maxAsking)
	for {
		s.mu.Lock()
		s.mu.inTick = !s.halted() && len(s.mu.due) > 0 && s.mu.due[0].due <= s.broker.Now()
		if !s.mu.inTick {
			s.setTimerLocked()
			s.mu.Unlock()
			return
		}
		one := heap.Pop(&s.mu.due).(*session)
		one.conn, one.stale = housekeeping, false // a client that connects now must wait
		s.mu.Unlock()
		if one.will == nil || one.will.owner.Backend == "" {
			s.release(one, s.review(one))
			continue
		}
		slots <- struct{}{}
		asking.Go(func() {
			s.release(one, s.review(one))
			<-slots
		})
	}
}

// maxAsking is how many sessions tick reviews at once if their wills may have to wait for a login service.
const maxAsking = 32

// joinGroups counts a session as a member of all its shared subscriptions.
func (s *Server) joinGroups(one *session) {
	for sub := range one.subscriptions.groups {
		s.joinGroup(one.key.vhost, sub)
	}
}

// joinGroup counts another member of a shared subscription.
func (s *Server) joinGroup(vh *broker.VHost, sub *subscription) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.groups[sessionKey{vh, sub.groupQueue()}]++
}

// leaveGroup removes a member from a shared subscription, and deletes the queue when the last member leaves.
func (s *Server) leaveGroup(vh *broker.VHost, sub *subscription) {
	key := sessionKey{vh, sub.groupQueue()}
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
	x, ok := vh.ExchangeNamed(s.cfg.Exchange)
	return ok && x.Type == router.Topic
}
