package broker

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/state"
)

const (
	// An unfinished erasure is looked at again after a pause, which doubles up to the second of these.
	erasurePause    = 100 * time.Millisecond
	erasurePauseMax = 5 * time.Second
	// lateCopyTime is how long after an erasure a batch may still be appended that was staged with a copy of one of its messages.
	lateCopyTime = time.Second
)

// Eraser is the part of a broker that erases messages. It logs the decision, removes the messages from their queues, and logs when all
// members have rewritten their files: see [state.Erasure] and store.Erasures.
type Eraser struct {
	broker *Broker
	kick   chan struct{} // capacity 1

	working sync.Mutex // held while the messages of an erasure are removed, so that it is not finished too early
	mu      struct {
		sync.Mutex
		jobs map[segment.LSN]*erasureJob
	}
}

// erasureJob is what this term knows of an unfinished erasure. Guarded by Eraser.mu.
type erasureJob struct {
	listed   *erasure.Set
	removed  bool // the log has a settle for each of its messages
	inFlight int
	// checkAt is when to look for late copies, or zero once that is done. Only the term that has logged the erasure can have them.
	checkAt time.Time
	by      access.Author
	copies  []segment.LSN // the later erasures that have late copies of its messages
}

func newEraser(b *Broker) *Eraser {
	e := &Eraser{broker: b, kick: make(chan struct{}, 1)}
	e.mu.jobs = make(map[segment.LSN]*erasureJob)
	return e
}

// Erase erases messages, and the copies that were made of them after the record searchedTo. It returns the erasure's record once that is
// safe, and no queue has the messages ready. Their bytes leave the disks later: see [Eraser.Unfinished].
func (e *Eraser) Erase(ctx context.Context, listed []segment.Erased, searchedTo segment.LSN, by access.Author) (segment.LSN, error) {
	return e.EraseWithCold(ctx, listed, nil, searchedTo, by)
}

// EraseWithCold is Erase for a list with records that only cold parts have. coldHosts has the ids of their virtual hosts, by record.
func (e *Eraser) EraseWithCold(ctx context.Context, listed []segment.Erased, coldHosts map[uint64]uint32, searchedTo segment.LSN, by access.Author) (segment.LSN, error) {
	b, search := e.broker, newCopySearch(e.broker, (*erasure.Set)(nil).With(listed), searchedTo+1)
	search.coldHosts = coldHosts
	if err := b.checkListed(search.found.All()); err != nil {
		return 0, err
	}
	record, err := e.commit(search, by)
	if err != nil {
		return 0, b.withTermError(err)
	}
	b.forgetErased()
	defer chans.Signal(e.kick)
	if err := b.store.Erasures.Mark(ctx, record); err != nil {
		return record, b.withTermError(err)
	}
	return record, e.removeFromQueues(record)
}

// commit logs an erasure. No restore is between its search and its record meanwhile, and no move or dead letter between its read and its copy.
func (e *Eraser) commit(search *copySearch, by access.Author) (segment.LSN, error) {
	b := e.broker
	defer b.store.KeepHistory()()
	err := search.countListed()
	if err == nil {
		err = search.advance() // most of the log, while transfers go on
	}
	for h := range search.countsByHost() {
		if err != nil {
			break
		}
		var resume func()
		if resume, err = h.Leader().(*VHost).PauseTransfers(); err == nil {
			defer resume()
		}
	}
	if err == nil {
		err = search.advance()
	}
	if err != nil {
		return 0, err
	}
	e.mu.Lock() // the worker must not see the erasure before its job
	defer e.mu.Unlock()
	record, err := b.state.CommitErasure(b.term, &state.Erasure{Listed: search.found.All(), By: by, Counts: search.countsByHost()})
	if err == nil {
		e.mu.jobs[record] = &erasureJob{listed: search.found, checkAt: time.Now().Add(lateCopyTime), by: by}
	}
	return record, err
}

