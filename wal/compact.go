package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/segment"
)

// CompactionFilter reports whether a compaction keeps a record. For a publish, erased or not, queues are those that the message went to, and live
// are those of them that still need it. Both arguments are borrowed until it returns; live may be a part of queues.
//
// It is not called for route sets, which nothing refers to afterwards, nor for topology snapshots: only the first file's is kept. In
// files before [Log.SnapshotLSN] it is not called for topology and horizons either. These are dropped there, and all snapshots.
type CompactionFilter func(r segment.Record, queues []segment.QueueID) (live []segment.QueueID, survives bool)

// Compacted counts what a compaction did.
type Compacted struct {
	Files        int   // that were replaced
	ReadBytes    int64 // of those files that were read
	WrittenBytes int64 // of the new file
	Records      int   // in those files
	Survivors    int   // written
}

// Compaction describes a call of [Log.Compact] that need not read every record.
type Compaction struct {
	From, To segment.LSN
	Filter   CompactionFilter
	Ready    func() error

	// Needed, if set, reports whether Filter may keep a publish. Other publishes may be dropped unread. Before [Log.SnapshotLSN], so may
	// all other records that lack the flag [segment.Lasting].
	Needed func(segment.LSN) bool
	// ReadsLocal has those with [segment.Local] read too.
	ReadsLocal bool
	// History, if set, gets the topology records before [Log.SnapshotLSN]. It returns the record to keep, or nil. Such a record is only
	// history: a replay must skip it.
	History func(segment.Record) segment.Record
	// Urgent lifts Config.RelocationPace.
	Urgent bool
	// DryRun only passes the records to Filter and History.
	DryRun bool
	// Erased, if set, has messages to leave out. Their erasures must be safe. Filter gets what is left of their records.
	Erased *erasure.Set

	complete, outruns bool // see Regroup
	// verbatim keeps all records of one file as they are, except for the erased messages: see Eraser.Rewrite.
	verbatim bool
}

// Compact replaces adjacent sealed files by one old-generation file, which holds the records that filter keeps. from is the first
// record of the first file, to the last record of the last; old-generation files may be among them. The kept records keep their
// numbers. Reading any other record returns ErrGone from then on.
//
// ready is called when the new file is on disk, before it replaces the others. An error of ready cancels the compaction. So does
// the end of ctx, and damage in a file: unreadable records are never dropped, and the error then matches segment.ErrCorrupt.
// ErrGone means that Retire has removed the files first. A cancelled compaction changes nothing. One compaction runs at a time;
// Close ends it.
//
// Views keep what they hold. The order makes a crash safe: the new file is complete on disk before it has its name, and its name is
// on disk before any of the others is touched. In between both exist, and Open uses the new one if it is sound.
func (l *Log) Compact(ctx context.Context, from, to segment.LSN, filter CompactionFilter, ready func() error) (Compacted, error) {
	return l.RunCompaction(ctx, Compaction{From: from, To: to, Filter: filter, Ready: ready})
}

// RunCompaction is Compact with all options.
func (l *Log) RunCompaction(ctx context.Context, c Compaction) (Compacted, error) {
	select {
	case l.compacting <- struct{}{}:
		defer l.compacting.Unlock()
	case <-ctx.Done(): // a hold may last long
		return Compacted{}, ctx.Err()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.backgroundCtx, cancel)()

	done, err := l.compact(ctx, c)
	if err != nil {
		if l.backgroundCtx.Err() != nil {
			err = errors.Join(ErrClosed, err)
		}
		return Compacted{}, fmt.Errorf("compact records %d to %d: %w", c.From, c.To, err)
	}
	if !c.DryRun {
		l.cfg.heads().add(l, l.file(oldName(c.From, c.To)))
		l.saveInventory()
	}
	return done, nil
}

