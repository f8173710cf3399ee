package tools

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/wal"
)

// past reads a log and tracks the topology as of each record. One goroutine uses it.
type past struct {
	reader *wal.Reader
	former formerHosts // counts records for the warning of [Reader.Finish]
	held   bool        // the caller looks only at messages that known queues hold

	// Next sets these for the current record.
	topology *history.Topology
	when     time.Time         // when it was written
	queues   []segment.QueueID // of a publish
	stated   segment.LSN       // the snapshot that supplies the topology if compaction has removed the record's own, or 0

	command  *cobra.Command // supplies the context, and takes progress and warnings
	data     string
	cursor   *wal.Cursor
	progress *terminal.Progress
	until    moment // later records are not read

	last      segment.LSN // the record read last
	read      int64       // bytes of records since the last progress update
	records   int         // read so far
	lost      uint64      // records that the cursor has skipped
	silent    int         // files without topology records that the cursor has entered
	reusedIDs bool        // the current file has none, and was written by a version that reused the ids of virtual hosts
	faults    []string    // found in records
}

// between is how many records are read between two checks for Ctrl-C.
const between = 1024

// errEmpty says that a log has no record yet.
var errEmpty = errors.New("the log is empty")

// mostFaults limits how many faults are reported.
const mostFaults = 100

// openPast opens a data folder's log. Call begin, then next.
func openPast(c *cobra.Command, data string) (*past, error) {
	reader, err := wal.OpenReader(logOf(data))
	if err != nil {
		return nil, err
	}
	return &past{reader: reader, topology: history.NewTopology(), command: c, data: data, progress: new(terminal.Progress)}, nil
}

func (p *past) close() {
	if p.cursor != nil {
		p.cursor.Close()
	}
	p.hideProgress()
	_ = p.reader.Close() // nothing was written
}

// begin moves to the last topology snapshot at or before a record. The caller skips the records in between.
func (p *past) begin(at segment.LSN) { p.beginAt(p.base(at)) }

// beginAt goes to exactly this record, and forgets the topology.
func (p *past) beginAt(lsn segment.LSN) {
	if p.cursor != nil {
		p.cursor.Close()
	}
	p.topology, p.lost, p.silent, p.stated = history.NewTopology(), 0, 0, 0
	p.cursor, p.last = p.reader.Cursor(lsn), 0
}

// base returns the first record of the last file, up to that of at, that begins with a topology snapshot.
func (p *past) base(at segment.LSN) segment.LSN {
	files := p.reader.Files()
	for i, file := range slices.Backward(files) {
		if file.Base > at && i > 0 {
			continue
		}
		first := p.reader.Cursor(file.Base)
		found := first.Next() && first.Record().Kind() == segment.KindTopologySnapshot
		first.Close()
		if found || i == 0 {
			return file.Base
		}
	}
	return at
}

// next moves to the next record. It returns false at the end of the log, after until, after Ctrl-C, and on a read error: see end.
func (p *past) next() bool {
	if p.checkDue() {
		if p.interrupted() != nil {
			return false
		}
		p.tell()
	}
	if !p.cursor.Next() {
		p.tell()
		return false
	}
	r := p.cursor.Record()
	p.records++
	p.read += int64(len(r))
	p.when = p.cursor.Time()
	if p.until.before(p.lsn(), p.when) { // what it says of the topology does not count yet
		return false
	}
	if lost := uint64(p.cursor.Skipped()) + p.cursor.Missed(); lost != p.lost {
		p.lost = lost
		p.topology.Missed()
	}
	if p.last != 0 && r.LSN() != p.last+1 { // compacted away, or removed by a repair
		p.topology.Missed()
	}
	p.last = r.LSN()
	if silent := p.cursor.FilesWithoutTopology(); silent != p.silent {
		p.silent = silent
		p.foresee()
	} else if p.stated != 0 && !p.file(p.lsn()).MessagesOnly {
		p.stated = 0
	}
	if err := p.topology.Apply(r, p.when); err != nil {
		p.fault(err)
	}
	p.queues = p.queues[:0]
	if r.Kind() == segment.KindPublish {
		queues, err := p.cursor.Queues(p.queues)
		if p.queues = queues; err != nil {
			p.fault(err)
		}
	}
	return true
}

// foresee is called on entering a compacted file without topology records. It applies the next snapshot early, which is correct for the
// queues that hold the file's messages. The snapshot is applied again when the cursor reaches it.
func (p *past) foresee() {
	for _, info := range p.reader.Files() {
		if info.Base <= p.lsn() || info.MessagesOnly || info.Continues {
			continue
		}
		next := p.reader.Cursor(info.Base)
		p.topology.Missed()
		for next.Next() && next.Record().Kind() == segment.KindTopologySnapshot {
			_ = p.topology.Apply(next.Record(), p.when) // a fault is reported when the cursor gets there
			p.stated = info.Base
		}
		next.Close()
		if p.stated == info.Base {
			break
		}
	}
	p.topology.Missed()
	if !p.file(p.lsn()).MessagesOnly { // such a file has no record left, and this is behind it
		p.stated = 0
	}
	p.reusedIDs = p.file(p.lsn()).ReusedIDs
}

// mayPrecedeHost reports whether the current record may belong to a deleted virtual host whose id a newer one has. Only an older queue
// proves that the host of a later snapshot existed at the record.
func (p *past) mayPrecedeHost(id uint32) bool {
	return p.stated != 0 && p.reusedIDs && !p.held && !p.topology.HadQueue(id, p.lsn())
}

