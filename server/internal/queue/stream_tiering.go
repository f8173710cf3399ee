package queue

import (
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
)

// Tiering is the part of a stream that decides which messages are uploaded, and which leave the local disks. The broker's worker does the
// I/O between these calls. Guarded by the state lock.
type Tiering struct {
	stream   *Stream
	listed   bool // on the agenda's list, or with the worker
	examined bool // since the rules or the free space last changed
	next     TieringWait
	worker   any
}

// Tiering returns the part that moves the stream's messages to the bucket.
func (s *Stream) Tiering() *Tiering { return &s.tiering }

// TieringWait says when a stream is listed again: as soon as one of the conditions holds.
type TieringWait struct {
	Pending int64 // threshold for the bytes that are not uploaded; 0 is none
	Until   int64 // deadline in ms; 0 is none
	Excess  int64 // threshold for the bytes above the size limit; 0 is none
}

// TakeTiering returns a stream that needs the worker, or nil. [Tiering.Examined] must follow.
func (a *Agenda) TakeTiering() *Queue {
	if len(a.tiering) == 0 {
		return nil
	}
	q := takeFirst(&a.tiering)
	q.stream.tiering.examined = true
	return q
}

// HasTiering reports whether TakeTiering has a stream.
func (a *Agenda) HasTiering() bool { return len(a.tiering) > 0 }

// inUse reports whether the stream has local-bytes or a cold part.
func (t *Tiering) inUse() bool {
	return t.stream.q.rules.LocalBytes >= 0 || t.stream.State().Cold.Last() != nil
}

// check lists the stream if the worker may have something to do.
func (t *Tiering) check(now int64) {
	q, wait := t.stream.q, t.next
	if t.listed || !t.inUse() {
		t.next.Until = 0
		return
	}
	grown := wait.Pending > 0 && t.Pending() >= wait.Pending || wait.Excess > 0 && t.Excess() >= wait.Excess
	if !t.examined || wait.Until != 0 && wait.Until <= now || grown {
		t.listed, t.next.Until = true, 0
		q.agenda.tiering = append(q.agenda.tiering, q)
	}
}

// Examined ends the worker's turn.
func (t *Tiering) Examined(next TieringWait) {
	t.listed, t.next = false, next
	t.schedule()
}

// nextTime returns when the stream must be listed again, in ms, or 0 for never.
func (t *Tiering) nextTime() int64 { return t.next.Until }

// reset makes the next check list the stream.
func (t *Tiering) reset() { t.examined = false }

// Reexamine lists the stream for the worker at the next dispatch.
func (t *Tiering) Reexamine() {
	t.reset()
	t.schedule()
}

// Undone is called after an undo has added to the cold part.
func (t *Tiering) Undone() {
	t.stream.q.stats.changing()
	t.Reexamine()
}

func (t *Tiering) schedule() {
	if q := t.stream.q; !q.deleted {
		q.agenda.schedule(q)
	}
}

// Worker returns a place for the worker's own state, which ends with the stream.
func (t *Tiering) Worker() *any { return &t.worker }

// LocalBytes returns the size of the messages on the disks.
func (t *Tiering) LocalBytes() int64 { return t.stream.entries.LiveBytes() }

// Pending returns the size of the messages that are not uploaded.
func (t *Tiering) Pending() int64 { return max(t.LocalBytes()-t.stream.State().Cold.Copied(), 0) }

// Excess returns by how much a stream with a cold part exceeds its size limit. It is not positive otherwise.
func (t *Tiering) Excess() int64 {
	s := t.stream
	if messages, bytes := s.State().Cold.Size(); messages > 0 && s.q.rules.MaxBytes >= 0 {
		return bytes + t.LocalBytes() - s.q.rules.MaxBytes
	}
	return 0
}

// LocalStart returns the point before the first message on the disks.
func (t *Tiering) LocalStart() (p cold.Point) {
	state := t.stream.State()
	if state.Cold != nil {
		p = state.Cold.Local
	}
	p.Offset, p.Record = state.First, state.After
	return p
}

// Uploaded returns the point from which on the local messages are not uploaded.
func (t *Tiering) Uploaded() cold.Point {
	state := t.stream.State()
	if run := state.Cold.Last(); run != nil && run.End.Record >= state.After {
		return run.End
	}
	return t.LocalStart()
}

// Planned is a record of a fragment that has yet to be read.
type Planned struct {
	LSN segment.LSN
	cold.Entry
}

// Plan returns the records of the fragment after a point, and its end without a time. It returns none if retention has passed the point.
func (t *Tiering) Plan(from cold.Point) (records []Planned, end cold.Point, err error) {
	s, r := t.stream, Reading{whole: true}
	if s.q.deleted || from.Record < s.State().After {
		return nil, from, nil
	}
	if err := s.moveTo(&r, from.Record+1); err != nil {
		return nil, from, err
	}
	for end = from; len(records) < cold.FragmentRecords; {
		lsn, size, at := s.step(&r, endOfLog)
		if lsn == 0 || len(records) > 0 && end.Bytes+int64(size)-from.Bytes > cold.FragmentBytes {
			break
		}
		messages := at.end - at.first
		records = append(records, Planned{lsn, cold.Entry{Offset: at.first, Messages: uint32(messages), Size: size}})
		end = cold.Point{Offset: at.end, Record: lsn, Messages: end.Messages + int64(messages), Bytes: end.Bytes + int64(size)}
	}
	return records, end, s.entries.Err()
}

// Surplus returns the oldest messages that exceed a size and are uploaded, if there are any. The newest message always stays, so that a
// consumer of the last one never needs the bucket.
func (t *Tiering) Surplus(keep int64) (shed Shed, ok bool) {
	s := t.stream
	run, excess := s.State().Cold.Last(), t.LocalBytes()-keep
	if s.q.deleted || run == nil || excess <= 0 {
		return shed, false
	}
	to, found, err := s.entries.Prefix(excess)
	if !found {
		to = s.entries.Last() - 1
	}
	to = min(to, run.End.Record)
	if head, _ := s.entries.Head(); err != nil || head > to {
		return shed, false
	}
	return s.shedUpTo(Shed{Cold: true}, to)
}

// noteShed adds to a removal what it means for the cold part. If retention removes local messages, the older ones go too.
func (t *Tiering) noteShed(shed *Shed) error {
	s, p := t.stream, t.LocalStart()
	if !t.inUse() && s.State().Cold == nil { // an undo needs the totals, even if no run is left
		return nil
	}
	messages, bytes, err := s.entries.SizeUpTo(shed.After.After)
	p = cold.Point{Offset: shed.After.First, Record: shed.After.After, Time: p.Time, Messages: p.Messages + messages, Bytes: p.Bytes + bytes}
	if run := s.State().Cold.Last(); run != nil && run.End.Record == p.Record { // an erasure may have changed the size of a bundle
		p.Messages, p.Bytes = run.End.Messages, run.End.Bytes
	}
	change := &cold.Part{Local: p}
	if logged := s.State().Cold; logged != nil {
		change.Undos = logged.Undos
	}
	if shed.After.Cold = change; !shed.Cold {
		change.First = p
		return err
	}
	for _, run := range s.State().Cold.Runs { // repeated, so that one damaged note cannot make the stream forget where the messages are
		if run.End.Offset > s.State().First && run.From.Offset < p.Offset {
			change.Runs = append(change.Runs, run)
		}
	}
	return err
}
