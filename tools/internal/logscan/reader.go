package logscan

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/wal"
)

// Reader reads a log and tracks the topology as of each record. One goroutine uses it.
type Reader struct {
	Log      *wal.Reader
	Former   FormerHosts // counts records for the warning of [Reader.Finish]
	OnlyHeld bool        // the caller looks only at messages that known queues hold
	Restores *Restores   // nil unless the caller wants them: see [Reader.IncludeRestored]

	// Next sets these for the current record.
	Topology      *history.Topology
	Time          time.Time         // when it was written
	Queues        []segment.QueueID // to which a publish was routed
	Holders       []segment.QueueID // the first of Queues: without those for which compaction has kept it only as history
	Restored      []*Restored       // the queues that received it later, according to Restores
	InCold        []segment.QueueID // the streams from whose cold parts it was read: see [Reader.MergeCold]
	LaterSnapshot segment.LSN       // the snapshot that supplies the topology if compaction has removed the record's own, or 0

	job      *Job
	cursor   *wal.Cursor
	cold     *coldParts // nil unless the caller wants them
	progress *terminal.Progress
	until    Position // later records are not read
	only     restriction
	bundle   unbundling
	chosen   message.Unbundler // for MessageAt
	outcomes *outcomeLog       // nil until they are needed

	last             segment.LSN // the record read last
	unreported       int64       // bytes of records since the last progress update
	records          int         // about how many were read; for CheckDue
	lost             uint64      // records that the cursor has skipped
	messageOnlyFiles int         // files without topology records that the cursor has entered
	reusedIDs        bool        // the current file has no topology records, and its writer reused virtual host ids
	indexCurrent     bool        // the contents of queues come from an index that lacks no removal
	faults           []string    // found in records
}

// CheckEvery is how many records are read between two checks for Ctrl-C.
const CheckEvery = 1024

// ErrEmpty says that a log has no record yet.
var ErrEmpty = errors.New("the log is empty")

// maxFaults limits how many faults are reported.
const maxFaults = 100

