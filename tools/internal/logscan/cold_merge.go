package logscan

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

const (
	// coldMemory bounds the bytes of the fragments that a reader is in the middle of.
	coldMemory = 128 << 20
	// maxAhead is how many more fragments its streams download meanwhile, in all.
	maxAhead = 4
)

// coldMerge yields the messages of cold parts between the log's records, in the order of their numbers. A record that several of them
// have appears once.
type coldMerge struct {
	ctx     context.Context
	cancel  func()
	running sync.WaitGroup // the downloads
	ahead   int            // for each stream
	share   int            // of coldMemory, for each stream

	left    segment.Range // the records that have yet to be yielded
	cursors []*coldCursor // ordered by their next records
	pending bool          // the log's cursor is at a record that has not been yielded
	ended   bool          // it has no more

	// Of the current record:
	offsets  []uint64          // in the streams of Reader.InCold
	object   cold.Object       // one that has it, if there are such streams
	record   segment.Record    // nil if the log's own is current
	batch    segment.Batch     // may hold it
	topology *history.Topology // the reader's own, while record is set
}

// MergeCold makes a reader that has just begun yield the chosen cold messages of a range too. They name only their streams, have the time
// at which they were published, and come with the newest topology.
func (r *Reader) MergeCold(records segment.Range) {
	if r.cold != nil {
		r.cold.merge = &coldMerge{left: records}
		r.cold.merge.start(r)
	}
}

// MergeAllCold is MergeCold for the range of the filter.
func (r *Reader) MergeAllCold() { r.MergeCold(segment.Range{From: 1, To: lastRecord}) }

func (m *coldMerge) start(r *Reader) {
	m.ctx, m.cancel = context.WithCancel(r.job.Ctx)
	m.cursors = nil
	for _, s := range r.cold.streams {
		c := &coldCursor{stream: s, next: max(m.left.From, s.Cold.Start().Record+1), last: min(m.left.To, s.last)}
		if c.next <= c.last && r.cold.store != nil {
			m.insert(c)
		}
	}
	streams := max(len(m.cursors), 1)
	m.ahead, m.share = maxAhead/streams, max(coldMemory/streams, 1)
}

func (m *coldMerge) stop() {
	m.cancel()
	m.running.Wait()
}

// endMerge ends the downloads, if there are any.
func (r *Reader) endMerge() {
	if r.cold != nil && r.cold.merge != nil {
		r.cold.merge.leave(r)
		r.cold.merge.stop()
		r.cold.merge = nil
	}
}

// coldRecord returns the current record if it comes from a cold part, and otherwise nil.
func (r *Reader) coldRecord() segment.Record {
	if r.cold == nil || r.cold.merge == nil {
		return nil
	}
	return r.cold.merge.record
}

// ColdObject returns the fragment from which the current record was read. InCold must not be empty.
func (r *Reader) ColdObject() cold.Object { return r.cold.merge.object }

func (m *coldMerge) insert(c *coldCursor) {
	i, _ := slices.BinarySearchFunc(m.cursors, c.next, func(other *coldCursor, next segment.LSN) int { return cmp.Compare(other.next, next) })
	m.cursors = slices.Insert(m.cursors, i, c)
}

// leave forgets the current record.
func (m *coldMerge) leave(r *Reader) {
	if m.record != nil {
		r.Topology = m.topology
	}
	m.record, m.offsets, r.InCold = nil, m.offsets[:0], r.InCold[:0]
}

// next is [Reader.Next].
func (m *coldMerge) next(r *Reader) bool {
	p := r.cold
	m.leave(r)
	if !m.pending && !m.ended {
		m.pending = r.cursor.Next()
		m.ended = !m.pending
		if r.Log.Last() != p.asOf && r.job.Backup == nil { // the cursor has missed a file, whose messages may be cold by now
			m.stop()
			p.choose(r)
			m.start(r)
		}
	}
	local := lastRecord
	if m.pending {
		local = r.cursor.LSN()
	}
	stored := m.take(r, local)
	if p.err != nil || r.cursor.Err() != nil || stored == nil && !m.pending {
		return false
	}
	if stored != nil && stored.LSN() < local {
		m.left.From, r.Time, r.Queues, r.Restored = stored.LSN()+1, time.UnixMilli(stored.Time()), r.Queues[:0], r.Restored[:0]
		r.records, r.unreported = r.records+1, r.unreported+int64(len(stored))
		m.present(r, stored)
		return true
	}
	m.pending, m.left.From = false, max(m.left.From, local+1)
	if !r.apply() {
		return false
	}
	if slices.ContainsFunc(r.InCold, func(id segment.QueueID) bool { return !slices.Contains(r.Queues, id) }) {
		m.present(r, stored) // an undo or a backfill has put it into the stream
	}
	return true
}

