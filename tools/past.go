package tools

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/wal"
)

// past reads a log and tracks the topology as of each record. One goroutine uses it.
type past struct {
	reader   *wal.Reader
	topology *history.Topology
	cursor   *wal.Cursor
	last     segment.LSN        // the record read last
	progress *terminal.Progress // nil: none is shown
	ctx      context.Context
	until    moment  // later records are not read
	depths   *depths // nil unless a queue's depth is charted

	when      time.Time         // when the current record was written
	queues    []segment.QueueID // of the current record, a publish
	read      int64             // bytes of records since the last progress update
	records   int               // read
	lost      uint64            // records that the cursor has skipped
	silent    int               // files without topology records that it has entered
	stated    segment.LSN       // the current record is in such a file: the snapshot that supplies its topology; 0 = it is not
	reusedIDs bool              // the current record is in such a file, written by a version that reused the ids of virtual hosts
	held      bool              // the reader looks only at messages that known queues hold
	faults    []string          // found in records
	former    formerHosts
}

// between is how many records are read between two checks for Ctrl-C.
const between = 1024

// errEmpty says that a log has no record yet.
var errEmpty = errors.New("the log is empty")

// mostFaults limits how many faults are reported.
const mostFaults = 100

// openPast opens a data folder's log. Call begin, then next.
func openPast(ctx context.Context, data string) (*past, error) {
	reader, err := wal.OpenReader(logOf(data))
	if err != nil {
		return nil, err
	}
	return &past{reader: reader, topology: history.NewTopology(), ctx: ctx}, nil
}

func (p *past) close() {
	if p.cursor != nil {
		p.cursor.Close()
	}
	if p.progress != nil {
		p.progress.Close()
	}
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
	if p.records%between == 0 {
		if p.ctx.Err() != nil {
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
	} else if p.stated != 0 && !p.isSilent(p.lsn()) {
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
	if !p.isSilent(p.lsn()) { // such a file has no record left, and this is behind it
		p.stated = 0
	}
	p.reusedIDs = slices.ContainsFunc(p.reader.Files(), func(info wal.SegmentInfo) bool {
		return info.ReusedIDs && info.Base <= p.lsn() && p.lsn() <= info.Last
	})
}

// mayPrecedeHost reports whether the current record may belong to a deleted virtual host whose id a newer one has. Only an older queue
// proves that the host of a later snapshot existed at the record.
func (p *past) mayPrecedeHost(id uint32) bool {
	return p.stated != 0 && p.reusedIDs && !p.held && !p.topology.HadQueue(id, p.lsn())
}

// isSilent reports whether the file of a record has no topology records.
func (p *past) isSilent(lsn segment.LSN) bool {
	return slices.ContainsFunc(p.reader.Files(), func(info wal.SegmentInfo) bool {
		return info.MessagesOnly && info.Base <= lsn && lsn <= info.Last
	})
}

// record is the current record, lsn its number.
func (p *past) record() segment.Record { return p.cursor.Record() }
func (p *past) lsn() segment.LSN       { return p.cursor.LSN() }

func (p *past) tell() {
	if p.progress != nil && p.read > 0 {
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
func (p *past) show(c *cobra.Command, what string, from segment.LSN) {
	total := int64(0)
	for _, info := range p.reader.Files() {
		if info.Last >= from {
			total += recordBytes(info)
		}
	}
	p.progress = terminal.NewProgress(c.ErrOrStderr(), what, total, terminal.Bytes)
}

// end reports the log's faults and returns the command's error, including an interruption.
func (p *past) end(c *cobra.Command) error {
	if p.progress != nil {
		p.progress.Close()
	}
	if err := p.ctx.Err(); err != nil {
		return err
	}
	return p.finish(c)
}

// finish is end for a command that normally ends with Ctrl-C.
func (p *past) finish(c *cobra.Command) error {
	if p.cursor != nil {
		if err := p.cursor.Err(); err != nil {
			return err
		}
	}
	if unknown := p.topology.Unknown(); len(unknown) > 0 {
		tell(c, "the log contains records from a newer version of millrace: %s", strings.Join(slices.Sorted(maps.Keys(unknown)), ", "))
	}
	p.former.tell(c)
	faults := p.reader.Faults()
	for _, fault := range faults {
		tell(c, "%s", fault)
	}
	for _, fault := range p.faults {
		tell(c, "%s", fault)
	}
	if len(faults)+len(p.faults) > 0 {
		return command.ErrFaults
	}
	return nil
}
