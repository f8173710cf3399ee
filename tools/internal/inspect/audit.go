package inspect

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// AuditCommand is 'millrace audit'.
func AuditCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "audit",
		Short: "list purges, deletions and changes to users, permissions and policies",
		Long: `List purges, deletions and changes to users, permissions and policies, oldest first, with the user and address
that made each one. The list has every other way in which an operator removes or releases messages: moves, gets, seeks,
cancellations, deleted MQTT state and transactions that were decided by hand. The log keeps it for 90 days,
within 256MiB and as far as the disk has room. The broker can be running. With --url, the user
needs the administrator tag.`,
		Example: "\n  millrace audit --since 2d\n  millrace audit --json | jq 'select(.by == \"ann\")'",
		GroupID: command.GroupHistory,
	}
	logscan.SourceFlags(c)
	asks(c, logquery.Audit)
	return c
}

// auditEntry is a change that later records may add to.
type auditEntry struct {
	api.AuditChange
	removal removalNote     // of a [schema.NoteRemoval]
	note    schema.PlanNote // of a [schema.NotePlan]
	plan    int64           // see [schema.Plan]
	folded  bool            // another entry includes it
}

// auditLine is a line of 'millrace audit --json'.
type auditLine struct {
	Group *int `json:"group,omitempty"` // the record's raft group, if there are several
	api.AuditChange
	Gap *api.HistoryGap `json:"history_gap,omitempty"` // in the first line of a group
}

// mergeAudits prints the changes of all groups by time, including those that a group has listed before a failure.
func mergeAudits(logs *logscan.Logs) (failure error) {
	type cursor struct {
		next func() (auditLine, bool)
		head auditLine // Operation is empty at the end
	}
	var cursors []*cursor
	for _, group := range logs.Groups {
		next, stop := iter.Pull(func(yield func(auditLine) bool) {
			var line auditLine
			if logs.Labelled {
				line.Group = &group
			}
			err := logs.Rows(readAudit, group, func(f logquery.Frame) error {
				if f.Warning != nil {
					line.Gap = cmp.Or(f.Warning.Gap, line.Gap)
				} else if f.Change != nil && f.Change.By != "" {
					if line.AuditChange = *f.Change; !yield(line) {
						return errEnough
					}
					line.Gap = nil
				}
				return nil
			})
			if err != errEnough {
				failure = cmp.Or(failure, err)
			}
		})
		defer stop()
		head, _ := next()
		cursors = append(cursors, &cursor{next, head})
	}
	var err error
	encoder := json.NewEncoder(logs.Out)
	encoder.SetEscapeHTML(false)
	for n := uint(1); ; n++ {
		if cursors = slices.DeleteFunc(cursors, func(at *cursor) bool { return at.head.Operation == "" }); len(cursors) == 0 {
			return failure
		}
		oldest := slices.MinFunc(cursors, func(a, b *cursor) int { return cmp.Compare(a.head.Time, b.head.Time) })
		if logs.Output.JSON {
			err = oldest.head.encode(encoder)
		} else {
			_, err = fmt.Fprintln(logs.Out, oldest.head.text())
		}
		if err != nil || n == logs.Changes {
			return err
		}
		oldest.head, _ = oldest.next()
	}
}

// readAudit sends the changes of one log. The copies of access changes in groups above 0 have no author, so each change has one once.
func readAudit(j *logscan.Job) (err error) {
	var l auditLog
	if l.Reader, err = logscan.Open(j); err != nil {
		return err
	}
	defer l.Close()
	filter, err := l.Filter(&logquery.Selection{Since: j.Since, Kinds: []string{segment.KindTopology.String(), "drop", history.TransactionKind}})
	if err != nil {
		return err
	}
	j.WarnGap(l.AuditGap(filter))
	trail := auditTrail{byPlan: make(map[int64][]*auditEntry), emit: func(c *api.AuditChange) error { return j.Emit(logquery.Frame{Change: c}) }}
	scan := logscan.Scan{Reader: l.Reader, Filter: filter}
	l.Begin(filter.Start(l.Log.Find))
	l.Reader.SkimMessages(true)
	for l.Next() {
		if kind := l.Record().Kind(); kind == segment.KindTopology || kind == segment.KindTopologySnapshot {
			l.noteTransactions()
		}
		if !scan.Match() {
			continue
		}
		e := l.entry()
		endsName := e.Operation == schema.DeleteUser || e.Operation == schema.DeleteVHost
		if e.By == "" && !endsName {
			continue
		}
		e.LSN, e.Time = uint64(l.LSN()), display.Time(l.Time)
		if err := trail.add(&e); err != nil {
			return err
		}
	}
	if err := trail.end(); err != nil {
		return err
	}
	return l.End()
}

