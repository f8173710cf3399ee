package logscan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

// contentsFromIndex loads the last checkpoint and applies the records after it. After an error, the caller replays the whole log.
func (r *Reader) contentsFromIndex(chosen QueueChooser) (*history.Contents, history.Moment, error) {
	var last history.Moment
	r.Begin(r.Log.Last())
	for r.Next() {
		last = history.Moment{LSN: r.LSN(), Time: r.Time}
	}
	queues, err := chosen(r.Topology, last)
	if err != nil {
		return nil, last, err
	}
	contents := r.NewContents()
	mark, err := r.loadIndex(queues, contents)
	if err != nil {
		return nil, last, err
	}
	if err := r.Log.Refresh(); err != nil {
		return nil, last, err
	}
	old := r.compactedFiles()
	r.Begin(mark + 1)
	r.ShowProgress("read", mark+1)
	for r.Next() {
		last = history.Moment{LSN: r.LSN(), Time: r.Time}
		if r.LSN() <= mark {
			continue
		}
		if err := contents.Apply(r.Record(), r.Holders, r.Topology); err != nil {
			r.Fault(err)
		}
	}
	r.dropCompacted(contents, old)
	r.HideProgress()
	return contents, last, errors.Join(r.Interrupted(), r.Err())
}

// loadIndex adds the queues' indexed messages to contents, and returns the last record that the index covers.
func (r *Reader) loadIndex(queues []*history.Queue, contents *history.Contents) (mark segment.LSN, err error) {
	if r.job.Backup != nil {
		return 0, errors.ErrUnsupported
	}
	last := r.Log.Last()
	store, release, err := openIndex(r.job.Ctx, r.job.Data)
	if err != nil {
		return 0, err
	}
	defer release()
	var pending []queuedRecord
	for _, q := range queues {
		if pending, err = r.loadQueue(store, q.ID, contents, pending); err != nil {
			return 0, err
		}
	}
	r.hold(contents, pending)
	r.indexCurrent = store.Mark() >= last
	return store.Mark(), r.Interrupted()
}

// queuedRecord is an entry of the index.
type queuedRecord struct {
	lsn   segment.LSN
	queue segment.QueueID
}

// lookedUpAtOnce is how many entries are looked up in the order of the log. One queue after another would pass over the files many times.
const lookedUpAtOnce = 1 << 20

// loadQueue adds a queue's entries to those that have yet to be looked up, and returns these.
func (r *Reader) loadQueue(store *index.Store, id segment.QueueID, contents *history.Contents, pending []queuedRecord) ([]queuedRecord, error) {
	levels, err := store.LoadLevels(id)
	if errors.Is(err, index.ErrNoQueue) { // the queue had no messages yet
		return pending, nil
	}
	if err != nil {
		return nil, err
	}
	var some []segment.LSN
	for _, level := range levels {
		contents.Restore(id, level.Last(), level.Horizon())
		for from := segment.LSN(0); r.Interrupted() == nil; from = some[len(some)-1] + 1 {
			if some, err = level.LiveIn(some[:0], from, ^segment.LSN(0)); err != nil {
				return nil, err
			}
			if len(some) == 0 {
				break
			}
			for _, lsn := range some {
				pending = append(pending, queuedRecord{lsn, id})
			}
			if len(pending) >= lookedUpAtOnce {
				r.hold(contents, pending)
				pending = pending[:0]
			}
		}
	}
	return pending, nil
}

// hold looks up some entries, and adds their messages to contents.
func (r *Reader) hold(contents *history.Contents, entries []queuedRecord) {
	slices.SortFunc(entries, func(a, b queuedRecord) int { return cmp.Compare(a.lsn, b.lsn) })
	lsns := make([]segment.LSN, len(entries))
	for i, e := range entries {
		lsns[i] = e.lsn
	}
	for cursor, found := range r.Lookup(slices.Values(slices.Compact(lsns))) {
		if r.Interrupted() != nil {
			return
		}
		for lsn := entries[0].lsn; len(entries) > 0 && entries[0].lsn == lsn; entries = entries[1:] {
			if found { // otherwise it has left the queue since the checkpoint
				contents.Hold(entries[0].queue, lsn, len(cursor.Record()), history.IsTransient(cursor.Record()))
				contents.SetBundled(entries[0].queue, lsn, bundle.More(cursor.Record()))
			}
		}
	}
}

// openIndex opens a data folder's index, or a copy of it that the running broker makes.
func openIndex(ctx context.Context, data string) (store *index.Store, release func(), err error) {
	unlock, err := LockShared(data)
	if errors.Is(err, ErrInUse) {
		return copiedIndex(ctx, data)
	}
	if err != nil {
		return nil, nil, err
	}
	dir := filepath.Join(data, "index")
	if _, err := os.Stat(index.RebuildMarker(dir)); !errors.Is(err, fs.ErrNotExist) {
		unlock()
		return nil, nil, fmt.Errorf("%s cannot be used", dir)
	}
	store, err = index.Open(index.Config{Dir: dir, ReadOnly: true})
	if err != nil {
		unlock()
		return nil, nil, err
	}
	return store, func() { _ = store.Close(); unlock() }, nil // nothing was written
}

func copiedIndex(ctx context.Context, data string) (store *index.Store, release func(), err error) {
	root := data // has the socket
	if above := filepath.Join(data, "..", ".."); filepath.Dir(data) == GroupsDir(above) && HasLog(above) {
		root = above
	}
	client, err := control.Dial(root)
	if err != nil {
		return nil, nil, err
	}
	forgotten, _ := filepath.Glob(filepath.Join(data, "look-*")) // by commands that were killed
	for _, dir := range forgotten {
		if info, err := os.Stat(dir); err == nil && time.Since(info.ModTime()) > time.Hour {
			_ = os.RemoveAll(dir)
		}
	}
	name := fmt.Sprintf("look-%08x", rand.Uint32())
	dir := filepath.Join(data, name)
	remove := func() { _ = os.RemoveAll(dir) }
	if name, err = filepath.Rel(root, dir); err != nil {
		return nil, nil, err
	}
	if err := client.CopyIndex(ctx, name); err != nil {
		if !errors.Is(err, control.ErrRefused) { // a refusal creates no folder
			remove()
		}
		return nil, nil, err
	}
	store, err = index.Open(index.Config{Dir: dir, ReadOnly: true})
	if err != nil {
		remove()
		return nil, nil, err
	}
	return store, func() { _ = store.Close(); remove() }, nil
}
