package logscan

import (
	"bytes"
	"context"
	"encoding/binary"
	"runtime"
	"slices"
	"strings"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/wal"
)

// maxWorkers bounds the memory of a scan: each worker may hold a decompressed body.
const maxWorkers = 32

type workersKey struct{}

// WithWorkers sets how many goroutines the scans of a command use. With 0 they skip nothing and read record by record, which is the
// reference that tests compare with.
func WithWorkers(ctx context.Context, n int) context.Context {
	return context.WithValue(ctx, workersKey{}, n)
}

// Workers returns how many goroutines a scan may use. The broker runs its queries with a GOMAXPROCS of 1.
func Workers(ctx context.Context) int {
	if n, ok := ctx.Value(workersKey{}).(int); ok {
		return n
	}
	return min(runtime.GOMAXPROCS(0), maxWorkers)
}

// Term is a search text.
type Term interface {
	// Excludes is a quick test of a record's bytes. If it reports true, the record is one message, which does not match.
	Excludes(segment.Record) bool
	In(*segment.Publish, segment.Flags) bool
	// Failure says why In could not decode the last body, if so.
	Failure() string
}

// Scan reads the selected records quickly. Workers read ahead of the Reader, and drop the messages that cannot match. They do not know the
// topology of a record's time, so they pass on every doubtful case, and the Filter has the last word.
type Scan struct {
	Reader *Reader
	Filter *selection.Filter
	// Known is a topology of any time, or nil. The messages of its queues are dropped if --queue does not name them: a queue's id
	// never gets another name.
	Known *history.Topology
	// Copies has the Reader stop at all dead letters and other copies, selected or not.
	Copies bool

	// NewTerm is set for a search, and returns one worker's test for the search text. The verdicts then count the searched messages.
	NewTerm func() Term
	// NewLabeller, unless it is nil, returns one worker's share of [Scan.Label], or nil.
	NewLabeller func() Labeller
	// Only limits a search to some records, unless it is nil.
	Only *roaring64.Bitmap
}

// Select prepares the scan of a selection, the same for every view: it compiles the filter, checks the names, and includes the cold
// and restored messages of the named queues. The scan has yet to begin.
func (r *Reader) Select(s *logquery.Selection) (*Scan, error) {
	filter, err := r.Filter(s)
	if err == nil {
		err = r.IncludeCold(ColdChoice{Selected: s, Filter: filter})
	}
	if err == nil {
		err = r.CheckNames(s)
	}
	if err != nil {
		return nil, err
	}
	scan := &Scan{Reader: r, Filter: filter, Known: r.Topology}
	r.IncludeRestored(scan.Start(), s.Queues)
	return scan, nil
}

// Start returns the first record of the filter's range.
func (s *Scan) Start() segment.LSN { return s.Filter.Start(s.Reader.Log.Find) }

// Begin is [Reader.Begin] with [MergeAllCold]. The Reader's Restores must not change from then on.
func (s *Scan) Begin(from segment.LSN) {
	r, sieves := s.Reader, s.Sieves(from)
	start := r.SnapshotBefore(from)
	r.BeginAt(start)
	if len(sieves) > 0 {
		to := s.Filter.End(r.Log.Find, r.Log.Last())
		r.cursor.Omit(s.filesBeforeQueues(start, to))
		r.cursor.Sift(to, sieves...)
	}
	r.MergeAllCold()
}

// Next moves the Reader to the next record, or message of a bundle, that may match.
func (s *Scan) Next() bool {
	r := s.Reader
	return !s.Filter.Done() && r.NextMessage() && !s.Filter.Past(r.LSN(), r.Time)
}

// Match reports whether the Reader's current record is selected.
func (s *Scan) Match() bool {
	r := s.Reader
	return s.Filter.MatchTested(r.Record(), r.Time, r.Queues, r.coldRecord() == nil && r.cursor.Verdict().Matches)
}

// Labeller sums up what its caller needs to know of a message that has passed the tests of its content. 0 leaves that to the caller.
type Labeller func(*segment.Publish, segment.Flags) uint64

// Label returns the label that a worker has given the current message, or 0.
func (s *Scan) Label() uint64 {
	if r := s.Reader; r.coldRecord() == nil && r.cursor.Verdict().Matches {
		return r.cursor.Verdict().Label
	}
	return 0
}

