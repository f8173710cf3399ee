package maintain

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"
	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// indexState is the outcome of an index check. These texts are values in JSON, so they must not change.
type indexState string

const (
	indexInUse   indexState = "not looked at, for a broker runs"
	indexMissing indexState = "there is none; a start makes it from the log"
	indexChecked indexState = "looked at"
)

// indexReport is the result of comparing an index with the log.
type indexReport struct {
	State    indexState
	Mark     segment.LSN // up to which record it is complete
	Queues   int
	Messages uint64
	Faults   []indexFault
}

// summary returns a line about the index, or "" if its faults or a warning already describe it.
func (report *indexReport) summary() string {
	switch {
	case report.State == indexChecked && len(report.Faults) == 0:
		return fmt.Sprintf("index: %s, %s, same as in the log\n",
			units.Count(report.Queues, "queue"), units.Count(report.Messages, "message"))
	case report.State == indexInUse:
		return "index: not checked, because a broker is running\n"
	case report.State == indexMissing:
		return "index: missing; the next start rebuilds it from the log\n"
	}
	return ""
}

// indexFault is damage in the index, or a difference from the log.
type indexFault struct {
	Path   string          // the folder of the index
	Queue  segment.QueueID // 0 if the fault concerns the whole index
	Name   string          // of the queue, if the log has it
	Reason string
}

func (f indexFault) String() string {
	switch {
	case f.Queue == 0:
		return fmt.Sprintf("%s: %s", f.Path, f.Reason)
	case f.Name == "":
		return fmt.Sprintf("%s: queue %d: %s", f.Path, f.Queue, f.Reason)
	}
	return fmt.Sprintf("%s: queue %s (%d): %s", f.Path, terminal.Safe(f.Name), f.Queue, f.Reason)
}

// checkIndex checks that the index and the log give each queue the same messages. It changes nothing, and skips the check while a broker
// runs.
func checkIndex(c *cobra.Command, data string) (report indexReport, err error) {
	release, err := logscan.LockShared(data)
	if errors.Is(err, logscan.ErrInUse) {
		return indexReport{State: indexInUse}, nil
	}
	if err != nil {
		return report, err
	}
	defer release()
	dir := filepath.Join(data, "index")
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return indexReport{State: indexMissing}, nil
	}
	report.State = indexChecked
	fault := func(reason string) { report.Faults = append(report.Faults, indexFault{Path: dir, Reason: reason}) }
	if why, err := os.ReadFile(index.RebuildMarker(dir)); err == nil {
		fault("the broker found it damaged: " + string(why))
		return report, nil
	}
	store, err := index.Open(index.Config{Dir: dir, ReadOnly: true})
	if errors.Is(err, index.ErrCorrupt) {
		fault(err.Error())
		return report, nil
	}
	if err != nil {
		return report, err
	}
	defer store.Close()
	for _, err := range store.Check() {
		fault(err.Error())
	}
	if len(report.Faults) > 0 {
		return report, nil
	}
	report.Mark = store.Mark()
	view, err := loadView(store)
	if err != nil {
		fault(err.Error())
		return report, nil
	}
	return report, report.compare(c, data, dir, view)
}

// indexView holds the messages of each queue according to the index.
type indexView struct {
	mark   segment.LSN
	queues map[segment.QueueID]*indexedQueue
}

type indexedQueue struct {
	last      segment.LSN // pushed
	lsns      *roaring64.Bitmap
	transient roaring64.Bitmap // the stored entries that a start drops
	stored    bool             // the index has the queue; otherwise it appeared after the checkpoint
}

func loadView(store *index.Store) (*indexView, error) {
	v := &indexView{mark: store.Mark(), queues: map[segment.QueueID]*indexedQueue{}}
	var some []segment.LSN
	for id, err := range store.QueueIDs() {
		if err != nil {
			return nil, err
		}
		levels, err := store.LoadLevels(id)
		if err != nil {
			return nil, err
		}
		q := &indexedQueue{lsns: roaring64.New(), stored: true}
		v.queues[id] = q
		for _, level := range levels {
			q.last = max(q.last, level.Last())
			for from := segment.LSN(0); ; from = some[len(some)-1] + 1 {
				if some, err = level.LiveIn(some[:0], from, ^segment.LSN(0)); err != nil {
					return nil, err
				}
				if len(some) == 0 {
					break
				}
				items, err := level.Items(some[0], some[len(some)-1])
				if err != nil {
					return nil, err
				}
				for _, item := range items {
					q.lsns.Add(uint64(item.LSN))
					if item.Transient {
						q.transient.Add(uint64(item.LSN))
					}
				}
			}
		}
	}
	return v, nil
}