// job returns a copy of an erasure's job, which it makes if an earlier term has logged the erasure.
func (e *Eraser) job(record segment.LSN) (erasureJob, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.jobs[record] == nil {
		listed, err := e.broker.log.Eraser.Listed(record)
		if err != nil && !e.broker.cfg.Repair {
			return erasureJob{}, err
		}
		e.mu.jobs[record] = &erasureJob{listed: (*erasure.Set)(nil).With(listed)}
	}
	return *e.mu.jobs[record], nil
}

func (e *Eraser) change(record segment.LSN, change func(*erasureJob)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if j := e.mu.jobs[record]; j != nil {
		change(j)
	}
}

// removeFromQueues removes the messages of an erasure from all queues, unless that is done.
func (e *Eraser) removeFromQueues(record segment.LSN) error {
	e.working.Lock()
	defer e.working.Unlock()
	if !slices.Contains(e.broker.state.History().Erasures, record) {
		return nil
	}
	j, err := e.job(record)
	if err != nil || j.removed {
		return err
	}
	inFlight := 0
	for vh := range e.broker.hosts {
		n, err := vh.Host.Host.RemoveErased(j.listed.All())
		if inFlight += n; err != nil {
			return err
		}
	}
	if _, err := e.broker.store.AwaitSettlements(); err != nil {
		return e.broker.withTermError(err)
	}
	e.change(record, func(j *erasureJob) { j.removed, j.inFlight = inFlight == 0, inFlight })
	return nil
}

// resume removes the messages of the unfinished erasures from their queues, before clients can count them.
func (e *Eraser) resume() {
	unfinished := e.broker.state.History().Erasures
	for i, record := range unfinished {
		_ = e.removeFromQueues(record) // run tries again, and reports the error
		if parent := e.parentOf(record, unfinished[:i]); parent != 0 {
			e.change(parent, func(j *erasureJob) { j.copies = append(j.copies, record) })
		}
	}
}

// parentOf returns the earlier erasure whose late copies an erasure of another term has, or 0. If the log has dropped the first copy, it
// takes the last erasure before that.
func (e *Eraser) parentOf(record segment.LSN, earlier []segment.LSN) segment.LSN {
	j, _ := e.job(record)
	listed := j.listed.All()
	if len(listed) == 0 {
		return 0
	}
	view := e.broker.NewView()
	defer view.Release()
	var link segment.Link
	unread := view.Read(listed[0].LSN, func(r segment.Record) error {
		p, _ := r.Routed() // other records have no link
		link, _ = p.Link()
		return nil
	}) != nil
	for i := len(earlier) - 1; i >= 0 && (unread || link.Original != 0); i-- {
		if parent, _ := e.job(earlier[i]); earlier[i] < listed[0].LSN && (unread || parent.listed.HasOriginal(link)) {
			return earlier[i]
		}
	}
	return 0
}

// run finishes erasures until stop is closed. It has no timer while there are none.
func (e *Eraser) run(stop <-chan struct{}) {
	ctx, cancel := chans.Until(context.Background(), stop)
	defer cancel()
	for pause, failing := erasurePause, false; ctx.Err() == nil; {
		var retry <-chan time.Time
		var failure error
		for _, record := range e.broker.state.History().Erasures {
			if finished, err := e.advance(ctx, record); !finished {
				retry, failure = time.After(pause), errors.Join(failure, err)
			}
		}
		if failure != nil && !failing && ctx.Err() == nil && !e.broker.term.Ended() {
			e.broker.logger.Warn("an erasure cannot be finished; it will be retried", "error", failure)
		}
		failing, pause = failure != nil, min(2*pause, erasurePauseMax)
		select {
		case <-stop:
		case <-e.kick:
			pause = erasurePause
		case <-retry:
		}
	}
}

