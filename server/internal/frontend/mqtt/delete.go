package mqtt

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Deletion is an operator's request to delete retained messages or sessions. It works during an alarm.
type Deletion struct {
	// Name is a topic, a topic filter or a client identifier. With Prefix, it selects all topics or identifiers that begin with it.
	Name   string
	Prefix bool
	// Permits are the operator's permissions. The deletion leaves out what they do not allow.
	Permits *access.Cache
	// DryRun only counts.
	DryRun bool
	// Includes, if set, is asked about each permitted match, and can leave it out. record has the retained message, or has declared the
	// session's queue. It is 0 for a session without one.
	Includes func(name string, record segment.LSN) bool
	// By is the operator, for the audit trail.
	By access.Author
	// Keep, if set, is called with the records of the retained messages before they are deleted.
	Keep func(records []segment.LSN)
}

// Deleted is the result of a [Deletion].
type Deleted struct {
	Count int
	// Messages counts the messages of the sessions.
	Messages int
	// Refused counts what the operator has no permission for, and Refusal is the first reason.
	Refused int
	Refusal error
}

// allowed counts a refusal, and reports whether err is nil.
func (d *Deleted) allowed(err error) bool {
	if err != nil {
		d.Refused, d.Refusal = d.Refused+1, cmp.Or(d.Refusal, err)
	}
	return err == nil
}

// DeleteRetained deletes retained messages, and returns when that is on disk. It needs the same permissions as a publish that clears
// them, but subscribers get no message.
func (s *Server) DeleteRetained(h *state.Host, d Deletion) (result Deleted, err error) {
	if err := s.awaitLoad(); err != nil {
		return result, err
	}
	vh, filter, from := h.Leader().(*broker.VHost), "", d.Name
	if !d.Prefix && strings.ContainsAny(d.Name, "+#") {
		if filter, from = d.Name, ""; !topicfilter.Valid(filter) {
			return result, refusal.Errorf(refusal.Precondition, "%.64q is not a valid topic filter", filter)
		}
	}
	if err := d.Permits.Check(access.Write, access.Exchange(s.cfg.Exchange)); err != nil {
		return result, err
	}
	restricted := d.Permits.RestrictsTopics(s.cfg.Exchange)
	var topics []string
	var records []segment.LSN
	for more := true; more; {
		var found []RetainedView
		from = s.topicsOf(vh).scan(filter, from, func(topic string, record segment.LSN) {
			if more = filter != "" || d.selects(topic); more {
				found = append(found, RetainedView{Topic: topic, Record: record})
			}
		})
		more = more && from != ""
		for _, m := range found {
			if restricted && !result.allowed(d.Permits.CheckTopic(access.Write, s.cfg.Exchange, message.BindingKey(m.Topic))) {
				continue
			}
			if d.includes(m.Topic, m.Record) {
				topics, records = append(topics, m.Topic), append(records, m.Record)
			}
		}
	}
	if result.Count = len(topics); d.DryRun || result.Count == 0 {
		return result, nil
	}
	if d.Keep != nil {
		d.Keep(slices.Clone(records))
	}
	for i, topic := range topics {
		s.outdateWills(vh, []byte(topic), nil)
		vh.DropState(topic, records[i]) // tombstones would need disk space for every topic
	}
	return result, s.broker.AwaitSettlements()
}

func (d *Deletion) selects(name string) bool {
	return name == d.Name || d.Prefix && strings.HasPrefix(name, d.Name)
}

func (d *Deletion) includes(name string, record segment.LSN) bool {
	return d.Includes == nil || d.Includes(name, record)
}

var deletedByOperator = &ending{code: mqtt.AdministrativeAction, text: "the session was deleted by an operator"}

// DeleteSessions ends sessions as if they had expired, and returns when that is on disk. It disconnects their clients and publishes their
// wills. It needs the configure and read permissions on each session's queue.
func (s *Server) DeleteSessions(h *state.Host, d Deletion) (result Deleted, err error) {
	if err := s.awaitLoad(); err != nil {
		return result, err
	}
	vh := h.Leader().(*broker.VHost)
	s.tick() // adopt the queues that have been declared
	var selected, ids []string
	s.eachSession(vh, func(one *session) {
		if d.selects(one.key.name) {
			selected = append(selected, one.key.name)
		}
	})
	slices.Sort(selected)
	for _, id := range selected {
		if messages, declared := queuesOf(vh, id); result.allowed(mayDeleteSession(d.Permits, vh, id)) && d.includes(id, declared) {
			ids, result.Messages = append(ids, id), result.Messages+messages
		}
	}
	if d.DryRun {
		result.Count = len(ids)
		return result, nil
	}
	for _, id := range ids { // all at once, because a connection may take a second to close
		s.disconnect(sessionKey{vh, id})
	}
	for _, id := range ids {
		if err := s.deleteSession(sessionKey{vh, id}, d.By); err != nil {
			return result, err
		}
		result.Count++
	}
	return result, s.broker.AwaitAllSafe()
}

// queuesOf counts the messages in a session's queues, and returns the record that has declared the first queue.
func queuesOf(vh *broker.VHost, id string) (messages int, declared segment.LSN) {
	for _, suffix := range queueSuffixes {
		if q := storedQueue(vh, queueName(id, suffix)); q != nil {
			messages, declared = messages+vh.Host.Host.MessagesIn(q), cmp.Or(declared, segment.LSN(q.ID))
		}
	}
	return messages, declared
}

func mayDeleteSession(permits *access.Cache, vh *broker.VHost, id string) error {
	for _, suffix := range queueSuffixes {
		name := queueName(id, suffix)
		if suffix != storedSuffix && vh.QueueNamed(name) == nil {
			continue
		}
		if err := cmp.Or(permits.Check(access.Configure, access.Queue(name)), permits.Check(access.Read, access.Queue(name))); err != nil {
			return err
		}
	}
	return nil
}

// disconnect closes the connection of a session that is being deleted, if it has one. It does not wait.
func (s *Server) disconnect(key sessionKey) {
	var c *conn
	s.mu.Lock()
	if one := s.mu.sessions[key]; one != nil && one.connectedLocked() {
		c = one.conn
	}
	s.mu.Unlock()
	if c != nil {
		c.Interrupt(deletedByOperator)
	}
}

func (s *Server) deleteSession(key sessionKey, by access.Author) error {
	one, err := s.acquire(key, housekeeping, 0, func(other *conn) { other.Interrupt(deletedByOperator) })
	if err != nil && s.termEnding() {
		return broker.ErrNotLeader
	} else if err != nil {
		return err
	}
	if err = s.reviewOrDropWill(one, access.Author{}); err == nil { // first, so that the session has its queue
		one.expiry = 0
		one.releaseWill()
		err = s.reviewOrDropWill(one, by)
	}
	s.release(one, err)
	return err
}