// apply brings the view up to date, as a start of the broker does.
func (v *indexView) apply(r segment.Record, queues []segment.QueueID, t *history.Topology, contents *history.Contents) {
	if r.LSN() <= v.mark {
		return
	}
	switch r.Kind() {
	case segment.KindPublish, segment.KindErased:
		for _, id := range queues {
			if q := v.queue(id); r.LSN() > q.last {
				q.lsns.Add(uint64(r.LSN()))
				q.last = r.LSN()
			}
		}
	case segment.KindRestore:
		restore, _ := r.Restore()
		for m := range restore.Messages.All {
			if contents.Queue(restore.Queue).Contains(m.LSN) { // otherwise the log no longer has it
				v.queue(restore.Queue).lsns.Add(uint64(m.LSN))
			}
		}
	case segment.KindSettle:
		s, err := r.Settle()
		if err != nil || !s.Reason.Removes() || v.queues[s.Queue] == nil {
			return
		}
		for at := range s.Ranges() {
			v.queues[s.Queue].lsns.RemoveRange(uint64(at.From), uint64(at.To)+1)
		}
	default:
		for _, q := range t.Deleted() {
			delete(v.queues, q.ID)
		}
	}
}

func (v *indexView) queue(id segment.QueueID) *indexedQueue {
	if v.queues[id] == nil {
		v.queues[id] = &indexedQueue{lsns: roaring64.New()}
	}
	return v.queues[id]
}

// restart drops the transient messages that a start of the broker drops. The index has them until the next checkpoint.
func (v *indexView) restart(at segment.LSN, transient iter.Seq2[segment.QueueID, segment.LSN]) {
	if at <= v.mark {
		return
	}
	for id, lsn := range transient {
		if q := v.queues[id]; q != nil {
			q.lsns.Remove(uint64(lsn))
		}
	}
}

// compare reads the log, and adds a fault for each difference from the view.
func (report *indexReport) compare(c *cobra.Command, data, dir string, v *indexView) error {
	reader, err := logscan.Open(logscan.JobOf(c, nil, data))
	if err != nil {
		return err
	}
	defer reader.Close()
	first := reader.Log.First()
	if last := reader.Log.Last(); v.mark > last || v.mark > 0 && first > v.mark+1 {
		report.Faults = append(report.Faults, indexFault{Path: dir, Reason: fmt.Sprintf(
			"it covers records up to %d, but the log has records %d to %d: log files are missing or damaged", v.mark, first, last)})
		return nil
	}
	reader.Begin(first)
	reader.ShowProgress("index", first)
	contents := reader.NewContents()
	for reader.Next() {
		if reader.Topology.Started().LSN == reader.LSN() {
			v.restart(reader.LSN(), contents.Fleeting(reader.Topology))
		}
		if err := contents.Apply(reader.Record(), reader.Holders, reader.Topology); err != nil {
			continue // the check of the log reports damage
		}
		v.apply(reader.Record(), reader.Holders, reader.Topology, contents)
	}
	if err := errors.Join(c.Context().Err(), reader.Err()); err != nil {
		return err
	}
	for _, id := range slices.Sorted(maps.Keys(v.queues)) {
		q, seen := reader.Topology.Queue(id), v.queues[id]
		if n := seen.lsns.GetCardinality(); (q == nil || !q.Exists()) && seen.stored && n > 0 {
			report.Faults = append(report.Faults, indexFault{
				Path: dir, Queue: id, Reason: fmt.Sprintf("the index has %s for it, but the log has no such queue", units.Count(n, "message")),
			})
		}
	}
	for q := range reader.Topology.Queues() {
		if !q.Exists() {
			continue
		}
		seen := v.queue(q.ID)
		report.Queues++
		report.Messages += seen.lsns.GetCardinality()
		for _, reason := range differences(reader.Topology, q, contents.Queue(q.ID), seen) {
			report.Faults = append(report.Faults, indexFault{Path: dir, Queue: q.ID, Name: q.String(), Reason: reason})
		}
	}
	return nil
}

// differences compares the messages of a queue that survive a start. The others may leave without a record: the log may still have them
// after a checkpoint, and the index after a compaction.
func differences(t *history.Topology, q *history.Queue, held *history.Held, seen *indexedQueue) (reasons []string) {
	if !q.Durable {
		return nil
	}
	logged := roaring64.New()
	kept := roaring64.New()
	for lsn := range held.LSNs() {
		logged.Add(uint64(lsn))
		if !held.IsTransient(lsn) || q.Keeps == "" && t.KeepsTransient(q.ID, lsn) {
			kept.Add(uint64(lsn))
		}
	}
	if missing := roaring64.AndNot(kept, seen.lsns); !missing.IsEmpty() {
		reasons = append(reasons, fmt.Sprintf("%s in the log but not in the index: %s", units.Count(missing.GetCardinality(), "message"), recordsOf(missing)))
	}
	if extra := roaring64.AndNot(seen.lsns, roaring64.Or(logged, &seen.transient)); !extra.IsEmpty() {
		reasons = append(reasons, fmt.Sprintf("%s in the index but not in the log: %s", units.Count(extra.GetCardinality(), "message"), recordsOf(extra)))
	}
	return reasons
}

// recordsOf names records by their first and last.
func recordsOf(b *roaring64.Bitmap) string {
	if b.GetCardinality() == 1 {
		return fmt.Sprintf("record %d", b.Minimum())
	}
	return fmt.Sprintf("records from %d to %d", b.Minimum(), b.Maximum())
}
