package tiering

import (
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A deleted stream returns with the runs that it had. Only then are the fragments that the target lacks uploaded again from the log, because
// Needs keeps only the runs of a stream or a loss.

// Check counts the cold messages of a deleted stream, and those of them that neither the target nor the log has. If failed is the
// Unchecked of an earlier stream, the target is not asked again. The log's history must be kept until [Tier.Refill] returns.
func (t *Tier) Check(stream *queue.Declaration, logged *queue.StreamState, lineage []segment.QueueID, failed error) Returned {
	messages, bytes := logged.Cold.Size()
	if messages == 0 {
		return Returned{}
	} else if failed != nil {
		return Returned{Messages: int(messages), Bytes: bytes, Unchecked: failed}
	}
	r, _ := newLogSource(t, stream, logged, lineage).check()
	return r
}

// HasTarget reports whether the broker has a target from which to read cold messages.
func (t *Tier) HasTarget() bool { return t.cfg.Pool != nil }

// check counts the messages of the stream's cold part. It also returns the pieces whose fragments the target lacks.
func (s *logSource) check() (r Returned, lacking []piece) {
	part, finder := s.logged.Cold, cold.Finder{Store: s.tier.cfg.Pool, Names: 1000}
	messages, bytes := part.Size()
	r.Messages, r.Bytes = int(messages), bytes
	for at := part.First; at.Offset < part.Local.Offset; {
		found, run := []piece{{from: at, end: part.Local, place: nowhere}}, part.RunAt(at.Offset)
		if run != nil && run.From.Offset <= at.Offset {
			if found, r.Unchecked = s.findPieces(&finder, part, at, part.Local); r.Unchecked != nil {
				break
			}
		} else if run != nil && run.From.Offset < part.Local.Offset {
			found[0].end = run.From
		}
		for _, p := range found {
			if at = p.end; !p.exists() {
				r.Messages, r.Bytes = r.Messages-p.messages(), r.Bytes-(p.end.Bytes-p.from.Bytes)
			}
			switch p.place { // the stream had lost those that are nowhere before
			case misplaced:
				r.Missing, lacking = r.Missing+p.messages(), append(lacking, p)
			case inLog:
				r.inLog, lacking = r.inLog+p.messages(), append(lacking, p)
			}
		}
	}
	return r, lacking
}

// Refill uploads the cold messages that Check has found only in the log, once their stream q is back. It returns how many of them stay
// missing, and about their bytes. No lock may be held.
func (t *Tier) Refill(h *state.Host, q *queue.Queue, checked Returned) (missing int, bytes int64) {
	if q != nil && q.Stream { // the worker may have examined it between its declaration and the note of its cold part
		h.LockQueues()
		q.AsStream().Tiering().Reexamine()
		h.UnlockAndDispatch()
	}
	if checked.inLog == 0 {
		return 0, 0
	}
	missing = checked.inLog
	if q != nil && q.Stream { // or a client has deleted it again
		if r, err := t.refill(h, q); err != nil {
			t.cfg.Logger.Warn("undo cannot upload the messages whose objects the target lacks", "queue", q.Name, "vhost", h.Name, "error", err)
		} else {
			missing = max(r.Missing-checked.Missing, 0)
		}
	}
	return missing, checked.Bytes / int64(max(checked.Messages, 1)) * int64(missing)
}

func (t *Tier) refill(h *state.Host, q *queue.Queue) (r Returned, _ error) {
	resume, err := t.pauseSteps()
	if err != nil {
		return r, err
	}
	defer resume()
	h.LockQueues()
	s, logged := t.streamOf(h, q), q.AsStream().State()
	h.UnlockQuiet()
	if logged.Cold == nil {
		return r, errWaits
	}
	source := newLogSource(t, &q.Declaration, logged, q.Lineage())
	r, lacking := source.check()
	if r.Unchecked != nil || r.inLog == 0 {
		return r, r.Unchecked
	}
	uploaded, err := s.uploadPieces(source, lacking)
	if err != nil {
		return r, err
	}
	now := q.AsStream().State().Cold
	if now.First.Offset != logged.Cold.First.Offset {
		return r, errRetention
	}
	return r, s.logUndo(*now, lacking, uploaded)
}
