package mqtt

import (
	"container/heap"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// loadInBackground is load for a broker that already serves other protocols.
func (s *Server) loadInBackground() {
	defer close(s.loaded)
	if s.loadErr = s.load(); s.loadErr != nil && !s.termEnding() {
		s.logger.Error("MQTT clients are refused until another node leads", "error", s.loadErr)
	}
}

// awaitLoad waits until the stored client state is loaded.
func (s *Server) awaitLoad() error {
	<-s.loaded
	return s.loadErr
}

// awaitLoad is [Server.awaitLoad] for a connection, which may be interrupted.
func (c *conn) awaitLoad() error {
	for {
		select {
		case <-c.server.loaded:
			return c.server.loadErr
		default:
		}
		if err := c.Wait(c.server.loaded, time.Minute); err != nil {
			return err
		}
	}
}

// load reads the stored client state and reviews every session. The topology may change meanwhile, but client state does not.
func (s *Server) load() error {
	var sessions []*session
	for _, host := range s.broker.Hosts() {
		vh := host.Leader().(*broker.VHost)
		found, err := s.readState(vh)
		if err != nil && !s.deleted(vh) {
			return fmt.Errorf("load MQTT sessions of virtual host %q: %w", host.Name, err)
		}
		for _, one := range found {
			one.resumeIfQueueExists()
		}
		s.markAbsent(vh, found)
		sessions = append(sessions, found...)
	}
	for _, one := range sessions {
		if !one.suspended { // if its queue is gone, the first review takes it out of its groups, which deletes those without members
			s.joinGroups(one)
		}
		s.mu.Lock()
		s.mu.sessions[one.key] = one
		heap.Push(&s.mu.due, one)
		s.mu.Unlock()
	}
	// An earlier watcher would have the timer adopt the queues of sessions that are not read yet. The steps below find what it has missed.
	s.broker.WatchTopology(broker.TopologyWatcher{QueueChanged: s.queueChanged, HostDeleted: s.hostDeleted})
	for _, host := range s.broker.Hosts() {
		s.findAdoptable(host.Leader().(*broker.VHost))
	}
	s.tick() // before clients come: an overdue will must not replace what its device publishes next
	return nil
}

// readState loads the retained messages of a virtual host, and returns its sessions.
func (s *Server) readState(vh *broker.VHost) (sessions []*session, err error) {
	view := s.broker.NewView()
	defer view.Release()
	keys := vh.ClientKeys.Stored(func(p schema.KeyPrefix) bool { return p.Owner() == schema.MQTT })
	byID := make(map[string]*session, countSessions(keys))
	for _, k := range keys {
		if s.halted() {
			return nil, broker.ErrNotLeader
		}
		if schema.PrefixOf(k.Key) == schema.MQTTRetained {
			s.topicsOf(vh).set(k.Key, k.Record)
			continue
		}
		kind, id, packet := parseStateKey(k.Key)
		one := byID[id]
		if one == nil { // packet identifiers may precede their session
			one = &session{key: sessionKey{vh, id}}
			byID[id], sessions = one, append(sessions, one)
		}
		switch kind {
		case schema.MQTTReceived:
			one.received = append(one.received, packet)
		case schema.MQTTClaimed:
			one.claimed = append(one.claimed, packet)
		case schema.MQTTReleased:
			one.released = append(one.released, packet)
		default:
			if err := view.Read(k.Record, func(r segment.Record) error { return one.readRecord(kind, r) }); err != nil {
				if !s.deleted(vh) && s.broker.AwaitsRepair(k.Record) {
					err = fmt.Errorf("%w: %w", err, broker.ErrNotLeader)
				}
				return nil, fmt.Errorf("session %q: %w", id, err)
			}
			view.Release() // the records may be spread over all files of the log
		}
	}
	return sessions, nil
}

// countSessions returns how many keys are those of a session's record.
func countSessions(keys []state.StoredKey) (n int) {
	for _, k := range keys {
		if schema.PrefixOf(k.Key) == schema.MQTTSession {
			n++
		}
	}
	return n
}

// readRecord restores the session's record or its shared subscriptions.
func (s *session) readRecord(kind schema.KeyPrefix, r segment.Record) error {
	_, value, _, err := state.StateValue(r)
	if err != nil {
		return err
	}
	if kind != schema.MQTTSession {
		return s.readGroups(value)
	}
	return s.read(value)
}

// resumeIfQueueExists corrects a session whose record does not mark it as active: older versions wrote no mark, or an undo has brought the
// queue back. This cannot wait for its review, because an earlier review might delete one of its groups for lack of members.
func (s *session) resumeIfQueueExists() {
	if s.suspended && storedQueue(s.key.vhost, s.queue) != nil {
		s.suspended, s.dirty = false, s.subscriptions.shared > 0 // the mark matters only to groups
	}
}

// markAbsent counts the clients that were connected at a crash or a change of leader as gone from now on. The real time is not known, and
// no session may end early. In a cluster it also holds the wills.
func (s *Server) markAbsent(vh *broker.VHost, sessions []*session) {
	now := s.broker.Now()
	for _, one := range sessions {
		one.unretainReplacedWill()
		s.trackWill(one)
		one.noteLeft(true, false)
		connected, holds := one.leftAt == 0, s.cfg.Clustered && one.will != nil
		if connected && (one.expiry > 0 || holds) {
			one.leftAt, one.dirty = now, true
		}
		if holds {
			one.holdWill(connected, now, max(0, s.cfg.WillGrace.Milliseconds()))
		}
	}
	if s.cfg.Clustered {
		storeTogether(vh, sessions)
	}
}

// unretainReplacedWill keeps the will of a session that was just read from replacing a newer retained message. An older version or another
// will may have set the topic, and neither calls outdateWills.
func (s *session) unretainReplacedWill() {
	if w, vh := s.will, s.key.vhost; w != nil && w.Retain && s.leftAt != 0 &&
		vh.ClientKeys.Record(string(w.Topic)) > vh.ClientKeys.Record(schema.MQTTSession.Key(s.key.name)) {
		w.Retain = false
	}
}

// storeTogether logs the records that are out of date in few batches, because each batch is a raft entry. After an error it leaves the
// remaining ones to their reviews, which report it.
func storeTogether(vh *broker.VHost, sessions []*session) {
	const batchBytes = 32 << 10
	for len(sessions) > 0 {
		var changes []broker.StateChange
		n := 0
		for size := 0; n < len(sessions) && size < batchBytes; n++ {
			if sessions[n].dirty {
				change := sessions[n].record()
				changes, size = append(changes, change), size+len(change.Key)+len(change.Value)
			}
		}
		if vh.StoreState(changes...) != nil {
			return
		}
		for _, one := range sessions[:n] {
			one.dirty = false
		}
		sessions = sessions[n:]
	}
}

// findAdoptable makes an empty session for each adoptable queue that has none. Its review adopts the queue.
func (s *Server) findAdoptable(vh *broker.VHost) {
	inventory := vh.Inventory()
	for name, q := range inventory.Queues() {
		id := clientOf(name)
		if id == "" || !adoptable(&q.Declaration) {
			continue
		}
		s.mu.Lock()
		if key := (sessionKey{vh, id}); s.mu.sessions[key] == nil {
			heap.Push(&s.mu.due, s.sessionLocked(key))
		}
		s.mu.Unlock()
	}
}