// advance does what is left of an erasure, and logs its end if nothing has its messages any more.
func (e *Eraser) advance(ctx context.Context, record segment.LSN) (finished bool, err error) {
	b := e.broker
	if b.handover.begun.Load() {
		return false, nil
	}
	if err := errors.Join(e.removeFromQueues(record), e.eraseLateCopies(ctx, record)); err != nil {
		return false, err
	}
	if slices.ContainsFunc(e.Others(), func(m group.MemberErasing) bool { return m.Up && m.NeedsRecord }) {
		defer b.log.SyncSoon()
		return false, b.state.AppendNoOp(b.term)
	}
	e.working.Lock()
	defer e.working.Unlock()
	j, err := e.job(record)
	if err != nil || !j.removed || len(e.holders(record, &j, e.Others())) > 0 {
		return false, err
	}
	if err := b.state.KeepErased(b.term, j.listed); err != nil {
		return false, err
	}
	b.erasedAt.Store(new(time.Now()))
	if err := b.state.FinishErasure(b.term, record); err != nil {
		return false, err
	}
	b.log.SyncSoon()
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.mu.jobs, record)
	return true, nil
}

// eraseLateCopies logs another erasure if a copy has followed the record. The commit of a transaction and the replay of an exchange's history
// cannot be paused, and may have read a message just before.
func (e *Eraser) eraseLateCopies(ctx context.Context, record segment.LSN) error {
	j, err := e.job(record)
	if err != nil || j.checkAt.IsZero() || time.Now().Before(j.checkAt) {
		return err
	}
	search := newCopySearch(e.broker, j.listed, record+1)
	search.withErased = true // another erasure may have been quicker, and this one must wait for their bytes too
	if err := search.advance(); err != nil {
		return err
	}
	if late := search.found.Within(segment.Range{From: record, To: search.next}); len(late) > 0 {
		next, err := e.Erase(ctx, late, search.next-1, j.by)
		if next != 0 {
			e.change(record, func(j *erasureJob) { j.copies = append(j.copies, next) })
		}
		if err != nil {
			return err
		}
	}
	e.change(record, func(j *erasureJob) { j.checkAt = time.Time{} })
	return nil
}

// UnfinishedErasure describes an erasure that is under way.
type UnfinishedErasure struct {
	Record segment.LSN
	// Holders says what may still have the bytes of its messages, or of their late copies.
	Holders []Holder
	// InFlight counts the entries that consumers have yet to settle. They have no content, and do not return to their queues.
	InFlight int
}

// Holder is a place that may still have erased bytes.
type Holder struct {
	Node string // empty for this node
	What string
	// Stuck says that only an operator can change that.
	Stuck bool
}

// Unfinished lists the erasures that are not finished.
func (e *Eraser) Unfinished() (all []UnfinishedErasure) {
	others := e.Others()
	for _, record := range e.broker.state.History().Erasures {
		j, _ := e.job(record) // this node's progress has the error
		all = append(all, UnfinishedErasure{record, e.holders(record, &j, others), j.inFlight})
	}
	return all
}

// Others returns the other members of the group.
func (e *Eraser) Others() []group.MemberErasing {
	if c := e.broker.cfg.Cluster; c != nil {
		return c.OthersErasing()
	}
	return nil
}

func (e *Eraser) holders(record segment.LSN, j *erasureJob, others []group.MemberErasing) (all []Holder) {
	b := e.broker
	for _, m := range append([]group.MemberErasing{{Erasing: b.store.Erasures.Progress(), Up: true}}, others...) {
		switch holds, clean := m.Of(record); {
		case clean:
		case !m.Up:
			all = append(all, Holder{Node: m.Node, What: "it is down, and removes them when it returns"})
		case holds != "":
			all = append(all, Holder{Node: m.Node, What: holds})
		default:
			all = append(all, Holder{Node: m.Node, What: "it has yet to check its files"})
		}
	}
	if u := b.cfg.Uploader; u != nil {
		if why, stuck := u.HoldsErased(record); why != "" {
			all = append(all, Holder{What: why, Stuck: stuck})
		}
	}
	if b.Tier.CannotErase(j.listed) {
		all = append(all, Holder{What: "they may be in the cold part of a stream, in a target that this broker only reads", Stuck: true})
	}
	for _, next := range j.copies {
		if len(all) == 0 && slices.Contains(b.state.History().Erasures, next) {
			copies, _ := e.job(next)
			all = e.holders(next, &copies, others)
		}
	}
	if len(all) == 0 && !j.checkAt.IsZero() {
		all = append(all, Holder{What: "copies that were being made at that moment are checked for"})
	}
	return all
}