// take returns the oldest cold record up to a limit without its erased messages, or nil. It sets the reader's InCold.
func (m *coldMerge) take(r *Reader, limit segment.LSN) (stored segment.Record) {
	for len(m.cursors) > 0 && m.cursors[0].next <= limit && r.cold.err == nil {
		c := m.cursors[0]
		m.cursors = slices.Delete(m.cursors, 0, 1)
		if len(c.rest) == 0 {
			if err := c.load(m, r.cold); err != nil {
				r.cold.fail(r, c.stream, err)
			} else if len(c.rest) > 0 {
				m.insert(c)
			}
			continue
		}
		if e := c.pop(); e.Record.Kind() == segment.KindPublish {
			record, _ := r.cold.erased.Apply(e.Record)
			if record, _ = r.Log.Hidden().Apply(record); record.Kind() == segment.KindPublish {
				stored, limit, m.object = record, record.LSN(), c.object
				r.InCold, m.offsets = append(r.InCold, c.stream.ID), append(m.offsets, e.Offset)
			}
		}
		m.insert(c)
	}
	return stored
}

// pop removes the first entry.
func (c *coldCursor) pop() cold.Entry {
	e := c.rest[0]
	if c.rest, c.next = c.rest[1:], e.Record.LSN()+1; len(c.rest) > 0 {
		c.next = c.rest[0].Record.LSN()
	} else {
		c.rest = nil // releases the fragment
	}
	return e
}

// present makes a cold record the current one.
func (m *coldMerge) present(r *Reader, stored segment.Record) {
	names := r.cold.names
	r.Queues = slices.DeleteFunc(r.Queues, func(id segment.QueueID) bool { // the stream stands for its predecessor
		name, known := r.Topology.QueueName(id)
		return !known || slices.ContainsFunc(r.InCold, func(stream segment.QueueID) bool { return names.Queue(stream).Name == name })
	})
	r.Queues = append(r.Queues, r.InCold...)
	m.topology, r.Topology = r.Topology, names
	if m.record = m.reroute(stored, names.Queue(r.InCold[0]).VHost, r.InCold); r.Restricted() {
		r.restrict(m.record)
	}
	r.Holders = r.Queues
}

// reroute returns a record that names its streams and its offsets in them. Its own route may name other queues, or a forgotten set.
func (m *coldMerge) reroute(stored segment.Record, vhost uint32, streams []segment.QueueID) segment.Record {
	p, err := stored.Publish()
	if err != nil {
		return stored
	}
	var scratch [2]segment.QueueID
	first, offset := p.StreamOffsets().First()
	if routed, _ := p.AppendQueues(scratch[:0]); slices.Equal(routed, streams) && first == streams[0] && offset == m.offsets[0] {
		return stored
	}
	link, _ := p.Link() // a malformed one is left out
	m.batch.Reset()
	m.batch.BeginPublish(&segment.PublishHead{
		Time: stored.Time(), Flags: stored.Flags(), VHost: vhost, Queues: streams, Streams: streams, Keys: p.Keys, Header: p.Header,
		BodySize: len(p.Body), Link: link, Due: p.Due(), Bundle: p.Bundle(),
	})
	m.batch.AppendBody(p.Body)
	m.batch.EndPublish()
	if m.batch.Err() != nil {
		return stored
	}
	m.batch.SetStreamOffsets(0, m.offsets)
	m.batch.Seal(stored.LSN(), 0, 0, 0)
	return m.batch.Record(0)
}