// auditLog is the log of one group.
type auditLog struct {
	*logscan.Reader
	undo auditEntry // the last restore
}

// noteTransactions has the reader read all messages from the first queue for prepared transactions on. Decisions are stored as its messages.
func (l *auditLog) noteTransactions() {
	if bytes.Contains(l.Record(), []byte(schema.BranchPurpose)) {
		l.Reader.SkimMessages(false)
	}
}

// entry describes the current record, a change of the topology, a drop or a step of a transaction. By is empty unless it belongs in the list.
func (l *auditLog) entry() auditEntry {
	r := l.Record()
	if settled, err := r.Settle(); err == nil && settled.Cause() == segment.RemovedUndo {
		return l.removedCopies(&settled)
	}
	if r.Kind() != segment.KindTopology {
		return l.decision()
	}
	table, err := amqp.RawTable(r.Payload()).Decode()
	if err != nil {
		return auditEntry{}
	}
	host, _ := amqp.Int(table["vhost"])
	d := entryOf(table)
	if name, ok := l.VHostName(uint32(host)); ok && d.VHost == "" && !strings.HasPrefix(d.Operation, "vhost.") {
		d.VHost = name
	}
	if d.Operation == schema.RestoreQueue {
		l.undo = d
	}
	switch undoable := (&schema.Fields{Table: table}).Undoable(); {
	case undoable && d.Operation == schema.DeleteVHost:
		d.Undo = api.UndoOfHost(d.Object, uint64(l.LSN()))
	case d.VHost != "" && (undoable || d.Operation == string(schema.Limited)):
		d.Undo = api.UndoOf(d.VHost, uint64(l.LSN()))
	}
	return d
}

// removedCopies is the operation of the entries that [auditLog.removedCopies] returns.
const removedCopies = "queue.remove-copies"

// removedCopies describes the dead letters or moved copies that an undo has taken from another queue. They follow it in its batch.
func (l *auditLog) removedCopies(s *segment.Settle) auditEntry {
	n := uint64(0)
	for at := range s.Ranges() {
		n += uint64(at.To-at.From) + 1
	}
	d := l.undo
	d.Operation, d.Detail = removedCopies, fmt.Sprintf("%s, by the undo in queue %s", units.Count(n, "message"), d.Object)
	d.Object, _ = l.QueueName(s.Queue)
	return d
}

// decision describes an operator's commit or rollback. It trusts only a known queue: a client's message may look like a decision.
func (l *auditLog) decision() auditEntry {
	b, err := history.ReadBranchRecord(l.Record())
	if err != nil || !b.IsOutcome() || l.Topology.Queue(l.Queues[0]) == nil {
		return auditEntry{}
	}
	d := auditEntry{AuditChange: api.AuditChange{By: b.Operator, From: b.Peer, Operation: "transaction." + b.Kind.String(), Object: b.ID.Text()}}
	d.VHost, _ = l.VHostName(l.Record().VHost())
	d.Detail = fmt.Sprintf("prepared by %s in record %d, %s", b.User.Name, b.First, units.Count(b.Messages, "message"))
	if b.Acks > 0 {
		d.Detail += ", " + units.Count(b.Acks, "ack")
	}
	return d
}

