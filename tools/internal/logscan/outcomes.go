package logscan

import (
	"iter"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/outcome"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/wal"
)

// outcomeLog is a reader's log for an [outcome.Ledger]. It never moves that reader.
type outcomeLog struct {
	of      *Reader
	ledgers [2]*outcome.Ledger // without and with publishers; each is nil until it is needed
	cursor  *wal.Cursor        // of Record
}

// nearby is how many records Record reads past, rather than begin again.
const nearby = 64

// Read implements [outcome.Log]. It reports no faults; the outcomes that they hide are unknown.
func (l *outcomeLog) Read(from segment.LSN, visit func(segment.Record, time.Time, *history.Topology)) outcome.Coverage {
	r := l.of.sibling()
	c := outcome.Coverage{Last: r.Log.Last(), CompleteFrom: r.CompleteFrom()}
	r.Begin(max(from, r.Log.First()))
	defer r.cursor.Close()
	if Workers(r.job.Ctx) > 0 && len(r.Log.Faults()) == 0 {
		r.cursor.SkimAround(segment.Range{To: c.Last}, nil)
	}
	for lost := r.lost; r.Next(); lost = r.lost {
		if r.lost != lost {
			c.DamagedTo = r.LSN()
		}
		record := r.Record()
		if record.Kind() == segment.KindConsumer {
			r.Topology.ForgetConsumers()
		}
		visit(record, r.Time, r.Topology)
	}
	if r.Err() != nil || r.Interrupted() != nil || uint64(r.cursor.Skipped())+r.cursor.Missed() != r.lost {
		c.DamagedTo = c.Last
	}
	if now := r.CompleteFrom(); now != c.CompleteFrom { // the caller may still read a file whose settles were dropped meanwhile
		c.CompleteFrom, c.DamagedTo = now, max(c.DamagedTo, now-1)
	}
	r.addPinnedQueues()
	c.Topology, c.Last = r.Topology, max(c.Last, r.LastRead())
	return c
}

// Record implements [outcome.Log].
func (l *outcomeLog) Record(lsn segment.LSN) segment.Record {
	if lsn < l.of.Log.First() {
		return nil
	}
	if l.cursor == nil || lsn <= l.cursor.LSN() || lsn > l.cursor.LSN()+nearby {
		l.close()
		l.cursor = l.of.Log.Cursor(lsn)
	}
	for l.cursor.Next() && l.cursor.LSN() <= lsn {
		if l.cursor.LSN() == lsn {
			return l.cursor.Record()
		}
	}
	l.close()
	return nil
}

// close releases the cursor. l may be nil.
func (l *outcomeLog) close() {
	if l != nil && l.cursor != nil {
		l.cursor.Close()
		l.cursor = nil
	}
}

func (r *Reader) outcomeLog() *outcomeLog {
	if r.outcomes == nil {
		r.outcomes = &outcomeLog{of: r}
	}
	return r.outcomes
}

func (l *outcomeLog) ledger(publishers bool) *outcome.Ledger {
	ledger := &l.ledgers[0]
	if publishers {
		ledger = &l.ledgers[1]
	}
	if *ledger == nil {
		*ledger = outcome.NewLedger(l, outcome.Options{Publishers: publishers})
	}
	return *ledger
}

// Outcomes returns what became of the current message in the queues that the user may read, without the connections that the user may not
// see. The first call reads the rest of the log. The result is valid until the next call.
func (r *Reader) Outcomes(publishers bool) []outcome.Outcome {
	record := r.Record()
	all := r.outcomeLog().ledger(publishers).Of(outcome.Message{Record: record, Time: r.Time, Queues: r.Holders, Former: r.Queues[len(r.Holders):]})
	if !r.Restricted() {
		return all
	}
	all = slices.DeleteFunc(all, func(o outcome.Outcome) bool { return !r.MayRead(o.QueueID) || r.tooOld(record, o.QueueID) })
	for i := 0; i < len(all) && !r.SeesAllPublishers(); i++ {
		o := &all[i]
		if o.Publisher != nil && o.Publisher.Login != r.job.Scope.Viewer {
			o.Publisher = nil
		}
		r.hideConsumer(&o.Ending)
		for j := range o.Earlier {
			r.hideConsumer(&o.Earlier[j])
		}
	}
	return all
}

// hideConsumer removes the consumer of another user.
func (r *Reader) hideConsumer(e *outcome.Ending) {
	if e.Consumer != nil && !r.MaySeeConsumerOf(e.Consumer.User) {
		e.Consumer = nil
	}
}

// MaySeeConsumerOf reports whether the user may see the consumers of a user.
func (r *Reader) MaySeeConsumerOf(user string) bool {
	return r.SeesAllPublishers() || user != "" && user == r.job.Scope.User
}

// Settled lets a filter test the messages of a settle. It yields nil if the log lacks records of a range.
func (r *Reader) Settled(s *segment.Settle) iter.Seq[selection.Position] {
	return func(yield func(selection.Position) bool) {
		other := r.sibling()
		other.only = r.only.fresh()
		other.Restores, other.outcomes = r.Restores, r.outcomeLog()
		for span := range s.Ranges() {
			span.To = min(span.To, r.LSN())
			if !other.yieldMessages(span, s.Queue, yield) {
				return
			}
		}
	}
}

// yieldMessages yields the reader at each message of a queue in a range, and reports whether the caller wants more.
func (r *Reader) yieldMessages(span segment.Range, queue segment.QueueID, yield func(selection.Position) bool) bool {
	r.cursor, r.last, r.until = r.Log.Cursor(max(span.From, r.Log.First())), 0, Position{LSN: span.To}
	defer r.cursor.Close()
	records := segment.LSN(0)
	for r.NextMessage() {
		if r.Following() == 0 {
			records++
		}
		there := slices.Contains(r.Queues, queue) || slices.ContainsFunc(r.Restored, func(q *Restored) bool { return q.ID == queue })
		if there && r.Record().Kind() == segment.KindPublish && !r.Hidden() && !yield(r) {
			return false
		}
	}
	return records > span.To-span.From || yield(nil)
}
