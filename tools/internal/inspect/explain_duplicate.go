package inspect

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// duplicates is what the log says about deduplication and one message.
type duplicates struct {
	note  *history.Duplicate // set if the record is itself the note of a duplicate
	match func(*history.Duplicate) bool
	keys  []lookup.Key // of the notes that may match

	missed []segment.QueueID // the queues for which the message was a duplicate
	later  int               // how many duplicates of it were dropped
	last   segment.LSN
	lastAt time.Time
}

// beginDuplicates is called with the message.
func (e *explanation) beginDuplicates(reader *logscan.Reader) {
	if d, ok := reader.Topology.DuplicateOf(e.record, e.queues); ok {
		e.duplicates.note = &d
	} else if reader.Topology.Deduplicates(e.record.VHost()) {
		e.duplicates.match = history.DuplicatesOf(e.record)
		header, _ := amqp.ParseHeader(e.publish.Header) // the story reports the fault
		e.duplicates.keys = lookup.Duplicates(&header)
	}
}

// noteDuplicate is called with each later record.
func (e *explanation) noteDuplicate(reader *logscan.Reader) {
	found := &e.duplicates
	if found.match == nil {
		return
	}
	d, ok := reader.Topology.DuplicateOf(reader.Record(), reader.Queues)
	switch {
	case !ok || !found.match(&d):
	case slices.ContainsFunc(d.Queues, func(id segment.QueueID) bool { return slices.Contains(e.queues, id) }):
		found.later, found.last, found.lastAt = found.later+1, reader.LSN(), reader.Time
	case reader.Time.Equal(e.when): // in the message's own batch
		found.missed = append(found.missed, d.Queues...)
	}
}

func (e *explanation) duplicateNotes() (notes []string) {
	found := &e.duplicates
	if len(found.missed) > 0 {
		notes = append(notes, "it was dropped as a duplicate by "+e.queueList(found.missed)+".")
	}
	if found.later > 0 {
		notes = append(notes, fmt.Sprintf("the broker dropped %s of it; the last is record %d, %s.",
			units.Count(found.later, "duplicate"), found.last, display.Time(found.lastAt)))
	}
	return notes
}

func (e *explanation) queueList(ids []segment.QueueID) string {
	var names []string
	for _, id := range ids[:min(len(ids), display.MaxQueues)] {
		names = append(names, display.Name(e.queueName(id)))
	}
	if more := len(ids) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	if len(ids) == 1 {
		return "queue " + names[0]
	}
	return "queues " + strings.Join(names, ", ")
}

// printDuplicate explains the note of a duplicate.
func (e *explanation) printDuplicate(to io.Writer, asJSON bool) error {
	d := e.duplicates.note
	key := []string{fmt.Sprintf("message-id %q", d.MessageID)}
	if len(d.Headers) > 0 {
		key = nil
		for _, name := range slices.Sorted(maps.Keys(d.Headers)) {
			key = append(key, display.Name(name)+" "+render.Text(d.Headers[name]))
		}
	}
	why := fmt.Sprintf("not stored in %s: a message with %s had arrived before", e.queueList(d.Queues), strings.Join(key, " and "))
	if asJSON {
		return display.JSON(to, explainNote{"note", "note", e.record.LSN(), "a duplicate, " + why + "."})
	}
	out := terminal.Of(to)
	return display.Printf(out, "%s, %s, in vhost %s: %s\n",
		out.Paint(terminal.Bold, fmt.Sprintf("Duplicate %d", e.record.LSN())), display.Time(e.when), display.Name(e.host), why)
}