// Sieves returns a sieve for each worker. They drop the messages before a record too.
func (s *Scan) Sieves(from segment.LSN) []wal.Sieve {
	others := make(map[segment.QueueID]bool)
	if s.Known != nil && len(s.Filter.Queues()) > 0 {
		for q := range s.Known.Queues() {
			others[q.ID] = !q.HoldsBranches() && !slices.Contains(s.Filter.Queues(), q.String())
		}
	}
	return newSieves(s.Reader, func() wal.Sieve {
		v := s.newSieve()
		v.from, v.otherQueues, v.content = from, others, s.Filter.ContentTest()
		if s.NewLabeller != nil {
			v.label = s.NewLabeller()
		}
		return v
	})
}

// TermSieve returns a sieve that ignores the selection, for the records of a search that no worker has tested.
func (s *Scan) TermSieve() wal.Sieve { return s.newSieve() }

func (s *Scan) newSieve() *sieve {
	r := s.Reader
	v := &sieve{ctx: r.job.Ctx, readable: r.only.queues, restores: r.Restores, copies: s.Copies, only: s.Only}
	if s.NewTerm != nil {
		v.term = s.NewTerm()
	}
	return v
}

func newSieves(r *Reader, newSieve func() wal.Sieve) []wal.Sieve {
	sieves := make([]wal.Sieve, Workers(r.job.Ctx))
	for i := range sieves {
		sieves[i] = newSieve()
	}
	return sieves
}

// filesBeforeQueues returns files that were written before any selected queue existed, and have no restored message. start is the
// beginning of a topology snapshot, and so is the record after the result.
func (s *Scan) filesBeforeQueues(start, to segment.LSN) (none segment.Range) {
	r := s.Reader
	var names [][]byte // as a field table has them
	for _, name := range s.Filter.Queues() {
		if strings.Contains(name, " ") { // it may be the display name of a holding queue, which no record has
			return none
		}
		names = append(names, append(binary.BigEndian.AppendUint32(nil, uint32(len(name))), name...))
	}
	if len(names) == 0 || r.job.Backup != nil { // looking into a backup's files would fetch them
		return none
	}
	if r.Restores != nil && !r.Restores.all.IsEmpty() {
		to = min(to, segment.LSN(r.Restores.all.Minimum()))
	}
	var first wal.SegmentInfo // from this file on, the log has all topology records
	for file := range r.Log.SegmentsFrom(start) {
		if file.MessagesOnly {
			first = wal.SegmentInfo{}
		} else if first.Base == 0 && !file.Continues {
			first = file
		}
	}
	if first.Base == 0 || first.Last >= to {
		return none
	}
	// The first file is read all the same, because it may have late records of a queue that was deleted just before.
	return segment.Range{From: first.Last + 1, To: r.SnapshotBefore(r.firstMention(names, first.Base, to)) - 1}
}

// firstMention returns a record of a range before which no topology record or snapshot contains one of the names.
func (r *Reader) firstMention(names [][]byte, from, to segment.LSN) segment.LSN {
	cursor := r.Log.Cursor(from)
	defer cursor.Close()
	cursor.Skim(segment.Range{From: from, To: r.Log.Last()}, []segment.LSN{to})
	reached := from
	for reached < to && r.Interrupted() == nil && cursor.Next() && cursor.Skipped()+cursor.FilesWithoutTopology() == 0 && cursor.Missed() == 0 {
		record := cursor.Record()
		reached = min(record.LSN(), to)
		if kind := record.Kind(); (kind == segment.KindTopology || kind == segment.KindTopologySnapshot) &&
			slices.ContainsFunc(names, func(name []byte) bool { return bytes.Contains(record, name) }) {
			break
		}
	}
	return reached
}

// SkimTo lets a reader that has just begun pass the messages of a file unread, except for some, which are ascending. In a log with known
// damage it does nothing, so that all consequences are reported.
func (r *Reader) SkimTo(file wal.SegmentInfo, messages []segment.LSN) {
	if Workers(r.job.Ctx) > 0 && len(r.Log.Faults()) == 0 {
		r.cursor.Skim(segment.Range{From: file.Base, To: file.Last}, messages)
	}
}

// SkimMessages says whether a reader passes the messages of all sealed files unread from now on. It is like SkimTo otherwise.
func (r *Reader) SkimMessages(skim bool) {
	var files wal.SegmentInfo
	if skim {
		files.Last = r.Log.Last()
	}
	r.SkimTo(files, nil)
}
