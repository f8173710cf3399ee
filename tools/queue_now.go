package tools

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/wal"
)

// What a queue holds now stands in the index as of the last checkpoint, and in the log since. So a long log need not be
// read from its beginning.

// soonRead is how large a log may be for reading all of it to be no matter: some tenths of a second.
const soonRead = 64 << 20

// choice finds the queues that somebody wants to know of, at the end of the log.
type choice func(*history.Topology, history.Moment) ([]*history.Queue, error)

// contentsOf finds out what queues hold. counted says that all was counted that the log has of them; other queues may be
// missing if not.
func (p *past) contentsOf(c *cobra.Command, data string, at moment, counts bool, chosen choice) (contents *history.Contents, last history.Moment, counted bool, err error) {
	size := int64(0)
	for _, info := range p.reader.Files() {
		size += info.Size
	}
	if at == (moment{}) && !counts && size > soonRead {
		contents, last, err = p.contentsNow(c, data, chosen)
		if err == nil || c.Context().Err() != nil {
			return contents, last, false, err
		}
	}
	contents, last, err = p.contents(c, at) // it tells whatever was wrong, too
	return contents, last, true, err
}

// contentsNow is what queues hold at the end of the log, by the index. Any error means that the log is to be asked.
func (p *past) contentsNow(c *cobra.Command, data string, chosen choice) (*history.Contents, history.Moment, error) {
	var last history.Moment
	p.begin(p.reader.Last())
	for p.next() {
		last = history.Moment{LSN: p.lsn(), Time: p.when}
	}
	queues, err := chosen(p.topology, last)
	if err != nil {
		return nil, last, err
	}
	contents := p.newContents()
	mark, err := p.restore(c, data, queues, contents)
	if err != nil {
		return nil, last, err
	}
	if err := p.reader.Refresh(); err != nil {
		return nil, last, err
	}
	old := p.oldFiles()
	p.begin(mark + 1)
	p.show(c, "read", mark+1)
	for p.next() {
		last = history.Moment{LSN: p.lsn(), Time: p.when}
		if p.lsn() <= mark {
			continue
		}
		if err := contents.Apply(p.record(), p.queues, p.topology); err != nil {
			p.fault(err)
		}
	}
	p.correct(contents, old)
	p.progress.Close()
	return contents, last, errors.Join(p.ctx.Err(), p.cursor.Err())
}

// restore puts into contents what the index has of queues, and returns as of which record.
func (p *past) restore(c *cobra.Command, data string, queues []*history.Queue, contents *history.Contents) (mark segment.LSN, err error) {
	store, release, err := openIndex(c, data)
	if err != nil {
		return 0, err
	}
	defer release()
	for _, q := range queues {
		if err := p.restoreQueue(store, q.ID, contents); err != nil {
			return 0, err
		}
	}
	return store.Mark(), p.ctx.Err()
}

func (p *past) restoreQueue(store *index.Store, id segment.QueueID, contents *history.Contents) error {
	levels, err := store.LoadLevels(id)
	if errors.Is(err, index.ErrNoQueue) { // nothing had come to it
		return nil
	}
	if err != nil {
		return err
	}
	var some []segment.LSN
	for _, level := range levels {
		contents.Restore(id, level.Last(), level.Horizon())
		for from := segment.LSN(0); p.ctx.Err() == nil; from = some[len(some)-1] + 1 {
			if some, err = level.LiveIn(some[:0], from, ^segment.LSN(0)); err != nil {
				return err
			}
			if len(some) == 0 {
				break
			}
			p.hold(contents, id, some)
		}
	}
	return nil
}

// hold adds messages to a queue. Those that are not in the log any more have left it since, and the log tells so.
func (p *past) hold(contents *history.Contents, id segment.QueueID, lsns []segment.LSN) {
	var cursor *wal.Cursor
	for _, lsn := range lsns {
		if cursor == nil || cursor.LSN()+1 != lsn {
			if cursor != nil {
				cursor.Close()
			}
			cursor = p.reader.Cursor(lsn)
		}
		if cursor.Next() && cursor.LSN() == lsn {
			contents.Hold(id, lsn, len(cursor.Record()), isTransient(cursor.Record()))
		}
	}
	if cursor != nil {
		cursor.Close()
	}
}

// isTransient reports whether a message need not survive a restart.
func isTransient(r segment.Record) bool {
	publish, err := r.Publish()
	if err != nil || r.Flags()&segment.FlagTransient != 0 {
		return true
	}
	header, err := amqp.ParseHeader(publish.Header)
	return err != nil || header.DeliveryMode != amqp.Persistent
}

// openIndex opens a data folder's index, or a copy of it that the running broker makes.
func openIndex(c *cobra.Command, data string) (store *index.Store, release func(), err error) {
	unlock, err := shareFolder(data)
	if errors.Is(err, errInUse) {
		return copiedIndex(c, data)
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

func copiedIndex(c *cobra.Command, data string) (store *index.Store, release func(), err error) {
	root := data // has the socket
	if above := filepath.Join(data, "..", ".."); filepath.Dir(data) == groupsOf(above) && exists(logOf(above)) {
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
	if err := client.CopyIndex(c.Context(), name); err != nil {
		if !errors.Is(err, control.ErrRefused) { // then nothing was made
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
