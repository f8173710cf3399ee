package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The note of a stricter policy describes the stream's cold part, and pins its local messages. The undo moves the first point of the cold part
// back. Local messages that were removed before their upload return as a new run. The index cannot take them, because it has only the
// newest messages, and those that followed them may be cold by now. So do the messages whose fragments the target lacks.

// Returned counts the cold messages of an undo.
type Returned struct {
	Messages int
	Bytes    int64
	Missing  int // further ones that neither the target nor the log has
	// Unchecked says why the target could not be asked for the fragments, or is nil.
	Unchecked error

	inLog int // of Messages, those that [Tier.Refill] must upload again
}

// Limit is a policy that has made the retention of a stream stricter. An undone deletion may stand for the policies that were set while the
// stream was gone, because those have no note.
type Limit struct {
	Record segment.LSN
	Time   int64 // in ms

	part   *cold.Part
	before state.Retention
}

// LimitUndo is the plan to undo a [Limit], and the later ones of its stream.
type LimitUndo struct {
	Limit
	Returned
	// OverLimit counts the further messages that the present rules would remove at once.
	OverLimit int

	stream *stream
	first  cold.Point // of the stream's cold part when the plan was made
	whole  *cold.Part // that part with all runs that the limits describe
	source *logSource
	pieces []piece // to restore
}

// piece is the messages between two points. One fragment has them, or would have.
type piece struct {
	from, end cold.Point
	place     place
}

// place is where the messages of a piece are.
type place int

const (
	inTarget place = iota
	inLog
	misplaced // a run has them, but the target lacks their fragments
	nowhere
)

func (p *piece) exists() bool  { return p.place == inTarget || p.place == inLog }
func (p *piece) messages() int { return int(max(p.end.Messages-p.from.Messages, 0)) }

var errRetention = errors.New("retention has just removed further messages")

// Checkpoints wait for an undo, so each of its waits for the target is limited.
const (
	listingTimeout = 30 * time.Second
	uploadTimeout  = time.Minute // for one fragment, or for the steps that are under way
)

// findPiece returns the piece that begins at a point within a run, and ends no later than another.
func (t *Tier) findPiece(finder *cold.Finder, part *cold.Part, from, limit cold.Point) (piece, error) {
	if t.cfg.Pool == nil {
		return piece{}, errNoTarget
	}
	ctx, cancel := context.WithTimeout(t.ctx, listingTimeout)
	defer cancel()
	o, err := finder.At(ctx, part, from.Offset)
	p := piece{from: from, end: o.End}
	if errors.Is(err, cold.ErrMissing) {
		if p.place = misplaced; o.From < o.End.Offset { // the name of the next fragment has only the totals at its end
			messages := max(o.End.Messages-from.Messages, 1)
			n := max(messages-int64(o.End.Offset-o.From), 0)
			p.end = cold.Point{Offset: o.From, Record: o.After, Time: from.Time, Messages: from.Messages + n}
			p.end.Bytes = from.Bytes + (o.End.Bytes-from.Bytes)/messages*n
		}
	} else if err != nil {
		return p, err
	}
	for _, end := range [...]cold.Point{part.RunAt(from.Offset).End, limit} {
		if end.Offset < p.end.Offset {
			end.Time = p.end.Time
			p.end = end
		}
	}
	return p, nil
}

// findPieces is findPiece, but takes from the log what the target lacks, if the broker can upload it again.
func (s *logSource) findPieces(finder *cold.Finder, part *cold.Part, from, limit cold.Point) ([]piece, error) {
	t := s.tier
	p, err := t.findPiece(finder, part, from, limit)
	if err != nil || p.place != misplaced || t.cfg.Writer == nil {
		return []piece{p}, err
	}
	return s.replace(p)
}

// limitsOf returns the limits of a stream that can be undone, from a record on, newest first.
func (t *Tier) limitsOf(lineage []segment.QueueID, from segment.LSN, deletions bool) (all []Limit, err error) {
	for _, l := range slices.Backward(t.cfg.Store.History().Pins.Losses) {
		if err != nil || l.Kind != pins.Limited && !deletions || !l.Cold || l.Record < from || !slices.Contains(lineage, l.Queue) {
			continue
		}
		err = t.readLoss(l.Record, func(r segment.Record) error {
			table, _, err := state.DecodeRecord(r.Payload())
			if err != nil {
				return err
			}
			c, err := state.DecodeChange(table)
			limit := Limit{l.Record, r.Time(), schema.DefinedColdPart(c.Definition), state.RetentionOf(queue.NoRules)}
			if c.Note != nil && c.Note.Before != nil {
				limit.before = *c.Note.Before
			}
			if limit.part != nil {
				all = append(all, limit)
			}
			return err
		})
	}
	return all, err
}

