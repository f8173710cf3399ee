package inspect

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/search"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// messageRef names a message by its record and, in a bundle, its offset. A nil offset stands for the first message.
type messageRef struct {
	lsn    segment.LSN
	offset *uint64
}

// finder returns the messages to explain.
type finder func(*explainer) ([]messageRef, error)

func newFinder(q *logquery.Query) (finder, error) {
	switch {
	case q.Record == 0 && q.MessageID != "" && q.Selector == "":
		return func(x *explainer) ([]messageRef, error) { return x.findMessageID(q.MessageID) }, nil
	case q.Record == 0 && q.MessageID == "" && q.Selector != "":
		return (*explainer).findSelected, nil
	case q.Record == 0 || q.MessageID != "" || q.Selector != "":
		return nil, command.Usagef("give either a record number or --message-id or --selector")
	}
	ref := messageRef{lsn: segment.LSN(q.Record)}
	if q.Offset.Given {
		ref.offset = &q.Offset.Value
	}
	return func(*explainer) ([]messageRef, error) { return []messageRef{ref}, nil }, nil
}

// findSelected finds the newest messages that match the selector.
func (x *explainer) findSelected() (found []messageRef, err error) {
	s := &searcher{log: x.log, limit: maxFound, term: new(search.Term), emit: func(f logquery.Frame) error {
		if f.Hit != nil && len(found) < maxFound {
			found = append(found, messageRef{segment.LSN(f.Hit.LSN), f.Hit.Offset})
		}
		return nil
	}}
	if s.filter, err = x.log.Filter(&x.job.Selection); err != nil {
		return nil, err
	}
	if err = cmp.Or(s.run(), x.job.ReportFilter(s.filter)); err == nil && len(found) == 0 {
		err = logquery.NotFound.Errorf("a matching message was not found in the log%s", reachOf(x.log))
	}
	return found, err
}

// reachOf returns a remark for a message that was not found, or "" if the log is complete.
func reachOf(reader *logscan.Reader) string {
	return gapRemark(reader.Gap(nil, new(logquery.Selection)))
}

func gapRemark(gap *api.HistoryGap) string {
	if gap == nil {
		return ""
	}
	if gap.ColdLeftOut {
		return fmt.Sprintf(" (the history reaches back only to %s; 'millrace log search --queue' also reads the cold part of a stream)", gap.Since)
	}
	return fmt.Sprintf(" (the history reaches back only to %s)", gap.Since)
}

// relatedID returns the id of a timeline.
func relatedID(q *logquery.Query) (id lookup.ID, err error) {
	field, other, text := lookup.CorrelationID, lookup.TraceID, q.CorrelationID.Value
	if !q.CorrelationID.Given {
		field, other, text = other, field, q.TraceID.Value
	}
	if q.CorrelationID.Given && q.TraceID.Given || q.Record != 0 || q.MessageID+q.Selector != "" || q.Offset.Given {
		return id, command.Usagef("--%s cannot be combined with a record number, --%s, --message-id, --selector or --offset", field, other)
	}
	id, err = lookup.ParseID(field, text)
	return id, command.Usage(err)
}

func errNoID(id lookup.ID, gap *api.HistoryGap) error {
	return logquery.NotFound.Errorf("%s not found in the log%s; unroutable messages may not be stored. 'millrace log search' also looks at other fields", id, gapRemark(gap))
}

// findMessageID finds the first messages that have a message id, and at least one.
func (x *explainer) findMessageID(text string) ([]messageRef, error) {
	id, err := lookup.ParseID(lookup.MessageID, text)
	if err != nil {
		return nil, command.Usage(err)
	}
	found, err := x.findID(id, maxFound)
	if err != nil || len(found) > 0 {
		return found, err
	}
	_ = x.log.End() // it warns of damage, which may hide the message
	return nil, errNoID(id, x.log.Gap(x.bounds, &x.within))
}

// findID finds the first messages that have an id.
func (x *explainer) findID(id lookup.ID, limit int) (found []messageRef, err error) {
	reader, query := x.log, lookup.Query{Keys: id.Keys()}
	first := max(reader.Log.First(), x.bounds.Start(reader.Log.Find))
	if end := x.bounds.End(reader.Log.Find, reader.Log.Last()); end < reader.Log.Last() {
		query.Records = []segment.LSN{end + 1} // so that no later file is scanned
	}
	if x.job.Backup == nil { // the first match may spare it a download
		x.filters.MakeMissing(id)
	}
	trail := x.filters.Trail(first, 0, func() lookup.Query { return query })
	reader.ShowProgress("search", first)
	defer reader.HideProgress()
	held := make(map[segment.LSN]bool)
	for len(found) < limit && trail.NextMessage() && !x.bounds.Past(reader.LSN(), reader.Time) {
		r := reader.Record()
		if r.Kind() != segment.KindPublish || r.LSN() < first || reader.Hidden() {
			continue
		}
		publish, _ := r.Publish() // a malformed one has no header
		isHeld := reader.IsBranchRecord(r, reader.Queues)
		if isHeld {
			b, _ := history.ReadBranchRecord(r) // a malformed one has no message
			publish, _, _ = b.Message()
		}
		if header, err := amqp.ParseHeader(publish.Header); err != nil || !id.In(&header) || isBookkeeping(reader) {
			continue
		}
		if link, _ := publish.Link(); held[link.Original] { // the copy's explanation includes its transaction
			found = slices.DeleteFunc(found, func(m messageRef) bool { return m.lsn == link.Original })
		}
		found, held[r.LSN()] = append(found, messageRef{r.LSN(), render.OffsetOf(&publish)}), isHeld
	}
	if reader.Err() != nil {
		return nil, reader.End()
	}
	return found, reader.Interrupted()
}

// isBookkeeping reports whether the current record is the broker's own, and no note of a duplicate.
func isBookkeeping(reader *logscan.Reader) bool {
	_, isNote := reader.Topology.DuplicateOf(reader.Record(), reader.Queues)
	return !isNote && reader.Bookkeeping(reader.Record(), reader.Queues) != ""
}
