package tools

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/wal"
)

// soonRead is how large a log may be for reading all of it to be no matter: some tenths of a second.
const soonRead = 64 << 20

// choice finds the queues that somebody wants to know of, at the end of the log.
type choice func(*history.Topology, history.Moment) ([]*history.Queue, error)

// contentsOf finds out what queues hold. counted says that all was counted that the log has of them; other queues may be
// missing if not.
func (p *past) contentsOf(at moment, chosen choice) (contents *history.Contents, last history.Moment, counted bool, err error) {
	size := int64(0)
	for _, info := range p.reader.Files() {
		size += info.Size
	}
	if at == (moment{}) && size > soonRead {
		contents, last, err = p.contentsNow(chosen)
		if err == nil || p.interrupted() != nil {
			return contents, last, false, err
		}
	}
	contents, last, err = p.contents(at, nil) // it also reports any fault
	return contents, last, true, err
}

// contents folds the log from its beginning up to a moment, and tells the last record of that.
func (p *past) contents(at moment, before func(*history.Contents)) (contents *history.Contents, last history.Moment, err error) {
	first := p.reader.First()
	p.begin(first)
	p.show("read", first)
	contents = p.newContents()
	old := p.oldFiles()
	for p.until = at; p.next(); {
		if before != nil {
			before(contents)
		}
		if err := contents.Apply(p.record(), p.queues, p.topology); err != nil {
			p.fault(err)
		}
		last = history.Moment{LSN: p.lsn(), Time: p.when}
	}
	p.correct(contents, old)
	p.hideProgress()
	return contents, last, p.reached(last)
}

func (p *past) newContents() *history.Contents {
	contents := history.NewContents()
	contents.InLog = p.reader.HasAny
	return contents
}

// oldFiles are the files of the old generation, by path.
func (p *past) oldFiles() map[string]wal.SegmentInfo {
	files := make(map[string]wal.SegmentInfo)
	for _, info := range p.reader.Files() {
		if info.Old {
			files[info.Path] = info
		}
	}
	return files
}

// correct drops from the contents what a running broker has given up while they were read: the settlements that would
// have told may have gone with it.
func (p *past) correct(contents *history.Contents, known map[string]wal.SegmentInfo) {
	const rounds = 10 // a broker relocates more slowly than this looks for it
	for range rounds {
		if first := p.reader.First(); first > 1 {
			contents.Keep(history.NewSurvivors(history.Span{First: 1, Last: first - 1}))
		}
		fresh := false
		for path, info := range p.oldFiles() {
			if _, ok := known[path]; ok || p.interrupted() != nil {
				continue
			}
			fresh, known[path] = true, info
			p.survivors(contents, history.Span{First: info.Base, Last: info.Last})
		}
		if !fresh {
			return
		}
	}
}

// survivors corrects the contents by what a file of the old generation has.
func (p *past) survivors(contents *history.Contents, span history.Span) {
	s := history.NewSurvivors(span)
	cursor := p.reader.Cursor(span.First)
	defer cursor.Close()
	var queues []segment.QueueID
	for cursor.Next() && cursor.LSN() <= span.Last {
		if cursor.Record().Kind() != segment.KindPublish {
			continue
		}
		if queues, _ = cursor.Queues(queues[:0]); len(queues) > 0 { // what cannot be read was told when it was read first
			s.Add(cursor.LSN(), queues)
		}
	}
	contents.Keep(s)
}

// complete is the first record from which on the log tells of everything that was in queues at any time: what was before
// and has left its queue may be gone.
func (p *past) complete() segment.LSN {
	from := max(p.reader.First(), 1)
	for _, info := range p.reader.Files() {
		if info.Old {
			from = info.Last + 1
		}
	}
	return from
}

// findQueue finds the queue of a name, in the one virtual host that has it if none is given.
func findQueue(t *history.Topology, name, host string, at history.Moment) (*history.Queue, error) {
	var found []*history.Queue
	var gone *history.Queue
	for q := range t.Queues() {
		if q.Name != name || q.Keeps != "" || host != "" && q.Host != host || segment.LSN(q.ID) > at.LSN {
			continue
		}
		if q.Exists() {
			found = append(found, q)
		} else {
			gone = q
		}
	}
	as := fmt.Sprintf("as of record %d, %s", at.LSN, timeText(at.Time))
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		var hosts []string
		for _, q := range found {
			hosts = append(hosts, shownName(q.Host))
		}
		return nil, command.Usagef("several virtual hosts have a queue %q: %s; choose one with --vhost", name, strings.Join(hosts, ", "))
	case gone != nil:
		return nil, fmt.Errorf("queue %q does not exist %s: it was deleted by record %d, %s; use --at to see its earlier contents", name, as, gone.Deleted.LSN, timeText(gone.Deleted.Time))
	}
	hosts := slices.Collect(maps.Values(maps.Collect(t.VHosts())))
	if host != "" && !slices.Contains(hosts, host) {
		return nil, fmt.Errorf("no virtual host %q exists %s%s", host, as, command.Suggestion(host, hosts))
	}
	return nil, fmt.Errorf("no queue %q exists %s%s", name, as, command.Suggestion(name, queuesIn(t, host)))
}