func (l *Log) compact(ctx context.Context, c Compaction) (Compacted, error) {
	from, to := c.From, c.To
	if to >= l.KeptFrom() {
		return Compacted{}, ErrKept
	}
	inputs, err := l.leaseInputs(from, to)
	if err != nil {
		return Compacted{}, err
	}
	release := sync.OnceFunc(func() {
		for _, s := range inputs {
			s.mapping.Release()
		}
	})
	defer release()
	path := l.file(oldName(from, to))
	temporary := path + temporarySuffix
	snapshot := l.SnapshotLSN()
	if from < snapshot && snapshot <= to { // this snapshot must stay at the beginning of a file
		return Compacted{}, fmt.Errorf("%w: record %d", ErrSnapshotInside, snapshot)
	}
	r := compaction{Compaction: c, log: l, ctx: ctx, job: c.newJob(l), messagesOnly: to < snapshot && !c.complete}
	if c.verbatim {
		r.messagesOnly, r.complete = inputs[0].messagesOnly, inputs[0].complete || inputs[0].old == nil
	}
	if c.DryRun {
		err := r.readAll(inputs)
		return r.done, err
	}
	if r.file, err = l.spares.createOld(temporary); err != nil {
		return Compacted{}, err
	}
	defer r.file.Close()
	fresh, err := r.run(inputs, path)
	if err == nil {
		err = c.Ready()
	}
	if err == nil {
		err = l.replaceFiles(inputs, fresh, temporary, release)
	}
	if err != nil {
		if fresh != nil {
			fresh.mapping.Release()
		}
		if removed := os.Remove(temporary); removed != nil && !errors.Is(removed, os.ErrNotExist) {
			err = errors.Join(err, removed)
		}
		return Compacted{}, err
	}
	l.logger.Debug("records compacted", "first", uint64(from), "last", uint64(to), "files", r.done.Files,
		"records", r.done.Records, "survivors", r.done.Survivors, "bytes_read", r.done.ReadBytes, "bytes_written", r.done.WrittenBytes)
	return r.done, nil
}

// leaseInputs returns the files that hold from..to, with a lease on each.
func (l *Log) leaseInputs(from, to segment.LSN) (inputs []*segmentFile, err error) {
	defer func() {
		if err != nil {
			for _, s := range inputs {
				s.mapping.Release()
			}
			inputs = nil
		}
	}()
	next := from
	for _, s := range l.listFrom(from) {
		if s.base > to {
			break
		}
		switch {
		case s.base != next:
			return inputs, fmt.Errorf("%s does not begin with record %d", s.path, next)
		case !s.sealed() || s.lastLSN() > to || l.Durable() < s.lastLSN():
			return inputs, fmt.Errorf("%s is not sealed, or continues after record %d", s.path, to)
		}
		err := l.lease(s)
		if failure, ok := errors.AsType[mapError](err); ok && noRoom(err) {
			err = failure.error // not ErrUnreadable, or the caller would give up on a sound file
		}
		if err != nil {
			return inputs, err
		}
		inputs = append(inputs, s)
		next = s.lastLSN() + 1
	}
	switch {
	case len(inputs) == 0:
		return nil, fmt.Errorf("%w (first is %d)", ErrGone, l.First())
	case next != to+1:
		return inputs, fmt.Errorf("files end with record %d", next-1)
	}
	return inputs, nil
}

// compaction is the state of one Compact.
type compaction struct {
	Compaction
	log    *Log
	ctx    context.Context
	job    *pace.Job
	file   *os.File
	writer *segment.OldWriter
	done   Compacted

	sets         map[uint64][]segment.QueueID // defined by the present input
	queues       []segment.QueueID            // scratch
	firstFile    bool                         // the present input is the first, whose topology snapshot is kept
	messagesOnly bool                         // a newer topology snapshot exists, so topology and horizons are dropped
}