// Open opens a job's log. Call Begin, then Next; or [Reader.Select].
func Open(j *Job) (_ *Reader, err error) {
	r := &Reader{Topology: history.NewTopology(), job: j, progress: new(terminal.Progress), only: restrictionOf(j.Scope)}
	if j.Backup != nil {
		r.Log, err = j.Backup.open(j.Data)
	} else {
		r.Log, err = wal.OpenReader(LogDir(j.Data))
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// sibling returns another reader of the same log, without a restriction. The caller closes only its cursor.
func (r *Reader) sibling() *Reader {
	return &Reader{Log: r.Log, Topology: history.NewTopology(), job: r.job, progress: new(terminal.Progress)}
}

// Close releases the log and erases the progress bar.
func (r *Reader) Close() {
	r.endMerge()
	if r.cursor != nil {
		r.cursor.Close()
	}
	r.outcomes.close()
	r.HideProgress()
	_ = r.Log.Close() // nothing was written
}

// Begin moves to the last topology snapshot at or before a record. The caller skips the records in between.
func (r *Reader) Begin(at segment.LSN) { r.BeginAt(r.SnapshotBefore(at)) }

// BeginAt goes to exactly this record, and forgets the topology.
func (r *Reader) BeginAt(lsn segment.LSN) {
	r.endMerge()
	if r.cursor != nil {
		r.cursor.Close()
	}
	r.Topology, r.lost, r.messageOnlyFiles, r.LaterSnapshot = history.NewTopology(), 0, 0, 0
	r.cursor, r.last, r.bundle.following = r.Log.Cursor(lsn), 0, 0
}

// SnapshotBefore returns the first record of the last file, up to that of at, that begins with a topology snapshot.
func (r *Reader) SnapshotBefore(at segment.LSN) segment.LSN {
	for file := range r.Log.SegmentsBackward(at) {
		found := false
		if !file.MessagesOnly { // otherwise it has no snapshot, and a read would check all its tables
			first := r.Log.Cursor(file.Base)
			found = first.Next() && first.Record().Kind() == segment.KindTopologySnapshot
			first.Close()
		}
		if found || file.Base <= r.Log.First() || r.job.Backup != nil && file.MessagesOnly { // such a file uses a later snapshot
			return file.Base
		}
	}
	return at
}

// Next moves to the next record. It returns false at the end of the log, past the position given to GoTo or Replay, after Ctrl-C, and on a
// read error: see [Reader.End].
func (r *Reader) Next() bool {
	r.bundle.current, r.bundle.following = nil, 0
	if r.CheckDue() {
		if r.Interrupted() != nil {
			return false
		}
		r.updateProgress()
	}
	if r.cold != nil && r.cold.merge != nil {
		return r.cold.merge.next(r)
	}
	if !r.cursor.Next() {
		r.updateProgress()
		return false
	}
	return r.apply()
}

// apply makes the cursor's record the current one. It returns false if that is past the position.
func (r *Reader) apply() bool {
	record := r.cursor.Record()
	dropped := r.cursor.Dropped()
	r.records += min(1+dropped.Records, CheckEvery-r.records%CheckEvery) // no check is passed over
	r.unreported += int64(len(record)) + dropped.Bytes
	r.Time = r.cursor.Time()
	if r.until.before(r.LSN(), r.Time) { // the record must not change the topology
		return false
	}
	if lost := uint64(r.cursor.Skipped()) + r.cursor.Missed(); lost != r.lost {
		r.lost = lost
		r.Topology.Missed()
	}
	if r.last != 0 && record.LSN() != r.last+1+segment.LSN(dropped.Records) { // compacted away, or removed by a repair
		r.Topology.Missed()
	}
	r.last = record.LSN()
	if silent := r.cursor.FilesWithoutTopology(); silent != r.messageOnlyFiles {
		r.messageOnlyFiles = silent
		r.applyLaterSnapshot()
	} else if r.LaterSnapshot != 0 && !r.File(r.LSN()).MessagesOnly {
		r.LaterSnapshot = 0
	}
	apply := (*history.Topology).Apply
	if record.Kind() == segment.KindTopology && r.File(r.LSN()).MessagesOnly {
		apply = (*history.Topology).ApplyPinned
	}
	if err := apply(r.Topology, record, r.Time); err != nil {
		r.Fault(err)
	}
	r.Queues, r.Restored = r.Queues[:0], r.Restored[:0]
	if record.IsRouted() {
		r.Restored = r.Restores.appendQueues(r.Restored, record.LSN())
		queues, err := r.cursor.Queues(r.Queues)
		if r.Queues = queues; err != nil {
			r.Fault(err)
		}
	}
	if r.Restricted() {
		r.restrict(record)
	}
	r.Holders = r.Queues[:segment.Received(r.Queues)]
	return true
}

// applyLaterSnapshot is called on entering a compacted file without topology records. It applies the next snapshot early, which is correct for the
// queues that hold the file's messages. The snapshot is applied again when the cursor reaches it.
func (r *Reader) applyLaterSnapshot() {
	for info := range r.Log.SegmentsFrom(max(r.LSN(), r.LaterSnapshot)) {
		if info.Base <= r.LSN() || info.MessagesOnly || info.Continues {
			continue
		}
		next := r.Log.Cursor(info.Base)
		r.Topology.Missed()
		for next.Next() && next.Record().Kind() == segment.KindTopologySnapshot {
			_ = r.Topology.Apply(next.Record(), r.Time) // a fault is reported when the cursor gets there
			r.LaterSnapshot = info.Base
		}
		next.Close()
		if r.LaterSnapshot == info.Base {
			break
		}
	}
	r.Topology.Missed()
	r.addPinnedQueues()
	if !r.File(r.LSN()).MessagesOnly { // the file was empty, and the cursor has passed it
		r.LaterSnapshot = 0
	}
	r.reusedIDs = r.File(r.LSN()).ReusedIDs
}

// mayPrecedeHost reports whether the current record may belong to a deleted virtual host whose id a newer one has. Only an older queue
// proves that the host of a later snapshot existed at the record.
func (r *Reader) mayPrecedeHost(id uint32) bool {
	return r.LaterSnapshot != 0 && r.reusedIDs && !r.OnlyHeld && r.coldRecord() == nil && !r.Topology.HadQueue(id, r.LSN())
}

// Record returns the current record, which is valid until the reader moves.
func (r *Reader) Record() segment.Record {
	if r.bundle.current != nil {
		return r.bundle.current
	}
	if r.only.cleaned != nil {
		return r.only.cleaned
	}
	return r.stored()
}

// stored returns the current record as the log or a cold part has it.
func (r *Reader) stored() segment.Record {
	if record := r.coldRecord(); record != nil {
		return record
	}
	return r.cursor.Record()
}

// LSN returns the number of the current record.
func (r *Reader) LSN() segment.LSN {
	if record := r.coldRecord(); record != nil {
		return record.LSN()
	}
	return r.cursor.LSN()
}

// LastRead returns the last record for which Next was true since Begin, or 0.
func (r *Reader) LastRead() segment.LSN { return r.last }

// CheckDue reports true once in [CheckEvery] records, and never in the middle of one.
func (r *Reader) CheckDue() bool { return r.records%CheckEvery == 0 && r.bundle.following == 0 }

// Interrupted returns the error of the command's context, or that of a backup or a cold part that could not be read. Each ends the command.
func (r *Reader) Interrupted() error {
	err := cmp.Or(r.job.Ctx.Err(), r.Log.Err())
	if err == nil && r.cold != nil {
		return r.cold.err
	}
	return err
}

// Err returns the read error that has stopped Next, if any.
func (r *Reader) Err() error {
	if r.cursor == nil {
		return nil
	}
	return r.cursor.Err()
}

// Missed returns how many records the broker removed before Next reached them.
func (r *Reader) Missed() uint64 {
	if r.cursor == nil {
		return 0
	}
	return r.cursor.Missed()
}

// File describes the file that has a record. The result is zero if there is none.
func (r *Reader) File(lsn segment.LSN) wal.SegmentInfo {
	for info := range r.Log.SegmentsFrom(lsn) {
		if info.Base > lsn {
			break
		}
		if lsn <= info.Last {
			return info
		}
	}
	return wal.SegmentInfo{}
}

// Lookup yields a cursor at each of the records, and whether the log still has that record. The reader stays where it is.
func (r *Reader) Lookup(lsns iter.Seq[segment.LSN]) iter.Seq2[*wal.Cursor, bool] {
	return func(yield func(*wal.Cursor, bool) bool) {
		var cursor *wal.Cursor
		for lsn := range lsns {
			if cursor == nil || cursor.LSN()+1 != lsn {
				if cursor != nil {
					cursor.Close()
				}
				cursor = r.Log.Cursor(lsn)
			}
			if !yield(cursor, cursor.Next() && cursor.LSN() == lsn) {
				break
			}
		}
		if cursor != nil {
			cursor.Close()
		}
	}
}

// Filter compiles a selection with the log's names. The filter stops at Ctrl-C.
func (r *Reader) Filter(s *logquery.Selection) (*selection.Filter, error) {
	filter, err := selection.Compile(s, r.job.Now, r)
	if err != nil {
		return nil, command.Usage(err)
	}
	filter.StopOn(r.job.Ctx.Done())
	return filter, nil
}

// IsBranchRecord lets a filter recognize the records of prepared transactions.
func (r *Reader) IsBranchRecord(record segment.Record, queues []segment.QueueID) bool {
	return r.Topology.IsBranchRecord(record, queues)
}

// Bookkeeping lets a filter recognize the broker's own records.
func (r *Reader) Bookkeeping(record segment.Record, queues []segment.QueueID) string {
	return r.Topology.Bookkeeping(record, queues)
}

// QueueName returns a queue's name as of the current record.
func (r *Reader) QueueName(id segment.QueueID) (string, bool) { return r.Topology.QueueName(id) }

// VHostName returns a virtual host's name as of the current record.
func (r *Reader) VHostName(id uint32) (string, bool) {
	if r.mayPrecedeHost(id) {
		return "", false
	}
	return r.Topology.VHostName(id)
}

// IsInternal reports whether the current record, a publish, stores an MQTT session, a will, the state of a bridge, deduplication
// keys or a step of a prepared transaction. A retained message does not.
func (r *Reader) IsInternal() bool {
	if publish, _ := r.Record().Publish(); history.IsSecret(&publish) {
		return true
	}
	return r.Bookkeeping(r.Record(), r.Queues) != "" || r.IsBranchRecord(r.Record(), r.Queues)
}

func (r *Reader) updateProgress() {
	if r.unreported > 0 {
		r.progress.Add(r.unreported)
	}
	r.unreported = 0
}

// Fault records a fault of the current record.
func (r *Reader) Fault(err error) {
	if len(r.faults) < maxFaults {
		r.faults = append(r.faults, fmt.Sprintf("record %d: %s", r.LSN(), command.Line(err)))
	}
}

// ShowProgress starts a progress bar, on a terminal, for reading from a record to the end of the log.
func (r *Reader) ShowProgress(what string, from segment.LSN) {
	total := int64(0)
	if r.cold != nil && r.cold.merge != nil {
		total = r.ColdBytes()
	}
	for _, info := range r.Log.Files() {
		if info.Last >= from {
			total += RecordBytes(info)
		}
	}
	r.progress = terminal.NewProgress(r.job.Bars, what, total, terminal.Bytes)
	r.job.Backup.noteBar(true)
}

// HideProgress erases the progress bar, if there is one.
func (r *Reader) HideProgress() {
	r.progress.Close()
	r.job.Backup.noteBar(false)
}

// RecordBytes is about the size of a file's records, before compression.
func RecordBytes(file wal.SegmentInfo) int64 {
	if file.Old {
		return file.Bytes
	}
	return file.End
}

// End reports the log's faults and returns the command's error, including an interruption.
func (r *Reader) End() error {
	r.HideProgress()
	if err := r.Interrupted(); err != nil {
		return err
	}
	return r.Finish()
}

// Finish is End for a command that normally ends with Ctrl-C.
func (r *Reader) Finish() error {
	if r.Restricted() && (r.Err() != nil || len(r.Log.Faults())+len(r.faults) > 0) { // the details name files and other users' objects
		r.job.Warn(logquery.Damaged, "part of the log could not be read; an administrator can see the details")
		return command.ErrFaults
	}
	if err := r.Err(); err != nil {
		return err
	}
	if unknown := r.Topology.Unknown(); len(unknown) > 0 {
		r.job.Warn(logquery.Skipped, "the log contains records from a newer version of millrace: %s", strings.Join(slices.Sorted(maps.Keys(unknown)), ", "))
	}
	r.Former.Warn(r.job)
	faults := r.Log.Faults()
	for _, fault := range faults {
		r.job.Warn(logquery.Damaged, "%s", fault)
	}
	for _, fault := range r.faults {
		r.job.Warn(logquery.Damaged, "%s", fault)
	}
	if len(faults)+len(r.faults) > 0 {
		return command.ErrFaults
	}
	return nil
}
