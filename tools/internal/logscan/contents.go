package logscan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/wal"
)

// smallLogBytes is the size up to which the index is not used: replaying such a log takes a few tenths of a second.
const smallLogBytes = 64 << 20

// QueueChooser picks the queues of interest from the topology at the end of the log.
type QueueChooser func(*history.Topology, history.Moment) ([]*history.Queue, error)

// Contents returns the messages in queues at a position. If counted is false, they come from the index: only the chosen queues are
// complete, and the counts of published and removed messages are not.
func (r *Reader) Contents(at Position, chosen QueueChooser) (contents *history.Contents, last history.Moment, counted bool, err error) {
	size := int64(0)
	for _, info := range r.Log.Files() {
		size += info.Size
	}
	if at == (Position{}) && size > smallLogBytes && r.job.Backup == nil {
		contents, last, err = r.contentsFromIndex(chosen)
		if err == nil || r.Interrupted() != nil {
			return contents, last, false, err
		}
	}
	contents, last, err = r.Replay(at, nil) // it also reports any fault
	if err == nil && at == (Position{}) {
		r.dropUnlogged(contents, last, chosen)
	}
	return contents, last, true, err
}

// dropUnlogged removes the messages that have left the chosen queues without a record, if the index can tell.
func (r *Reader) dropUnlogged(contents *history.Contents, last history.Moment, chosen QueueChooser) {
	if r.Topology.Replicated() && !r.job.AtLeader {
		return // the folder may be a follower's, whose index has none of these messages
	}
	queues, err := chosen(r.Topology, last)
	if err != nil {
		return // the caller asks again, and reports it
	}
	queues = slices.DeleteFunc(queues, func(q *history.Queue) bool { return r.Unknown(contents.Queue(q.ID)) == 0 })
	if len(queues) == 0 {
		return
	}
	indexed := r.NewContents()
	if mark, err := r.loadIndex(queues, indexed); err == nil {
		for _, q := range queues {
			contents.Queue(q.ID).KeepIndexed(indexed.Queue(q.ID), mark)
		}
	}
}

// Unknown counts the messages of a queue, as [Reader.Contents] has returned them, that may have left it without a record.
func (r *Reader) Unknown(held *history.Held) uint64 {
	if r.indexCurrent {
		return 0
	}
	return held.Unknown(r.Topology)
}

// Replay applies the log from its start up to a position, and returns the queues' messages and the last record. Unless before is nil, it is
// called before each record is applied.
func (r *Reader) Replay(at Position, before func(*history.Contents)) (contents *history.Contents, last history.Moment, err error) {
	first := r.Log.First()
	r.Begin(first)
	r.ShowProgress("read", first)
	contents = r.NewContents()
	old := r.compactedFiles()
	for r.until = at; r.Next(); {
		if before != nil {
			before(contents)
		}
		if err := contents.Apply(r.Record(), r.Holders, r.Topology); err != nil {
			r.Fault(err)
		}
		last = history.Moment{LSN: r.LSN(), Time: r.Time}
	}
	r.dropCompacted(contents, old)
	r.HideProgress()
	return contents, last, r.checkReached(last)
}

// NewContents returns empty contents to which this log's records can be applied.
func (r *Reader) NewContents() *history.Contents {
	contents := history.NewContents()
	contents.InLog = r.Log.HasAny
	return contents
}

// compactedFiles returns the compacted files by path.
func (r *Reader) compactedFiles() map[string]wal.SegmentInfo {
	files := make(map[string]wal.SegmentInfo)
	for _, info := range r.Log.Files() {
		if info.Compacted() {
			files[info.Path] = info
		}
	}
	return files
}

// dropCompacted removes the messages that a running broker compacted away during the read. Their settle records may be gone too.
func (r *Reader) dropCompacted(contents *history.Contents, known map[string]wal.SegmentInfo) {
	const rounds = 10 // a round is faster than a compaction
	for range rounds {
		if first := r.Log.First(); first > 1 {
			contents.Keep(history.NewSurvivors(history.Span{First: 1, Last: first - 1}))
		}
		fresh := false
		for path, info := range r.compactedFiles() {
			if _, ok := known[path]; ok || r.Interrupted() != nil {
				continue
			}
			fresh, known[path] = true, info
			r.keepLive(contents, history.Span{First: info.Base, Last: info.Last})
		}
		if !fresh {
			return
		}
	}
}

// keepLive removes the messages of a span that its compacted file no longer has.
func (r *Reader) keepLive(contents *history.Contents, span history.Span) {
	s := history.NewSurvivors(span)
	cursor := r.Log.Cursor(span.First)
	defer cursor.Close()
	var queues []segment.QueueID
	for cursor.Next() && cursor.LSN() <= span.Last {
		if !cursor.Record().IsRouted() {
			continue
		}
		if queues, _ = cursor.Queues(queues[:0]); len(queues) > 0 { // the first read has reported faults
			s.Add(cursor.LSN(), queues)
		}
	}
	contents.Keep(s)
}

// CompleteFrom returns the first record of the uncompacted log. Earlier messages may be gone if they have left their queues.
func (r *Reader) CompleteFrom() segment.LSN {
	from := max(r.Log.First(), 1)
	for _, info := range r.Log.Files() {
		if info.Compacted() {
			from = info.Last + 1
		}
	}
	return from
}

// FindQueue returns the queue with a name. If host is empty, only one virtual host may have such a queue.
func (r *Reader) FindQueue(t *history.Topology, name, host string, at history.Moment) (*history.Queue, error) {
	var found []*history.Queue
	var gone *history.Queue
	for q := range t.Queues() {
		if q.Name != name || q.Keeps != "" || host != "" && q.Host != host || segment.LSN(q.ID) > at.LSN || !r.MayRead(q.ID) {
			continue
		}
		if q.Exists() {
			found = append(found, q)
		} else {
			gone = q
		}
	}
	as := fmt.Sprintf("as of record %d, %s", at.LSN, display.Time(at.Time))
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		var hosts []string
		for _, q := range found {
			hosts = append(hosts, display.Name(q.Host))
		}
		return nil, command.Usagef("several virtual hosts have a queue %q: %s; choose one with --vhost", name, strings.Join(hosts, ", "))
	case gone != nil:
		return nil, fmt.Errorf("queue %q does not exist %s: it was deleted by record %d, %s; use --at to see its earlier contents", name, as, gone.Deleted.LSN, display.Time(gone.Deleted.Time))
	case r.Restricted():
		return nil, fmt.Errorf("no queue %q that you may read exists %s", name, as)
	}
	hosts := slices.Collect(maps.Values(maps.Collect(t.VHosts())))
	if host != "" && !slices.Contains(hosts, host) {
		return nil, fmt.Errorf("no virtual host %q exists %s%s", host, as, command.Suggestion(host, hosts))
	}
	return nil, fmt.Errorf("no queue %q exists %s%s", name, as, command.Suggestion(name, queuesIn(t, host)))
}
