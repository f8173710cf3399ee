package inspect

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// explainTransaction is a line of 'millrace log explain --json' with a step of a prepared transaction.
type explainTransaction struct {
	Kind        string      `json:"kind"` // transaction
	LSN         segment.LSN `json:"lsn"`
	Transaction string      `json:"transaction"`
	User        string      `json:"user,omitempty"`
	Step        string      `json:"step"`
	At          segment.LSN `json:"at"`
	Time        render.Time `json:"time"`
	Acks        int         `json:"acks,omitempty"`
	Checks      uint64      `json:"checks,omitempty"`
	Successor   segment.LSN `json:"successor,omitempty"` // the copy of a held message
	By          string      `json:"by,omitempty"`        // the operator who decided
	From        string      `json:"from,omitempty"`

	kind    schema.BranchKind
	content contentSum // of a held message
}

type contentSum [sha256.Size]byte

func sumOf(p *segment.Publish) contentSum {
	return sha256.Sum256(slices.Concat(p.Keys, p.Header, p.Body))
}

// transaction is what the log says about the prepared transaction that a record belongs to.
type transaction struct {
	id      schema.BranchID
	user    string
	steps   []explainTransaction
	first   segment.LSN // its first record; 0 until the outcome
	unknown string      // why it has no outcome
	// copies are the latest publishes that may be copies of its messages. A commit follows its copies in one batch.
	copies []possibleCopy
}

type possibleCopy struct {
	lsn, original segment.LSN
	content       contentSum // only if it has no original
}

// explainBranchRecord explains the current record, which belongs to a prepared transaction.
func (e *explanation) explainBranchRecord(reader *logscan.Reader) error {
	e.begin(reader, reader.Record())
	b, err := history.ReadBranchRecord(e.record)
	if err != nil {
		return fmt.Errorf("record %d: %w", reader.LSN(), err)
	}
	if b.Kind == 0 || b.Kind == schema.BranchForgotten {
		return errNoMessage(reader.LSN(), history.TransactionKind)
	}
	e.held, e.onlyTransaction, e.duplicates = b.IsHeld(), !b.IsHeld(), duplicates{}
	e.publish, _, e.queues = b.Message()
	e.group, e.route, e.fault = "", router.Explanation[*history.Queue]{}, nil
	e.transaction = e.followTransaction(reader, b.ID, cmp.Or(segment.LSN(b.First), reader.LSN()), reader.LSN())
	e.names = reader.Topology
	return nil
}

// findTransaction checks whether the message is the copy that a commit has published.
func (e *explanation) findTransaction(reader *logscan.Reader) {
	if e.record.Flags()&(segment.FlagDeadLettered|segment.FlagForwarded|segment.FlagMoved) != 0 {
		return
	}
	lsn := e.record.LSN()
	link, _ := e.publish.Link()
	link.Original = copies.Original(link)
	cursor := reader.Log.Cursor(lsn + 1)
	defer cursor.Close()
	for cursor.Next() && cursor.Time().Equal(e.when) {
		r := cursor.Record()
		if r.Kind() != segment.KindPublish || r.VHost() != e.record.VHost() {
			continue
		}
		if queues, _ := cursor.Queues(nil); !e.names.IsBranchRecord(r, queues) {
			continue
		}
		b, err := history.ReadBranchRecord(r)
		if err != nil || b.Kind != schema.BranchCommitted {
			return
		}
		t := e.followTransaction(reader, b.ID, segment.LSN(b.First), link.Original)
		originalGone := t.first != 0 && link.Original >= t.first && t.steps[0].At != t.first
		if originalGone || slices.ContainsFunc(t.steps, func(s explainTransaction) bool { return s.Successor == lsn }) {
			e.transaction = t
		}
		return
	}
}

// followTransaction reads the steps of the transaction that has a record at start. It takes the message's routing from the record held,
// because the bindings of the commit do not matter.
func (e *explanation) followTransaction(reader *logscan.Reader, id schema.BranchID, start, held segment.LSN) *transaction {
	host, t := e.record.VHost(), &transaction{id: id}
	var holder *history.Queue
	steps := lookup.Query{Keys: []lookup.Key{lookup.Transaction(id), lookup.HostDeletion(e.host)}, Records: lastRecord(reader)}
	trail := e.filters.Trail(start, start, func() lookup.Query { return steps })
	for t.first == 0 && t.unknown == "" && trail.Next() {
		r := reader.Record()
		switch {
		case holder != nil && !holder.Exists():
			t.unknown = "deleted with its virtual host"
		case r.Kind() != segment.KindPublish || r.VHost() != host:
		case !reader.IsBranchRecord(r, reader.Queues):
			t.notePublish(r, reader.Time)
		default:
			if b, err := history.ReadBranchRecord(r); err == nil && b.ID == id {
				if reader.LSN() == held && b.IsHeld() {
					e.route, e.fault = reader.Topology.ExplainHeld(r, &b)
				}
				holder = reader.Topology.Queue(reader.Queues[0])
				t.add(&b, reader.LSN(), reader.Time, start)
			}
			t.copies = t.copies[:0]
		}
	}
	if t.first == 0 && t.unknown == "" {
		t.unknown = fmt.Sprintf("no outcome at the end of the log, record %d, %s", reader.LastRead(), display.Time(reader.Time))
	}
	return t
}