// run writes the kept records of all inputs to the file and syncs it. It returns the file as it will be under its final path.
func (r *compaction) run(inputs []*segmentFile, path string) (*segmentFile, error) {
	l, newest := r.log, inputs[len(inputs)-1]
	header := segment.OldHeader{
		Shard: l.cfg.Shard, Required: segment.RequiredInOldFiles | layoutFeatures, Epoch: newEpoch(newest.epoch >> 32),
		First: inputs[0].base, Last: newest.lastLSN(), Created: time.Now().UnixMilli(),
	}
	switch {
	case r.messagesOnly:
		header.Required |= segment.FeatureContinues | segment.FeatureMessagesOnly
	case inputs[0].continues: // snapshots of the other inputs would not be at the beginning
		header.Required |= segment.FeatureContinues
	}
	if r.complete {
		header.Required |= segment.FeatureComplete
	}
	if (r.complete || r.verbatim) && newest.reusedIDs { // its records still mean what they meant to the version that wrote them
		header.Required &^= segment.FeatureWholeState
	}
	if r.verbatim || r.Erased != nil || slices.ContainsFunc(inputs, func(s *segmentFile) bool { return s.rewritten }) {
		header.Required |= segment.FeatureErased
	}
	var err error
	if r.writer, err = segment.NewOldWriter(header); err != nil {
		return nil, err
	}
	if err := r.readAll(inputs); err != nil {
		return nil, err
	}
	r.writer.Finish(inputs[0].minTime.Load(), newest.maxTime.Load())
	if err := r.write(); err != nil {
		return nil, err
	}
	if err := l.disk.sync(r.file); err != nil {
		return nil, err
	}
	return r.open(path, header)
}

func (r *compaction) readAll(inputs []*segmentFile) error {
	for i, s := range inputs {
		r.firstFile = i == 0
		if err := s.guarded(func() error { return r.read(s) }); err != nil {
			return fmt.Errorf("%s: %w", s.path, err)
		}
		if err := s.mapping.ReleasePages(); err != nil { // the page releaser does not know of this read
			return err
		}
		r.done.Files++
	}
	return nil
}

// open maps the file that was written, and reads its footer back.
func (r *compaction) open(path string, header segment.OldHeader) (*segmentFile, error) {
	mapping, err := segment.Map(r.file, r.done.WrittenBytes)
	if err != nil {
		return nil, err
	}
	s := r.log.fileOf(&candidate{path: path, base: header.First, header: headerOfOld(header, header.First)}, mapping, r.done.WrittenBytes)
	var footer segment.OldFooter
	if err := s.guarded(func() error {
		if footer, err = segment.ParseOldFooter(mapping.Bytes(), header.Epoch); err == nil {
			err = footer.Check()
		}
		return err
	}); err != nil {
		mapping.Release()
		return nil, fmt.Errorf("%s: footer just written: %w", r.file.Name(), err)
	}
	s.adoptOld(newOldFile(&oldTables{footer: footer}, r.log.cache))
	return s, nil
}

// record writes one record if it is to be kept.
func (r *compaction) record(record segment.Record, timeMs int64) error {
	if record, _ = r.Erased.Apply(record); r.verbatim {
		return r.add(record, timeMs)
	}
	switch record.Kind() {
	case segment.KindRouteSet:
		id, err := record.RouteSetID()
		if err == nil {
			r.sets[id], err = record.AppendRouteSet(nil)
		}
		if err != nil || !r.complete {
			return err
		}
	case segment.KindTopology, segment.KindHorizon:
		if r.messagesOnly && r.History != nil && record.Kind() == segment.KindTopology {
			return r.add(r.History(record), timeMs)
		}
		if r.messagesOnly {
			return nil
		}
	case segment.KindTopologySnapshot:
		if !r.firstFile || r.messagesOnly {
			return nil
		}
		return r.add(record, timeMs)
	case segment.KindPublish, segment.KindErased:
		return r.publish(record, timeMs)
	}
	if _, survives := r.Filter(record, nil); !survives {
		return nil
	}
	return r.add(record, timeMs)
}