// entryOf describes a change of the topology.
func entryOf(t amqp.Table) auditEntry {
	text := func(name string) string { s, _ := t[name].(string); return s }
	d := auditEntry{AuditChange: api.AuditChange{By: text("by"), Operation: text("op"), Object: text("name"), From: text("from"), VHost: text("vhost_name")}}
	d.plan, _ = amqp.Int(t[schema.Plan])
	if user := text("user"); user != "" {
		d.Object = user
	}
	if p, ok := t["policy"].(amqp.Table); ok {
		d.Object, _ = p["name"].(string)
		pattern, _ := p["pattern"].(string)
		d.Detail = "pattern " + pattern
	}
	switch d.Operation {
	case schema.PurgeQueue, schema.ReleaseWaiting, schema.CancelWaiting:
		n, _ := amqp.Int(t["messages"])
		d.Detail = units.Count(n, "message")
		if exchange := text("exchange"); exchange != "" && n == 0 { // the deletion of every delayed exchange has this record
			return auditEntry{}
		} else if exchange != "" {
			d.Object, d.Detail = exchange, d.Detail+" delayed by this exchange"
		}
	case schema.DeleteQueue:
		if n, _ := binary.Uvarint([]byte(text("removed"))); n > 0 { // the list begins with the count
			d.Detail = units.Count(n, "message")
		}
	case schema.NotePlan:
		d.note = (&schema.Fields{Table: t}).PlanNote()
		d.Title, d.Result, d.Undoes = d.note.Title, d.note.Result, [2]uint64{uint64(d.note.Undoes), uint64(d.note.Undoes)}
	case schema.PutVHost:
		if d.Detail = text(schema.Changed); d.Detail != "" {
			d.Operation = "vhost.update"
		}
	case schema.DeleteVHost:
		if n, _ := amqp.Int(t["messages"]); n > 0 { // the hosts of other groups have only the counts of their queues
			d.Detail = units.Count(n, "message")
		}
	case schema.NoteRemoval:
		d.removal = readRemovalNote(t)
		d.Operation, d.Detail = string(d.removal.how), d.removal.String()
	case schema.RestoreQueue:
		n, _ := amqp.Int(t["messages"])
		d.Detail = text("cause") + ", " + units.Count(n, "message")
		if t["incomplete"] != true {
			first, _ := amqp.Int(t["undoes"])
			last, _ := amqp.Int(t["undoes_to"])
			d.Undoes = [2]uint64{uint64(first), uint64(last)}
		}
		if removed, ok := amqp.Int(t["messages_removed"]); ok {
			d.Detail = fmt.Sprintf("%s, %s restored, %d removed", seekText(text("cause") == "undo", text("seek_to")), units.Count(n, "message"), removed)
		}
	case schema.Unbind:
		d.Object, d.Detail = text("source"), fmt.Sprintf("to %s %s with key %q", text("destination_type"), text("destination"), text("routing_key"))
	case schema.SetPermission:
		d.Detail = fmt.Sprintf("configure %q, write %q, read %q", text("configure"), text("write"), text("read"))
	case schema.SetVHostParameter, schema.ClearVHostParameter, schema.PutShared, schema.DeleteShared:
		d.Detail = text("component")
	case schema.PutUser:
		tags, _ := t["tags"].([]any)
		d.Detail = "tags " + strings.Trim(fmt.Sprint(tags), "[]")
	}
	return d
}

// encode writes a line for each of an entry's records, in their order.
func (d *auditLine) encode(to *json.Encoder) error {
	changes := append(d.Parts, d.AuditChange)
	slices.SortFunc(changes, func(a, b api.AuditChange) int { return cmp.Compare(a.LSN, b.LSN) })
	for _, c := range changes {
		c.Parts = nil
		if err := to.Encode(auditLine{d.Group, c, d.Gap}); err != nil {
			return err
		}
		d.Gap = nil
	}
	return nil
}

// text formats the entry for people. Its result and its parts are indented below it.
func (d *auditLine) text() string {
	where := ""
	if d.From != "" {
		where = " from " + d.From
	}
	lines := []string{fmt.Sprintf("%s  %s%s: %s", d.Time, d.By, where, changeText(&d.AuditChange))}
	if d.Result != "" {
		lines = append(lines, fmt.Sprintf("    %s: %s", d.Title, d.Result))
	}
	for i := range d.Parts {
		lines = append(lines, "    "+changeText(&d.Parts[i]))
	}
	for i, line := range lines {
		lines[i] = terminal.Safe(line)
	}
	return strings.Join(lines, "\n")
}

// changeText ends with the record that 'millrace undo' takes, if there is one.
func changeText(c *api.AuditChange) string {
	text := c.Operation
	if c.Object != "" {
		text += " " + c.Object
	}
	if c.VHost != "" {
		text += " in vhost " + c.VHost
	}
	if c.Detail != "" {
		text += ", " + c.Detail
	}
	if record := c.Undo.Record(); record != 0 {
		text += fmt.Sprint(", record ", record)
	}
	return text
}
