package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

const endOfLog = ^segment.LSN(0)

// Needs implements [cold.Streams]. It looks at the losses last, so that it misses none that happens meanwhile.
func (t *Tier) Needs(ctx context.Context) (cold.Needs, error) {
	s := t.cfg.Store
	needs := cold.Needs{AsOf: s.Log.Last()}
	// No step may be under way. It could log a run that it has begun earlier, or extend one that retention has just removed.
	if err := t.steps.Acquire(ctx, stepsAtOnce); err != nil {
		return needs, err
	}
	present, openFrom := t.parts(), cmp.Or(segment.LSN(t.firstRun.Load()), endOfLog)
	t.steps.Release(stepsAtOnce)
	for _, p := range present {
		needs.Add(p.Part, openFrom)
	}
	lost, err := t.lostParts(ctx, present)
	if err != nil {
		return needs, err
	}
	for _, p := range lost {
		needs.Add(p.Part, endOfLog)
	}
	needs.Runs = cold.MergeNeeds(needs.Runs)
	// The removals that shortened the list must be safe, or another leader could still need their fragments.
	return needs, t.term().AwaitSafeAndSynced(ctx, s.Log.Last())
}

// streamPart is the cold part of a stream, with the ids of that stream and its predecessors.
type streamPart struct {
	*cold.Part
	lineage []segment.QueueID
}

// parts returns the cold parts of all streams.
func (t *Tier) parts() (all []streamPart) {
	for _, h := range t.cfg.Store.Hosts() {
		for q := range h.QueuesInTurn {
			if q.Stream && q.AsStream().State().Cold.Last() != nil {
				all = append(all, streamPart{q.AsStream().State().Cold, q.Lineage()})
			}
		}
	}
	return all
}

// lostParts returns the cold parts that the undos of deletions and limits would give. They may overlap the present ones, and each other.
func (t *Tier) lostParts(ctx context.Context, present []streamPart) (lost []streamPart, _ error) {
	latest := make(map[segment.QueueID]*cold.Part)
	for _, p := range present {
		for _, id := range p.lineage {
			latest[id] = p.Part
		}
	}
	for _, loss := range slices.Backward(t.cfg.Store.History().Pins.Losses) {
		if !loss.Cold {
			continue
		}
		var part *cold.Part
		err := t.readLoss(loss.Record, func(r segment.Record) error {
			part = schema.LostColdPart(r.Payload())
			return nil
		})
		if err := cmp.Or(ctx.Err(), err); err != nil {
			return nil, err
		}
		if part = latest[loss.Queue].Since(part); part != nil { // an undo also takes what the later runs have lost
			lost, latest[loss.Queue] = append(lost, streamPart{Part: part}), cmp.Or(latest[loss.Queue], part)
		}
	}
	return lost, nil
}

// readLoss reads the record of a loss. It skips one that is gone or damaged for good, because no undo can use that.
func (t *Tier) readLoss(lsn segment.LSN, use func(segment.Record) error) error {
	view := t.cfg.Store.Log.NewView()
	defer view.Release()
	err := view.Read(lsn, use)
	if err == nil || errors.Is(err, wal.ErrGone) || errors.Is(err, segment.ErrCorrupt) && !t.cfg.AwaitsRepair(lsn) {
		return nil
	}
	return fmt.Errorf("the loss in record %d: %w", lsn, err)
}

// CannotErase reports whether one of some messages may be in a fragment, although this broker has no target to write to.
func (t *Tier) CannotErase(listed *erasure.Set) bool {
	return t.cfg.Writer == nil && t.MayHave(listed)
}

// MayHave implements [cold.Streams].
func (t *Tier) MayHave(listed *erasure.Set) bool {
	present := t.parts()
	lost, err := t.lostParts(t.ctx, present)
	if err != nil {
		return true
	}
	for _, part := range slices.Concat(present, lost) {
		for _, run := range part.Runs {
			if len(listed.Within(segment.Range{From: max(run.From.Record, part.First.Record) + 1, To: run.End.Record})) > 0 {
				return true
			}
		}
	}
	return false
}
