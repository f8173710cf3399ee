package inspect

import (
	"bytes"
	"cmp"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
)

// eraseList collects the records of an erasure in log order, and describes them.
type eraseList struct {
	log       *logscan.Reader
	listed    []segment.Erased
	result    api.Erasable
	coldHosts map[uint64]uint32
	places    map[api.ErasedPlace]int // the keys count nothing

	// The last record, whose messages may still be added to.
	last   api.ErasedRecord
	bundle segment.Record // a copy, or empty
}

func newEraseList(log *logscan.Reader) *eraseList {
	return &eraseList{log: log, places: make(map[api.ErasedPlace]int), coldHosts: make(map[uint64]uint32)}
}

// add adds the reader's current message, and reports whether it is the first of its record.
func (l *eraseList) add(m *storedMessage, why string) (begins bool) {
	if begins = uint64(m.LSN()) != l.last.LSN; begins {
		l.endRecord()
		l.beginRecord(m, why)
	}
	if e := &l.listed[len(l.listed)-1]; m.ref.inBundle {
		e.Offsets = append(e.Offsets, m.ref.offset)
	}
	if l.last.Messages++; why != "" {
		l.result.Copies++
	}
	return begins
}

func (l *eraseList) beginRecord(m *storedMessage, why string) {
	stored := m.Record
	if l.bundle = bytes.Clone(l.log.Bundle()); len(l.bundle) > 0 {
		stored = l.bundle
	}
	l.listed = append(l.listed, segment.Erased{LSN: m.LSN(), Time: stored.Time(), Keep: m.keep})
	l.last = api.ErasedRecord{LSN: uint64(m.LSN()), Time: display.Time(l.log.Time), Queues: []string{}, MessageID: string(m.id()), Why: why}
	if len(l.log.InCold) > 0 {
		l.coldHosts[l.last.LSN] = m.VHost()
	}
	l.last.VHost, _ = l.log.VHostName(m.VHost())
	for _, id := range m.queues {
		name, known := l.log.QueueName(id)
		if q := l.log.Topology.Queue(id); q != nil && q.HoldsClientState() {
			name = "(retained)"
		} else if !known {
			name = "#" + name
		}
		l.last.Queues = append(l.last.Queues, name)
	}
	if m.keep > 0 {
		l.last.Why = cmp.Or(why, "in a transaction")
	}
}

// endRecord counts the last record, with the messages that must go together with the chosen ones.
func (l *eraseList) endRecord() {
	if l.last.LSN == 0 {
		return
	}
	if e := &l.listed[len(l.listed)-1]; len(l.bundle) > 0 {
		b, _ := bundle.Of(l.bundle) // the reader has unpacked it
		e.Offsets = b.Affected(e.Offsets)
		l.result.Batched += len(e.Offsets) - l.last.Messages
		l.last.Messages, l.last.Offsets = len(e.Offsets), e.Offsets[:min(len(e.Offsets), api.ErasedShown)]
	}
	l.result.Messages += l.last.Messages
	for _, name := range l.last.Queues {
		l.places[api.ErasedPlace{VHost: l.last.VHost, Queue: name}] += l.last.Messages
	}
	if len(l.last.Queues) == 0 {
		l.places[api.ErasedPlace{VHost: l.last.VHost}] += l.last.Messages
	}
	if len(l.result.Shown) < api.ErasedShown {
		l.last.Queues = l.last.Queues[:min(len(l.last.Queues), api.ErasedShown)]
		l.result.Shown = append(l.result.Shown, l.last)
	}
}

func (l *eraseList) finish() api.EraseList {
	l.endRecord()
	for place, n := range l.places {
		place.Messages = n
		l.result.Places = append(l.result.Places, place)
	}
	l.result.TrimPlaces()
	return api.EraseList{Erasable: l.result, Listed: segment.AppendErased(nil, l.listed), ColdHosts: l.coldHosts}
}
