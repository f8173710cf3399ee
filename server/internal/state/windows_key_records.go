package state

import (
	"cmp"
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/dedup"
)

// A batch with claims ends with a record of new keys for each window. Each duplicate leaves a short note for 'millrace log explain'. If no
// queue gets the duplicate, its note takes the place of its record, so the other records keep their places, and the confirm that waits for
// that place also waits for the original.

// keyRecords are the records that Commit adds to a batch.
type keyRecords struct {
	groups  []keyGroup
	byID    map[groupID]int // indexes in groups
	at      int64           // the time of the decision, and of the records
	changes uint64          // the host's windows.changes at the decision
	own     int             // the number of the batch's records before these
	stale   bool            // some records name queues that their messages have lost
	body    []byte
	header  []byte
}

// groupID says which keys share a record.
type groupID struct {
	windowID
	producer dedup.Fingerprint
}

type keyGroup struct {
	groupID
	record dedup.Record
	place  int // in the batch; a record that is not logged has the place of the next one
	size   int
}

func (k *keyRecords) reset() {
	for i := range k.groups {
		k.groups[i].groupID = groupID{}
	}
	clear(k.byID)
	k.groups, k.stale = k.groups[:0], false
}

// The routing keys of the records, as the log's tools show them.
var (
	noteKeys   = amqp.MakeKeys("", "duplicate")
	recordKeys = func() (keys [len(dedup.Rules) + 1]amqp.Keys) {
		for _, rule := range dedup.Rules {
			keys[rule] = amqp.MakeKeys("", rule.String())
		}
		return keys
	}()
)

// appendWithKeys appends a batch that has claims.
func (b *Batch) appendWithKeys(log Log, h *Host) error {
	if err := cmp.Or(b.Err(), h.holdOnce(log, &h.Windows.route, queue.ForKeys)); err != nil {
		return err
	}
	if h.Windows.route.Load() == nil { // the virtual host has been deleted
		b.claims.reset()
		return b.append(log, h)
	}
	for {
		b.decideAll(h)
		if b.claims.stale {
			b.rewrite(h, b.Count())
			b.claims.stale = false
		}
		b.addKeyRecords(h)
		err := b.tryAppend(log, h)
		if err == nil {
			return nil
		}
		b.rewrite(h, b.claims.own)
		switch {
		case errors.Is(err, errRebound):
			b.reroute(h)
		case errors.Is(err, ErrBranchChanged):
			if !b.dropLosers(h) {
				return err
			}
			if b.stagedClaims() == 0 {
				b.claims.keyRecords.reset()
				return b.append(log, h)
			}
		case !errors.Is(err, errDuplicate):
			return err
		}
	}
}

// decideAll decides all claims afresh, and groups the new keys.
func (b *Batch) decideAll(h *Host) {
	cs := b.claims
	cs.at = h.of.cfg.Now()
	cs.undecide()
	h.LockQueues()
	b.decideLocked(h, cs.at)
	cs.changes = h.Windows.changes
	cs.group()
	for i := range cs.groups {
		if g := &cs.groups[i]; g.rule == dedup.ByProducer {
			if w := h.Windows.byID[g.windowID]; w != nil {
				dedup.Consolidate(w.Window, &g.record, cs.at)
			}
		}
	}
	h.UnlockQuiet()
}

// group sorts the granted keys into records. Until addKeyRecords, a key's Distance holds the place of its message.
func (cs *claims) group() {
	if cs.byID == nil {
		cs.byID = make(map[groupID]int)
	}
	clear(cs.byID)
	cs.groups = cs.groups[:0]
	var g *keyGroup
	for i := range cs.staged {
		c := &cs.staged[i]
		if c.void || c.probe {
			continue
		}
		id := groupID{windowID: c.windowID}
		if c.rule == dedup.ByProducer {
			id.producer = c.key.Fingerprint
		}
		if g == nil || g.groupID != id {
			g = cs.groupOf(id)
		}
		c.key.Distance = uint32(c.place)
		g.record.Keys = append(g.record.Keys, c.key)
	}
}

func (cs *claims) groupOf(id groupID) *keyGroup {
	i, ok := cs.byID[id]
	if ok {
		return &cs.groups[i]
	}
	i = len(cs.groups)
	cs.byID[id], cs.groups = i, slices.Grow(cs.groups, 1)[:i+1]
	g := &cs.groups[i] // it may have the memory of an earlier batch
	g.groupID = id
	g.record = dedup.Record{Rule: id.rule, Scope: id.scope.ID, Keys: g.record.Keys[:0], Seen: g.record.Seen[:0]}
	switch d := id.scope.Deduplication(); id.rule {
	case dedup.ByMessageID:
		g.record.Lifetime = d.IDs
	case dedup.ByProducer:
		g.record.Lifetime = cmp.Or(d.ProducerTTL, defaultProducerTTL)
	}
	return g
}