// PlanUndo plans the undo of the limit in a record. If that is 0, it chooses the newest limit from which on the present rules keep
// the most messages. It returns nil if the stream has lost nothing by that limit, or by any. With deletions, those count as limits too.
// The log's history must be kept until Undo returns.
func (t *Tier) PlanUndo(h *state.Host, q *queue.Queue, record segment.LSN, deletions bool) (*LimitUndo, error) {
	limits, err := t.limitsOf(q.Lineage(), record, deletions)
	if err != nil || len(limits) == 0 || record != 0 && limits[len(limits)-1].Record != record {
		return nil, err
	}
	h.LockQueues()
	u := &LimitUndo{stream: t.streamOf(h, q), whole: q.AsStream().State().Cold}
	rules, localBytes := state.RetentionOf(q.Rules()), u.stream.LocalBytes()
	h.UnlockQuiet()
	if u.whole == nil {
		return nil, nil
	}
	u.first, u.source = u.whole.First, newLogSource(t, &q.Declaration, q.AsStream().State(), q.Lineage())
	for _, l := range limits {
		u.whole = u.whole.Since(l.part)
	}
	if err := u.findPieces(); err != nil {
		return nil, err
	}
	if record != 0 {
		limits = limits[len(limits)-1:]
	}
	if !u.choose(limits, rules, u.whole.Local.Bytes+localBytes) {
		return nil, nil
	}
	return u, nil
}

// findPieces finds all that the stream has lost since its oldest limit.
func (u *LimitUndo) findPieces() (err error) {
	t := u.stream.tier
	finder := cold.Finder{Store: t.cfg.Pool, Names: 1000}
	for at := u.whole.First; at.Offset < u.first.Offset; at = u.pieces[len(u.pieces)-1].end {
		found := make([]piece, 1)
		if run := u.whole.RunAt(at.Offset); run != nil && run.From.Offset <= at.Offset {
			found, err = u.source.findPieces(&finder, u.whole, at, u.first)
		} else if run != nil && run.From.Offset < u.first.Offset {
			found[0], _, err = u.source.next(at, run.From)
		} else {
			found[0], _, err = u.source.next(at, u.first)
		}
		if err != nil {
			return err
		}
		u.pieces = append(u.pieces, found...)
	}
	return nil
}

// choose chooses a limit and the pieces to restore, and counts them. It reports false if the stream has lost only what its earlier rules
// would have removed too. total is the running total of bytes at the stream's end.
func (u *LimitUndo) choose(limits []Limit, rules state.Retention, total int64) bool {
	all := u.pieces
	start, wanted := u.firstKept(rules, 0, total), len(all)
	for _, l := range limits {
		i := slices.IndexFunc(all, func(p piece) bool { return p.end.Offset > l.part.First.Offset })
		if i >= 0 && (wanted > start || wanted == len(all)) {
			if i = u.firstKept(l.before, i, total); i < wanted {
				u.Limit, wanted = l, i
			}
		}
	}
	// Retention keeps a fragment that only begins beyond the limit. That alone does not show that the policy has been corrected.
	if start > wanted && start == len(all)-1 && rules.MaxBytes >= 0 && total-all[start].from.Bytes > rules.MaxBytes {
		start++
	}
	u.pieces = nil
	for i := wanted; i < len(all); i++ {
		switch p := &all[i]; {
		case !p.exists():
			u.Missing += p.messages()
		case i < start:
			u.OverLimit += p.messages()
		default:
			u.Messages, u.Bytes = u.Messages+p.messages(), u.Bytes+p.end.Bytes-p.from.Bytes
		}
		if u.pieces == nil && u.Messages > 0 { // readers of the first message must not wait for missing fragments
			u.pieces = all[i:]
		}
	}
	return u.Messages+u.Missing+u.OverLimit > 0
}

