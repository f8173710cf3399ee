package mqtt

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// Retained messages do not pass through a session's queue, and a client that finds its session present does not subscribe again. So the
// session's record lists those that the client has not acked. It is logged before SUBACK, when the client leaves, and when it has acked
// all. A crash in between may repeat QoS 1 messages. Each PUBREC of a retained message logs the list too, so no QoS 2 message repeats.

// owed lists the retained messages that a session has still to get, in order. It is a copy of the backlog and the unacked messages, and
// all that remains of them while the client is away.
type owed struct {
	parts []owedPart

	inDoubt  bool // the client stayed connected after the list was logged, so it may have got any of them
	live     bool // the connection's outbox has the messages, and the list may be out of date
	received bool // the client has sent a PUBREC that the list does not show yet
}

// owedPart has some messages of one subscription, or else a search for them. docs/spec/format.md has the layout.
type owedPart struct {
	Filter string `json:"filter"`
	QoS    uint8  `json:"qos"`
	ID     uint32 `json:"id,omitempty"`
	Again  bool   `json:"again,omitempty"`

	Records []segment.LSN `json:"records,omitempty"`
	UpTo    segment.LSN   `json:"up_to,omitempty"`
	From    string        `json:"from,omitempty"`
}

const (
	owedProperty   = "x-millrace-retained"
	maxPartRecords = 1024 // so that a part fits into a user property
	owedPartBytes  = 96   // without its texts and records
)

func partOf(sub *subscription, again bool) owedPart {
	return owedPart{Filter: sub.filter, QoS: sub.QoS, ID: sub.id, Again: again}
}

// size estimates the list's memory in bytes. o may be nil.
func (o *owed) size() (bytes int) {
	if o == nil {
		return 0
	}
	for _, p := range o.parts {
		bytes += owedPartBytes + len(p.Filter) + len(p.From) + 8*len(p.Records)
	}
	return bytes
}

// appendTo appends the list to the properties of a session's record. o may be nil.
func (o *owed) appendTo(all mqtt.Properties) mqtt.Properties {
	if o == nil {
		return all
	}
	for _, p := range o.parts {
		p.Again = p.Again || o.inDoubt
		value, _ := json.Marshal(p) // it has only numbers and texts
		all = all.AppendPair([]byte(owedProperty), value)
	}
	return all
}

// parseOwed reads the list from the properties of a session's record, and returns the other properties. o is nil if there is no list.
func parseOwed(all mqtt.Properties, inDoubt bool) (o *owed, others mqtt.Properties, err error) {
	for p := range all.All() {
		if p.ID != mqtt.UserProperty || string(p.Text) != owedProperty {
			others = others.AppendProperty(p)
			continue
		}
		var part owedPart
		if err := json.Unmarshal(p.Value, &part); err != nil {
			return nil, nil, fmt.Errorf("unacked retained messages: %w", err)
		}
		if o == nil {
			o = &owed{inDoubt: inDoubt}
		}
		o.parts = append(o.parts, part)
	}
	return o, others, nil
}

// listOwedLocked lists what the outbox owes, followed by further searches. It returns nil if that is nothing.
func (o *outbox) listOwedLocked(further []search) *owed {
	var messages []retained
	for _, one := range o.mu.sent {
		if one.retained.record != 0 {
			messages = append(messages, retained{one.retained.record, one.retained.of, true})
		}
	}
	sortByRecord(messages)
	if b := o.mu.backlog; b != nil {
		ready := b.ready
		if len(ready) > 0 && slices.Contains(messages, retained{ready[0].record, ready[0].of, true}) {
			ready = ready[1:] // the writer is about to remove it
		}
		messages, further = append(messages, ready...), slices.Concat(b.searches, further)
	}
	var parts []owedPart
	for i, m := range messages {
		if i == 0 || m.of != messages[i-1].of || m.again != messages[i-1].again || i%maxPartRecords == 0 {
			parts = append(parts, partOf(m.of, m.again))
		}
		last := &parts[len(parts)-1]
		last.Records = append(last.Records, m.record)
	}
	for _, s := range further {
		part := partOf(s.of, s.again)
		part.UpTo, part.From = s.upTo, s.from
		parts = append(parts, part)
	}
	if parts == nil {
		return nil
	}
	return &owed{parts: parts}
}

// owesRetained reports whether a retained message is unsent or unacked.
func (o *outbox) owesRetained() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, one := range o.mu.sent {
		if one.retained.record != 0 {
			return true
		}
	}
	return o.mu.backlog != nil
}

// updateOwed brings the list of a connected client's session up to date, with searches that are about to start. The caller logs the record.
func (c *conn) updateOwed(further []search) {
	s := c.session
	c.out.mu.Lock()
	s.owed = c.out.listOwedLocked(further)
	c.out.mu.Unlock()
	if s.dirty = true; s.owed != nil {
		s.owed.live = true
	}
	s.recount()
}

// oweSearches adds the searches of a SUBSCRIBE to the session's record, unless they can find nothing that the client would ack.
func (c *conn) oweSearches(searches []search) {
	kept := c.server.topicsOf(c.Client.VHost())
	if c.session.expiry > 0 && slices.ContainsFunc(searches, func(s search) bool { return s.of.QoS > 0 && kept.mayMatch(s.of.filter) }) {
		c.updateOwed(searches)
	}
}

// noteReceived is called for the PUBREC of a retained message. o may be nil.
func (o *owed) noteReceived() {
	if o != nil {
		o.received = true
	}
}

// flushBatch flushes the connection's batch, with the session's record if the client's acks call for that.
func (c *conn) flushBatch() error {
	s := c.session
	switch {
	case s == nil || s.owed == nil || !s.owed.live || s.expiry == 0:
	case s.owed.received: // in one batch with the packet identifiers, so before any PUBREL
		c.updateOwed(nil)
		change := s.record()
		c.channel.Remember(change.Key, change.Value)
	case !c.out.owesRetained():
		c.updateOwed(nil)
		if err := c.Client.Flush(); err != nil { // the batch may have an older record
			return err
		}
		if err := s.store(); !errors.Is(err, wal.ErrFull) { // a full disk must not hold up further acks
			return err
		}
		return nil
	}
	return c.Client.Flush()
}

// resumeBacklog has the writer send what the session is owed.
func (c *conn) resumeBacklog() {
	o := c.session.owed
	if o == nil {
		return
	}
	var ready []retained
	var searches newSearches
	for _, p := range o.parts {
		sub, again := &subscription{filter: p.Filter, Options: mqtt.Options{QoS: p.QoS}, id: p.ID}, p.Again || o.inDoubt
		for _, record := range p.Records {
			ready = append(ready, retained{record, sub, again})
		}
		if s := (search{sub, p.UpTo, p.From, again}); s.upTo != 0 {
			searches.list, searches.bytes = append(searches.list, s), searches.bytes+s.size()
		}
	}
	o.live = true
	c.startBacklog(ready, &searches)
}

// keepBacklogLocked ends the connection's backlog, and leaves the session a list of the rest. The outbox is locked, and the writer has exited.
func (c *conn) keepBacklogLocked() {
	if s := c.session; s.owed == nil || s.owed.live { // otherwise the connection has ended before it resumed
		s.owed = c.out.listOwedLocked(nil)
	}
	c.out.mu.backlog.discard()
	c.out.mu.backlog = nil
}