// addKeyRecords ends the batch with the notes that replace no message, and the new keys.
func (b *Batch) addKeyRecords(h *Host) {
	cs := b.claims
	cs.own = b.Count()
	for place, d := range cs.dropped {
		if !d.replaced {
			b.writeNote(h, b.Record(int(place)), d)
		}
	}
	for i := range cs.groups {
		g := &cs.groups[i]
		g.place = b.Count()
		for k := range g.record.Keys {
			g.record.Keys[k].Distance = uint32(g.place) - g.record.Keys[k].Distance
		}
		if !g.record.Logged() {
			continue
		}
		cs.body = g.record.AppendTo(cs.body[:0])
		g.size = len(cs.body)
		cs.header = amqp.AppendHeader(cs.header[:0], uint64(g.size), &amqp.Properties{DeliveryMode: amqp.Persistent})
		b.writeHidden(h, recordKeys[g.rule], 0, cs.body)
	}
}

// writeNote adds the note of a duplicate. Its headers list the queues that dropped the message, and the values by which it was recognized.
func (b *Batch) writeNote(h *Host, original segment.Record, d *duplicate) {
	m, _ := message.Stored(original) // this batch has built the record
	id := string(m.Header.Shortstr(amqp.PropertyMessageID))
	table, _ := m.Header.Headers()
	by := amqp.Table{}
	copyHeader := func(name string) {
		if value, found, _ := table.Lookup(name); found {
			by[name], _ = value.Decode()
		}
	}
	switch {
	case d.by.numbered:
		by["bridge-sequence"] = d.by.key.Value
	case d.by.rule == dedup.ByMessageID:
	case d.by.rule == dedup.ByProducer:
		copyHeader(message.HeaderProducer)
		copyHeader(message.HeaderSequence)
	default:
		copyHeader(d.by.scope.Deduplication().Header)
	}
	queues := make([]any, len(d.queues))
	for i, q := range d.queues {
		queues[i] = int64(q.ID)
	}
	cs := b.claims
	cs.header = amqp.AppendHeader(cs.header[:0], 0, &amqp.Properties{MessageID: id, Headers: amqp.Table{"queues": queues, "by": by}})
	b.writeHidden(h, noteKeys, segment.FlagTransient, nil)
}

// writeHidden adds a publish to the hidden queue, with the header in claims.header.
func (b *Batch) writeHidden(h *Host, keys amqp.Keys, flags segment.Flags, body []byte) {
	b.BeginPublish(&segment.PublishHead{
		Flags: flags, Time: b.claims.at, VHost: h.ID, Queues: h.Windows.route.Load().ids, Keys: keys, Header: b.claims.header, BodySize: len(body),
	})
	b.AppendBody(body)
	b.EndPublish()
}

// replaceDuplicate writes the note in place of a message that has lost all its queues, and reports whether it is one.
func (b *Batch) replaceDuplicate(h *Host, place int, record segment.Record) bool {
	if b.claims == nil || len(b.publishes[place].queues) > 0 {
		return false
	}
	d := b.claims.dropped[int32(place)]
	switch {
	case d == nil: // unroutable
		return false
	case d.replaced:
		note, _ := record.Publish()
		b.claims.header = append(b.claims.header[:0], note.Header...)
		b.writeHidden(h, noteKeys, segment.FlagTransient, nil)
	default:
		b.writeNote(h, record, d)
		d.replaced = true
	}
	return true
}

// checkClaims refuses the batch if another one has added one of its keys since the decision. The append lock is held.
func (b *Batch) checkClaims(h *Host) error {
	cs := b.claims
	if cs.changes == h.Windows.changes {
		return nil
	}
	h.LockQueues()
	defer h.UnlockQuiet()
	for i := range cs.staged {
		c := &cs.staged[i]
		if w := h.Windows.byID[c.windowID]; w != nil && !c.void && w.Has(c.key, cs.at, 0) {
			cs.undecide()
			if b.decideLocked(h, cs.at) { // earlier keys of the batch may have evicted it
				return errDuplicate
			}
			break
		}
	}
	return nil
}

// applyClaims adds the new keys to their windows and counts the duplicates. The state lock is held, and has been since the append.
func (b *Batch) applyClaims(h *Host) {
	cs := b.claims
	holder := h.Windows.route.Load().Queues[0]
	for i := range cs.groups {
		g := &cs.groups[i]
		lsn := b.first + segment.LSN(g.place)
		if g.record.Logged() {
			holder.Push(queue.Message{LSN: lsn, Size: uint32(g.size), Time: cs.at, Expiration: -1})
		}
		h.Windows.addKeysLocked(g.windowID, &g.record, lsn, cs.at)
		b.noteFirstMessageLocked(h, g)
	}
	for _, d := range cs.dropped {
		h.of.Duplicates.Add(1)
		for _, q := range d.queues {
			q.Stats().CountDuplicate()
		}
	}
	if h.Memory.Objects.Check(1) != nil {
		h.Windows.full.Store(true)
	}
}
