package tools

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/tools/history"
)

// contentsNow is what queues hold at the end of the log, by the index. Any error means that the log is to be asked.
func (p *past) contentsNow(chosen choice) (*history.Contents, history.Moment, error) {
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
	mark, err := p.restore(queues, contents)
	if err != nil {
		return nil, last, err
	}
	if err := p.reader.Refresh(); err != nil {
		return nil, last, err
	}
	old := p.oldFiles()
	p.begin(mark + 1)
	p.show("read", mark+1)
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
	p.hideProgress()
	return contents, last, errors.Join(p.interrupted(), p.err())
}

// restore puts into contents what the index has of queues, and returns as of which record.
func (p *past) restore(queues []*history.Queue, contents *history.Contents) (mark segment.LSN, err error) {
	store, release, err := openIndex(p.command, p.data)
	if err != nil {
		return 0, err
	}
	defer release()
	for _, q := range queues {
		if err := p.restoreQueue(store, q.ID, contents); err != nil {
			return 0, err
		}
	}
	return store.Mark(), p.interrupted()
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
		for from := segment.LSN(0); p.interrupted() == nil; from = some[len(some)-1] + 1 {
			if some, err = level.LiveIn(some[:0], from, ^segment.LSN(0)); err != nil {
				return err
			}
			if len(some) == 0 {
				break
			}
			for cursor, found := range p.lookup(slices.Values(some)) {
				if found { // otherwise it has left the queue since the checkpoint
					contents.Hold(id, cursor.LSN(), len(cursor.Record()), isTransient(cursor.Record()))
				}
			}
		}
	}
	return nil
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
	if above := filepath.Join(data, "..", ".."); filepath.Dir(data) == groupsOf(above) && hasLog(above) {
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
