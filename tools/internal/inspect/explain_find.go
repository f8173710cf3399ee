package inspect

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/internal/search"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/selection"
)

// messageRef names a message by its record and, in a bundle, its offset. A nil offset stands for the first message.
type messageRef struct {
	lsn    segment.LSN
	offset *uint64
}

// finder returns the messages to explain.
type finder func(*logscan.Reader) ([]messageRef, error)

func newFinder(args []string, id, selector string, offset *uint64) (finder, error) {
	switch {
	case len(args) == 0 && id != "" && selector == "":
		return func(r *logscan.Reader) ([]messageRef, error) { return findID(r, id) }, nil
	case len(args) == 0 && id == "" && selector != "":
		return func(r *logscan.Reader) ([]messageRef, error) { return findSelected(r, selector) }, nil
	case len(args) == 0 || id != "" || selector != "":
		return nil, command.Usagef("give either a record number or --message-id or --selector")
	}
	n, err := strconv.ParseUint(args[0], 10, 64)
	if err != nil || n == 0 {
		return nil, command.Usagef("%q is not a record number", args[0])
	}
	return func(*logscan.Reader) ([]messageRef, error) { return []messageRef{{segment.LSN(n), offset}}, nil }, nil
}

// findSelected finds the newest messages that match a selector.
func findSelected(reader *logscan.Reader, selector string) (found []messageRef, err error) {
	s := &searcher{log: reader, limit: maxFound, term: new(search.Term), emit: func(e searchEvent) error {
		if e.message != nil && len(found) < maxFound {
			found = append(found, messageRef{e.message.LSN, e.message.Offset})
		}
		return nil
	}}
	if s.filter, err = reader.Filter(&selection.Selection{Selector: selector}, time.Now()); err != nil {
		return nil, err
	}
	if err = s.run(); err == nil && len(found) == 0 {
		err = fmt.Errorf("a matching message was %w%s", remote.ErrNoSuchMessage, reachOf(reader))
	}
	return found, err
}

// reachOf returns a remark for a message that was not found, or "" if the log is complete.
func reachOf(reader *logscan.Reader) string {
	if gap := reader.Gap(nil, new(selection.Selection)); gap != nil {
		return fmt.Sprintf(" (the history reaches back only to %s)", gap.Since)
	}
	return ""
}

// findID finds the first messages that have an id.
func findID(reader *logscan.Reader, id string) (found []messageRef, err error) {
	first := reader.Log.First()
	reader.Begin(first)
	reader.ShowProgress("search", first)
	held := make(map[segment.LSN]bool)
	for len(found) < maxFound && reader.NextMessage() {
		r := reader.Record()
		if r.Kind() != segment.KindPublish || reader.Hidden() {
			continue
		}
		publish, err := r.Publish()
		if reader.IsBranchRecord(r, reader.Queues) {
			b, _ := history.ReadBranchRecord(r) // a malformed one has no message
			publish, _, _ = b.Message()
		}
		if err != nil || !bytes.Contains(publish.Header, []byte(id)) {
			continue
		}
		header, err := amqp.ParseHeader(publish.Header)
		if err == nil && string(header.Shortstr(amqp.PropertyMessageID)) == id {
			if link, _ := publish.Link(); held[link.Original] { // the copy's explanation includes its transaction
				found = slices.DeleteFunc(found, func(m messageRef) bool { return m.lsn == link.Original })
			}
			found, held[r.LSN()] = append(found, messageRef{r.LSN(), render.OffsetOf(&publish)}), reader.IsBranchRecord(r, reader.Queues)
		}
	}
	reader.HideProgress()
	if err := reader.Interrupted(); err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("message-id %q %w%s; unroutable messages may not be stored. 'millrace log search' also looks at other fields", id, remote.ErrNoSuchMessage, reachOf(reader))
	}
	return found, nil
}
