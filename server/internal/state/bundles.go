package state

import (
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Source says who publishes bundles to which stream. Immutable.
type Source struct {
	Stream    *queue.Queue
	Keys      amqp.Keys
	User      string
	Reference string // empty if its messages are not deduplicated
}

// bundles is the part of a batch that holds bundles. Such a batch has no other messages.
//
// Duplicates are rare, so every entry is staged, and the ids are checked only under the append lock. If one is not new, the batch is built
// again without it. So a resend and a race between two connections take the same path.
type bundles struct {
	staged  []stagedBundle // one for each record
	ids     []uint64       // of all entries that have a reference
	highest map[publisher]uint64
	builder bundle.Builder
	header  []byte
}

type stagedBundle struct {
	*Source
	ids []uint64 // nil without a reference
}

type publisher struct {
	stream    *queue.Queue
	reference string
}

// errRepeated refuses a batch that has an entry whose id is not above its publisher's sequence.
var errRepeated = errors.New("a publishing id is repeated")

// PublishBundles adds entries to the batch, and returns their messages and their bytes.
func (b *Batch) PublishBundles(h *Host, from *Source, entries []bundle.Entry, now int64) (messages, bytes int) {
	if b.bundles == nil {
		b.bundles = &bundles{highest: make(map[publisher]uint64)}
	}
	u, queues, ids := b.bundles, []*queue.Queue{from.Stream}, []segment.QueueID{from.Stream.ID}
	for len(entries) > 0 {
		n, size := u.builder.Describe(from.User, from.Reference, entries)
		u.header = amqp.AppendHeader(u.header[:0], uint64(size), &amqp.Properties{DeliveryMode: amqp.Persistent})
		b.streamed = append(b.streamed, streamed{b.Count(), queues, uint16(u.builder.Messages - 1)})
		b.BeginPublish(&segment.PublishHead{
			Time: now, VHost: h.ID, Queues: ids, Streams: ids, Keys: from.Keys, Header: u.header, BodySize: size, Bundle: u.builder.Description,
		})
		for i := range n {
			b.AppendBody(entries[i].Data)
		}
		b.EndPublish()
		rest := overhead(len(from.Keys), len(u.header)+len(u.builder.Description))
		b.publishes = append(b.publishes, publish{queues, queue.Message{Size: uint32(size), Overhead: rest, Time: now, Expiration: -1}})
		b.indexBytes += entryBytes
		u.stage(from, entries[:n])
		messages, bytes, entries = messages+u.builder.Messages, bytes+size, entries[n:]
	}
	return messages, bytes
}

func (u *bundles) stage(from *Source, entries []bundle.Entry) {
	one := stagedBundle{Source: from}
	if from.Reference != "" {
		for i := range entries {
			u.ids = append(u.ids, entries[i].ID)
		}
		one.ids = u.ids[len(u.ids)-len(entries):]
	}
	u.staged = append(u.staged, one)
}

// eachRepeat calls visit for each entry of a bundle whose id is not above its stream's sequence and the earlier ids. The caller clears
// u.highest before the first bundle.
func (u *bundles) eachRepeat(one stagedBundle, visit func(entry int)) {
	if one.ids == nil {
		return
	}
	key := publisher{one.Stream, one.Reference}
	highest, known := u.highest[key]
	if !known {
		var logged queue.Sequence
		logged, known = one.Stream.AsStream().State().Sequence(one.Reference)
		highest = logged.ID
	}
	for i, id := range one.ids {
		if known && id <= highest {
			visit(i)
		} else {
			highest, known = id, true
		}
	}
	u.highest[key] = highest
}

// check refuses a batch with duplicates. The append lock is held.
func (u *bundles) check() (err error) {
	clear(u.highest)
	for _, one := range u.staged {
		u.eachRepeat(one, func(int) { err = errRepeated })
	}
	return err
}

// dropRepeats builds the batch again without its duplicates. Their confirms then wait for the whole batch, and so for their originals.
func (b *Batch) dropRepeats(h *Host) {
	old, u := b.Batch, b.bundles
	b.Batch, b.bundles, b.publishes, b.streamed, b.indexBytes, b.Rerouted = segment.Batch{Durable: old.Durable}, nil, nil, nil, 0, true
	clear(u.highest)
	var entries []bundle.Entry
	for place, one := range u.staged {
		record := old.Record(place)
		stored, _ := bundle.Of(record) // this batch has built it
		entries = append(entries[:0], make([]bundle.Entry, stored.Entries)...)
		for i := range entries {
			entries[i].Filter = stored.Filter(i)
			entries[i].Data, stored.Body = bundle.CutEntry(stored.Body)
		}
		for i, id := range one.ids {
			entries[i].ID = id
		}
		u.eachRepeat(one, func(i int) { entries[i].Data = nil })
		b.PublishBundles(h, one.Source, slices.DeleteFunc(entries, func(e bundle.Entry) bool { return e.Data == nil }), record.Time())
	}
	if b.Count() == 0 { // the confirms need a record to wait for
		h.AppendStream(&b.Batch, u.staged[0].Stream, &queue.StreamState{}, h.of.cfg.Now())
	}
}

// advance moves the publishers' sequences. The append lock is held.
func (u *bundles) advance(h *Host, first segment.LSN) {
	for place, one := range u.staged {
		if one.ids != nil {
			last := queue.Sequence{Reference: one.Reference, ID: one.ids[len(one.ids)-1], Record: first + segment.LSN(place)}
			h.ChangeStream(one.Stream, &queue.StreamState{Sequences: queue.Sequences{}.Add(last)})
		}
	}
}

func (u *bundles) reset() {
	clear(u.staged)
	clear(u.highest)
	u.staged, u.ids = u.staged[:0], u.ids[:0]
}

// ChangeOfBundle returns the change that a bundle makes to the state of its stream.
func ChangeOfBundle(b *bundle.Bundle, lsn segment.LSN) *queue.StreamState {
	change := &queue.StreamState{Extended: true}
	if len(b.Reference) > 0 {
		change.Sequences = change.Sequences.Add(queue.Sequence{Reference: string(b.Reference), ID: b.LastID, Record: lsn})
	}
	return change
}

// applyBundle replays a bundle. m describes its record.
func (r *Replayer) applyBundle(q *queue.Queue, m queue.Message, record segment.Record) error {
	b, err := bundle.Of(record)
	if err != nil {
		return err
	}
	change := ChangeOfBundle(&b, m.LSN)
	r.state.host(record.VHost()).Memory.chargeOffsets(q, change)
	q.AsStream().Change(change)
	return q.AsStream().ReplayMessage(m, uint16(b.Messages-1), b.First, true)
}