// record is the current record, lsn its number.
func (p *past) record() segment.Record { return p.cursor.Record() }

// lsn returns the number of the current record.
func (p *past) lsn() segment.LSN { return p.cursor.LSN() }

// lastRead returns the last record for which Next was true since Begin, or 0.
func (p *past) lastRead() segment.LSN { return p.last }

// checkDue reports true once in [CheckEvery] records.
func (p *past) checkDue() bool { return p.records%between == 0 }

// interrupted returns the error of the command's context.
func (p *past) interrupted() error { return p.command.Context().Err() }

// err returns the read error that has stopped Next, if any.
func (p *past) err() error {
	if p.cursor == nil {
		return nil
	}
	return p.cursor.Err()
}

// missed returns how many records the broker removed before Next reached them.
func (p *past) missed() uint64 {
	if p.cursor == nil {
		return 0
	}
	return p.cursor.Missed()
}

// file describes the file that has a record. The result is zero if there is none.
func (p *past) file(lsn segment.LSN) wal.SegmentInfo {
	for _, info := range p.reader.Files() {
		if info.Base <= lsn && lsn <= info.Last {
			return info
		}
	}
	return wal.SegmentInfo{}
}

// lookup yields a cursor at each of the records, and whether the log still has that record. The reader stays where it is.
func (p *past) lookup(lsns iter.Seq[segment.LSN]) iter.Seq2[*wal.Cursor, bool] {
	return func(yield func(*wal.Cursor, bool) bool) {
		var cursor *wal.Cursor
		for lsn := range lsns {
			if cursor == nil || cursor.LSN()+1 != lsn {
				if cursor != nil {
					cursor.Close()
				}
				cursor = p.reader.Cursor(lsn)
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

// filter compiles a selection with the log's names. The filter stops at Ctrl-C.
func (p *past) filter(s *selection.Selection, now time.Time) (*selection.Filter, error) {
	filter, err := s.Compile(now, p)
	if err != nil {
		return nil, command.Usage(err)
	}
	filter.StopOn(p.command.Context().Done())
	return filter, nil
}

// IsBranchRecord lets a filter recognize the records of prepared transactions.
func (p *past) IsBranchRecord(r segment.Record, queues []segment.QueueID) bool {
	return p.topology.IsBranchRecord(r, queues)
}

// QueueName and VHostName know what things were called at the present record.
func (p *past) QueueName(id segment.QueueID) (string, bool) { return p.topology.QueueName(id) }

// VHostName is the name of a virtual host.
func (p *past) VHostName(id uint32) (string, bool) {
	if p.mayPrecedeHost(id) {
		return "", false
	}
	return p.topology.VHostName(id)
}

// isInternal reports whether the present record, a publish, stores an MQTT session, a will, the state of a bridge, deduplication
// keys or a step of a prepared transaction. A retained message does not.
func (p *past) isInternal() bool {
	if publish, _ := p.record().Publish(); history.IsSecret(&publish) {
		return true
	}
	if len(p.queues) != 1 || p.record().Flags()&segment.FlagNative != 0 {
		return false
	}
	q := p.topology.Queue(p.queues[0])
	return q != nil && (q.HoldsClientState() || q.HoldsKeys()) || p.IsBranchRecord(p.record(), p.queues)
}

func (p *past) tell() {
	if p.read > 0 {
		p.progress.Add(p.read)
	}
	p.read = 0
}

// fault records a fault of the current record.
func (p *past) fault(err error) {
	if len(p.faults) < mostFaults {
		p.faults = append(p.faults, fmt.Sprintf("record %d: %s", p.lsn(), command.Line(err)))
	}
}

// show starts a progress bar, on a terminal, for reading from a record to the end of the log.
func (p *past) show(what string, from segment.LSN) {
	total := int64(0)
	for _, info := range p.reader.Files() {
		if info.Last >= from {
			total += recordBytes(info)
		}
	}
	p.progress = terminal.NewProgress(p.command.ErrOrStderr(), what, total, terminal.Bytes)
}

// hideProgress erases the progress bar, if there is one.
func (p *past) hideProgress() { p.progress.Close() }

// recordBytes is about the size of a file's records, before compression.
func recordBytes(file wal.SegmentInfo) int64 {
	if file.Old {
		return file.Bytes
	}
	return file.End
}

// end reports the log's faults and returns the command's error, including an interruption.
func (p *past) end() error {
	p.hideProgress()
	if err := p.interrupted(); err != nil {
		return err
	}
	return p.finish()
}

// finish is end for a command that normally ends with Ctrl-C.
func (p *past) finish() error {
	if err := p.err(); err != nil {
		return err
	}
	if unknown := p.topology.Unknown(); len(unknown) > 0 {
		tell(p.command, "the log contains records from a newer version of millrace: %s", strings.Join(slices.Sorted(maps.Keys(unknown)), ", "))
	}
	p.former.tell(p.command)
	faults := p.reader.Faults()
	for _, fault := range faults {
		tell(p.command, "%s", fault)
	}
	for _, fault := range p.faults {
		tell(p.command, "%s", fault)
	}
	if len(faults)+len(p.faults) > 0 {
		return command.ErrFaults
	}
	return nil
}