// notePublish remembers a message that may be a copy. Only a message that was held in the commit's own batch has a copy without a link.
func (t *transaction) notePublish(r segment.Record, when time.Time) {
	p, err := r.Publish()
	if err != nil || len(t.steps) == 0 {
		return
	}
	if link, _ := p.Link(); copies.Original(link) >= t.steps[0].At && link.Original <= t.steps[len(t.steps)-1].At {
		t.copies = append(t.copies, possibleCopy{lsn: r.LSN(), original: link.Original})
	} else if !link.Exists() && when.Equal(t.steps[len(t.steps)-1].Time.Time) {
		t.copies = append(t.copies, possibleCopy{lsn: r.LSN(), content: sumOf(&p)})
	}
}

// add takes a record with the transaction's id. Earlier and later transactions may have had that id too.
func (t *transaction) add(b *history.BranchRecord, lsn segment.LSN, when time.Time, start segment.LSN) {
	switch {
	case b.Kind == schema.BranchForgotten:
		return
	case b.IsOutcome() && lsn < start:
		t.steps = nil
		return
	case b.IsOutcome() && segment.LSN(b.First) > start, b.Kind == schema.BranchPrepared && lsn > start:
		t.unknown = "its outcome is no longer in the log"
		return
	}
	t.user = cmp.Or(b.User.Name, t.user)
	step := explainTransaction{
		Kind: history.TransactionKind, Step: b.Kind.String(), At: lsn, Time: render.Time{Time: when}, Acks: len(b.Accepted), Checks: b.Checks,
		By: b.Operator, From: b.Peer, kind: b.Kind,
	}
	if b.IsHeld() {
		p, _, _ := b.Message()
		step.content = sumOf(&p)
	}
	if b.IsOutcome() {
		t.first = segment.LSN(b.First)
		t.steps = slices.DeleteFunc(t.steps, func(s explainTransaction) bool { return s.At < t.first })
	}
	if b.Kind == schema.BranchCommitted {
		t.matchCopies()
	}
	t.steps = append(t.steps, step)
}

// matchCopies finds the copy of each held message. Copies are in the order of their originals, and some may be missing.
func (t *transaction) matchCopies() {
	copies := t.copies
	for i := len(t.steps) - 1; i >= 0; i-- {
		s := &t.steps[i]
		for j := len(copies) - 1; j >= 0 && s.kind == schema.BranchHeld; j-- {
			if c := copies[j]; c.original == s.At || c.original == 0 && c.content == s.content {
				s.Successor, copies = c.lsn, copies[:j]
				break
			}
		}
	}
}

// transactionSteps returns the steps that concern the explained record: of the held messages only its own, unless it is no message.
func (e *explanation) transactionSteps() (steps []explainTransaction) {
	t, lsn := e.transaction, e.record.LSN()
	if t == nil {
		return nil
	}
	for _, s := range t.steps {
		if s.kind != schema.BranchHeld || e.onlyTransaction || s.At == lsn || s.Successor == lsn {
			s.LSN, s.Transaction, s.User = lsn, t.id.Text(), t.user
			steps = append(steps, s)
		}
	}
	return steps
}

// describeTransaction prints the steps, if the record belongs to a transaction.
func (e *explanation) describeTransaction(b *strings.Builder, out terminal.Terminal) {
	t := e.transaction
	if t == nil {
		return
	}
	if !e.onlyTransaction {
		b.WriteByte('\n')
	}
	b.WriteString(out.Paint(terminal.Bold, "Transaction "+t.id.Text()))
	if t.user != "" {
		b.WriteString(" of user " + display.Name(t.user))
	}
	if e.onlyTransaction {
		b.WriteString(" in vhost " + display.Name(e.host))
	}
	b.WriteByte('\n')
	for _, s := range e.transactionSteps() {
		fmt.Fprintf(b, "  %s  %s  %s\n", display.Time(s.Time.Time), out.Paint(terminal.Dim, fmt.Sprintf("record %d", s.At)), s.text(out))
	}
	if t.unknown != "" {
		fmt.Fprintf(b, "  %s\n", out.Paint(terminal.Yellow, t.unknown))
	}
}

func (s *explainTransaction) text(out terminal.Terminal) string {
	by := " by its owner"
	if s.By != "" {
		by = " by hand, by " + display.Name(s.By)
	}
	if s.From != "" {
		by += " from " + display.Name(s.From)
	}
	switch {
	case s.kind == schema.BranchPrepared:
		return "prepared, with " + units.Count(s.Acks, "ack")
	case s.kind == schema.BranchHeld && s.Successor != 0:
		return fmt.Sprintf("prepared: message held, and published by the commit as message %d", s.Successor)
	case s.kind == schema.BranchHeld:
		return "prepared: message held"
	case s.kind == schema.BranchChecked:
		return fmt.Sprintf("check-back %d", s.Checks)
	case s.kind == schema.BranchCommitted:
		return out.Paint(terminal.Green, "committed") + by
	}
	return out.Paint(terminal.Red, "rolled back") + by
}

// transactionNotes returns remarks on the transaction's missing records.
func (e *explanation) transactionNotes() (notes []string) {
	t := e.transaction
	if t == nil || t.first == 0 {
		return nil
	}
	if t.steps[0].At != t.first {
		notes = append(notes, fmt.Sprintf("the transaction was prepared in record %d, which is no longer in the log.", t.first))
	}
	uncopied := func(s explainTransaction) bool { return s.At == e.record.LSN() && s.Successor == 0 }
	if e.held && t.steps[len(t.steps)-1].kind == schema.BranchCommitted && slices.ContainsFunc(t.steps, uncopied) {
		notes = append(notes, "the log has no copy from the commit: the message had no queue, was a duplicate, or its copy has been compacted away.")
	}
	return notes
}