// firstKept returns the index of the first piece, from one on, that retention would keep under some limits.
func (u *LimitUndo) firstKept(limits state.Retention, from int, total int64) int {
	now := u.stream.tier.cfg.Now()
	for i := from; i < len(u.pieces); i++ {
		p := &u.pieces[i]
		hasTime := p.place != nowhere
		if limits.MaxBytes >= 0 && total-p.end.Bytes >= limits.MaxBytes || limits.MaxAge > 0 && hasTime && p.end.Time+limits.MaxAge <= now {
			from = i + 1
		} else if hasTime {
			break
		}
	}
	return from
}

// pauseSteps lets no stream take a step until resume is called. So the runs stay as they are, and Needs misses no upload.
func (t *Tier) pauseSteps() (resume func(), _ error) {
	ctx, cancel := context.WithTimeout(t.ctx, uploadTimeout)
	defer cancel()
	if err := t.steps.Acquire(ctx, stepsAtOnce); err != nil {
		return nil, fmt.Errorf("uploads to the target are still under way: %w", err)
	}
	return func() { t.steps.Release(stepsAtOnce) }, nil
}

// Undo carries out a plan that has messages.
func (t *Tier) Undo(u *LimitUndo) error {
	resume, err := t.pauseSteps()
	if err != nil {
		return err
	}
	defer resume()
	s := u.stream
	uploaded, err := s.uploadPieces(u.source, u.pieces)
	if err != nil {
		return err
	}
	logged := s.queue.AsStream().State()
	if logged.Cold.First.Offset != u.first.Offset {
		return errRetention
	}
	return s.logUndo(*logged.Cold.Since(&cold.Part{First: u.pieces[0].from, Runs: u.whole.Runs}), u.pieces, uploaded)
}

// logUndo logs the cold part that an undo gives, with the runs that it has uploaded for some pieces. The steps must be paused.
func (s *stream) logUndo(part cold.Part, pieces []piece, uploaded []cold.Run) error {
	for _, run := range uploaded {
		part.Runs = cold.Replace(part.Runs, run)
	}
	part.Undos++
	s.run = "" // it may be in two pieces now, and a change would extend the first
	change := &queue.StreamState{Cold: &part}
	if slices.ContainsFunc(pieces, func(p piece) bool { return p.place == misplaced }) {
		change.ColdDoubts, s.doubtFrom = s.queue.AsStream().State().ColdDoubts|1, 0
	}
	if err := s.note(change); err != nil {
		return err
	}
	s.locked(s.Undone)
	return nil
}

// uploadPieces uploads the pieces that only the log has, and returns their runs.
func (s *stream) uploadPieces(source *logSource, pieces []piece) (runs []cold.Run, err error) {
	for _, p := range pieces {
		if p.place != inLog {
			continue
		}
		if n := len(runs); n == 0 || runs[n-1].End.Offset != p.from.Offset {
			if s.tier.cfg.Writer == nil {
				return nil, errNoBackup
			}
			folder, err := s.folderAfter(nil, p.from)
			if err != nil {
				return nil, err
			}
			runs = append(runs, cold.Run{Folder: folder, From: p.from})
		}
		run := &runs[len(runs)-1]
		if run.End, err = s.putPiece(source, run.Folder, p); err != nil {
			return nil, err
		}
	}
	return runs, nil
}

// putPiece uploads the fragment of a piece, and returns its end.
func (s *stream) putPiece(source *logSource, folder string, p piece) (cold.Point, error) {
	t := s.tier
	found, records, err := source.next(p.from, p.end)
	ctx, cancel := context.WithTimeout(t.ctx, uploadTimeout)
	defer cancel()
	if err == nil && found != p {
		err = fmt.Errorf("the records %d to %d can no longer be read", p.from.Record+1, p.end.Record)
	}
	if err = cmp.Or(err, t.term().AwaitSafeAndSynced(ctx, p.end.Record)); err != nil {
		return p.end, err
	}
	size := p.end.Bytes - p.from.Bytes + int64(len(records))*entryOverhead
	release, err := t.cfg.Pool.uploads.acquire(ctx, size)
	if err != nil {
		return p.end, err
	}
	defer release()
	one := &upload{object: cold.Object{Folder: folder, From: p.from.Offset, After: p.from.Record, End: p.end}}
	err = s.put(ctx, one, records, size)
	return one.object.End, err
}