// add writes a record unchanged, unless it is nil.
func (r *compaction) add(record segment.Record, timeMs int64) error {
	if record == nil || r.DryRun {
		return nil
	}
	r.done.Survivors++
	return r.writer.Add(record, timeMs)
}

func (r *compaction) publish(record segment.Record, timeMs int64) error {
	publish, err := record.Routed()
	if err != nil {
		return err
	}
	r.queues = r.queues[:0]
	if id, interned := publish.Set(); interned {
		queues, ok := r.sets[id]
		if !ok {
			return &segment.CorruptError{LSN: record.LSN(), Reason: fmt.Sprintf("route set %d is not defined before its use", id)}
		}
		r.queues = append(r.queues, queues...)
	} else if r.queues, err = publish.AppendQueues(r.queues); err != nil {
		return err
	}
	live, survives := r.Filter(record, r.queues)
	if !survives || r.DryRun {
		return nil
	}
	r.done.Survivors++
	return r.writer.AddPublish(record, live, timeMs)
}

// newJob returns the job that paces the compaction's reads and writes.
func (c Compaction) newJob(l *Log) *pace.Job {
	job := l.Sharing.device.NewJob()
	job.Least, job.KeepsUp, job.CountsCPU = l.cfg.RelocationPace, true, true
	if c.complete { // it frees no space, so it needs no least rate
		job.Least, job.KeepsUp, job.Outruns = 0, c.outruns, c.outruns
	}
	job.Hurry = func() bool { return c.Urgent || l.cfg.RelocationPace == 0 || l.AwaitsRegrouping() != nil }
	return job
}

// step writes finished blocks, after read bytes of input.
func (r *compaction) step(read int64) error {
	if err := r.write(); err != nil || read == 0 {
		return err
	}
	r.done.ReadBytes += read
	return r.ctx.Err()
}

// write appends finished blocks to the file.
func (r *compaction) write() error {
	if r.DryRun {
		return nil
	}
	bytes, at := r.writer.Take()
	if len(bytes) == 0 {
		return nil
	}
	r.done.WrittenBytes += int64(len(bytes))
	return r.job.Write(r.file.Fd(), bytes, func(piece []byte) error {
		err := r.log.spares.writeOld(r.file, piece, at)
		at += int64(len(piece))
		return cmp.Or(err, r.ctx.Err())
	})
}

// replaceFiles gives the new file its name and replaces the inputs by it in the list. Then release gives our leases on the inputs
// back, and they are removed like retired segments.
func (l *Log) replaceFiles(inputs []*segmentFile, fresh *segmentFile, temporary string, release func()) error {
	l.retiring.Lock()
	defer l.retiring.Unlock()
	if err := l.backgroundCtx.Err(); err != nil {
		return err
	}
	first := slices.Index(l.list(), inputs[0])
	if first < 0 { // Retire removes the oldest first, so the first one is gone if any is
		return fmt.Errorf("%s: %w", inputs[0].path, ErrGone)
	}
	if err := l.spares.rename(temporary, fresh.path); err != nil {
		return err
	}
	if err := l.disk.sync(l.dir); err != nil {
		// The new name may or may not be on disk. Old files or new, those that are there are complete, and the
		// next start finds out.
		l.fail(err)
		return err
	}
	l.mu.Lock()
	list := slices.Replace(slices.Clone(l.list()), first, first+len(inputs), fresh)
	l.segments.Store(&list)
	l.mu.Unlock()
	l.markRead(fresh)
	fresh.mapOnDemand()
	release()
	for _, s := range inputs {
		if err := l.discard(s, s.path == fresh.path); err != nil {
			// The new file replaces it, so the next start removes it.
			l.logger.Warn("file replaced by compaction could not be removed", "file", s.path, "cause", err)
		}
	}
	return nil
}
