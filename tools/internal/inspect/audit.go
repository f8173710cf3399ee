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
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/selection"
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
	logscan.GroupFlag(c)
	asJSON := logscan.JSONFlag(c)
	since := c.Flags().String("since", "", "list changes since this `time`: 10m or 2d (ago), 15:04 (today), 2026-01-02")
	limit := c.Flags().UintP("limit", "n", 0, "stop after this `number` of changes; 0 lists all")
	c.Flags().Bool("for-api", false, "begin with an empty entry for history_gap, and list the deletions of users and hosts in every group")
	c.Flag("for-api").Hidden = true
	command.OnlyLooks(c)
	c.RunE = func(c *cobra.Command, _ []string) error { return audit(c, *since, *limit, *asJSON) }
	return c
}

// auditEntry is a line of 'millrace audit --json'.
type auditEntry struct {
	Group     *int        `json:"group,omitempty"` // the record's raft group, if there are several
	LSN       uint64      `json:"lsn"`
	Time      render.Time `json:"time"`
	By        string      `json:"by"`
	From      string      `json:"from,omitempty"` // an address; without one it was on the broker's machine
	Operation string      `json:"did"`            // the operation, as the log names it
	Object    string      `json:"what"`
	VHost     string      `json:"vhost,omitempty"`
	Detail    string      `json:"detail,omitempty"`
	Undoes    [2]int64    `json:"undoes,omitzero"` // see [api.AuditChange]

	Gap *api.HistoryGap `json:"history_gap,omitempty"` // in the first entry of a group

	removal removalNote // of a [schema.NoteRemoval]
}

// audit prints the entries of all groups by time, including those that a group has listed before a failure.
func audit(c *cobra.Command, since string, limit uint, asJSON bool) (failure error) {
	logs, err := locate(c)
	if err != nil {
		return err
	}
	type cursor struct {
		next func() (auditEntry, bool)
		head auditEntry // Operation is empty at the end
	}
	var cursors []*cursor
	for _, group := range logs.Groups {
		next, stop := iter.Pull(func(yield func(auditEntry) bool) {
			err := auditGroup(c, logs, group, since, func(e auditEntry) bool {
				if logs.Labelled {
					e.Group = &group
				}
				return yield(e)
			})
			failure = cmp.Or(failure, err)
		})
		defer stop()
		head, _ := next()
		cursors = append(cursors, &cursor{next, head})
	}
	out := c.OutOrStdout()
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	for n := uint(1); ; n++ {
		if cursors = slices.DeleteFunc(cursors, func(at *cursor) bool { return at.head.Operation == "" }); len(cursors) == 0 {
			return failure
		}
		oldest := slices.MinFunc(cursors, func(a, b *cursor) int { return a.head.Time.Compare(b.head.Time.Time) })
		if asJSON {
			err = encoder.Encode(oldest.head)
		} else {
			_, err = fmt.Fprintln(out, oldest.head.line())
		}
		if err != nil || n == limit {
			return display.IgnoreClosedPipe(err)
		}
		oldest.head, _ = oldest.next()
	}
}

// auditGroup yields the entries of one group. The copies of access changes in groups above 0 have no author, so each change is listed once.
func auditGroup(c *cobra.Command, logs *logscan.Logs, group int, since string, yield func(auditEntry) bool) (err error) {
	if logs.Broker != nil {
		return auditAtBroker(c, logs.Broker, group, yield)
	}
	var l auditLog
	if l.Reader, err = logscan.Open(c, logs.Folder(group)); err != nil {
		return err
	}
	defer l.Close()
	filter, err := l.Filter(&selection.Selection{Since: since, Kinds: []string{segment.KindTopology.String(), "drop", history.TransactionKind}}, time.Now())
	if err != nil {
		return err
	}
	gap := l.AuditGap(filter)
	logscan.WarnGap(c, gap)
	forAPI := c.Flags().Changed("for-api")
	if forAPI {
		if err := display.JSON(c.OutOrStdout(), auditEntry{Gap: gap}); err != nil {
			return err
		}
	}
	var pending auditEntry // the next record may add to it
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
		endsName := forAPI && (e.Operation == schema.DeleteUser || e.Operation == schema.DeleteVHost)
		if e.By == "" && !endsName || pending.absorb(&e) {
			continue
		}
		if pending.Operation != "" && !yield(pending) {
			return nil
		}
		pending = e
		pending.Gap, gap = gap, nil
		pending.LSN, pending.Time.Time = uint64(l.LSN()), l.Time
	}
	if pending.Operation != "" && !yield(pending) {
		return nil
	}
	return l.End()
}

func auditAtBroker(c *cobra.Command, broker *remote.Broker, group int, yield func(auditEntry) bool) error {
	call := remote.NewCall(c, "audit", nil)
	call.Flags.Set("json", "true")
	stream, err := broker.Open(c, group, call)
	if err != nil {
		return err
	}
	defer stream.Close()
	for lines := json.NewDecoder(stream); lines.More(); {
		var e auditEntry
		if err = lines.Decode(&e); err != nil || !yield(e) {
			break
		}
	}
	return cmp.Or(stream.Err(), err)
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
	return d
}

// removedCopies describes the dead letters or moved copies that an undo has taken from another queue. They follow it in its batch.
func (l *auditLog) removedCopies(s *segment.Settle) auditEntry {
	n := uint64(0)
	for at := range s.Ranges() {
		n += uint64(at.To-at.From) + 1
	}
	d := l.undo
	d.Operation, d.Detail = "queue.remove-copies", fmt.Sprintf("%s, by the undo in queue %s", units.Count(n, "message"), d.Object)
	d.Object, _ = l.QueueName(s.Queue)
	return d
}

// decision describes an operator's commit or rollback. It trusts only a known queue: a client's message may look like a decision.
func (l *auditLog) decision() auditEntry {
	b, err := history.ReadBranchRecord(l.Record())
	if err != nil || !b.IsOutcome() || l.Topology.Queue(l.Queues[0]) == nil {
		return auditEntry{}
	}
	d := auditEntry{By: b.Operator, From: b.Peer, Operation: "transaction." + b.Kind.String(), Object: b.ID.Text()}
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
	d := auditEntry{By: text("by"), Operation: text("op"), Object: text("name"), From: text("from"), VHost: text("vhost_name")}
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
			d.Undoes[0], _ = amqp.Int(t["undoes"])
			d.Undoes[1], _ = amqp.Int(t["undoes_to"])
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
		d.Detail = "tags " + strings.Trim(fmt.Sprint(tags...), "[]")
	}
	return d
}

// undoneByRecord are the operations whose undo may need their record.
var undoneByRecord = []string{
	string(schema.Retried), string(schema.Discarded), schema.Unbind, schema.DeleteVHost, string(schema.DeletedSessions), string(schema.DeletedRetained),
}

// line formats the entry as text.
func (d *auditEntry) line() string {
	where := ""
	if d.From != "" {
		where = " from " + d.From
	}
	text := fmt.Sprintf("%s  %s%s: %s", display.Time(d.Time.Time), d.By, where, d.Operation)
	if d.Object != "" {
		text += " " + d.Object
	}
	if d.VHost != "" {
		text += " in vhost " + d.VHost
	}
	if d.Detail != "" {
		text += ", " + d.Detail
	}
	if slices.Contains(undoneByRecord, d.Operation) {
		text += fmt.Sprint(", record ", d.LSN)
	}
	return terminal.Safe(text)
}
