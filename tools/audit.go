package tools

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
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
that made each one. Waiting messages that were released or cancelled are listed too, and transactions that were decided by
hand. The list comes from the log, so --retain-bytes and --retain-time of millrace serve limit its age. The broker
can be running.`,
		Example: "\n  millrace audit --since 2d\n  millrace audit --json | jq 'select(.by == \"ann\")'",
		GroupID: command.GroupHistory,
	}
	data, asJSON := dataFlag(c), jsonFlag(c)
	since := c.Flags().String("since", "", "list changes since this `time`: 10m or 2d (ago), 15:04 (today), 2026-01-02")
	command.OnlyLooks(c)
	c.RunE = func(c *cobra.Command, _ []string) error { return audit(c, *data, *since, *asJSON) }
	return c
}

// deed is a line of 'millrace audit --json'.
type deed struct {
	Group  *int        `json:"group,omitempty"` // whose record it is, if there are several
	LSN    uint64      `json:"lsn"`
	Time   render.Time `json:"time"`
	By     string      `json:"by"`
	From   string      `json:"from,omitempty"` // an address; without one it was on the broker's machine
	Did    string      `json:"did"`            // the operation, as the log names it
	What   string      `json:"what"`
	VHost  string      `json:"vhost,omitempty"`
	Detail string      `json:"detail,omitempty"`
}

// auditLog is the log of one group, with its next deed.
type auditLog struct {
	*past
	filter *selection.Filter
	group  *int // nil unless there are several
	head   deed // By is empty at the end
}

// advance finds the next deed. The copies of access changes in groups above 0 have no author, so each change is listed once.
func (l *auditLog) advance() {
	for l.head = (deed{}); l.head.By == "" && l.next(); {
		if l.filter.Match(l.record(), l.when, l.queues) {
			l.head = l.deed()
			l.head.Group, l.head.LSN, l.head.Time = l.group, uint64(l.lsn()), render.Time{Time: l.when}
		}
	}
}

func audit(c *cobra.Command, data, since string, asJSON bool) (failure error) {
	groups, err := readGroups(c, data)
	if err != nil {
		return err
	}
	groups.tellMissing(c)
	asked, now := selection.Selection{Since: since, Kinds: []string{segment.KindTopology.String(), history.TransactionKind}}, time.Now()
	var logs []*auditLog
	for _, n := range groups.present {
		l := &auditLog{}
		if l.past, err = openPast(c, groupdir.Path(data, n)); err != nil {
			return err
		}
		defer l.close()
		if l.filter, err = asked.Compile(now, l.past); err != nil {
			return command.Usage(err)
		}
		if groups.several() {
			l.group = &n
		}
		l.begin(l.filter.Start(l.reader.Find))
		l.advance()
		logs = append(logs, l)
	}
	out := c.OutOrStdout()
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	for {
		var oldest *auditLog
		for _, l := range logs {
			if l.head.By != "" && (oldest == nil || l.when.Before(oldest.when)) {
				oldest = l
			}
		}
		if oldest == nil {
			break
		}
		if asJSON {
			err = encoder.Encode(oldest.head)
		} else {
			_, err = fmt.Fprintln(out, oldest.head.line())
		}
		if err != nil {
			return unlessClosed(err)
		}
		oldest.advance()
	}
	for _, l := range logs {
		failure = cmp.Or(failure, l.end())
	}
	return failure
}

// deed describes the current record, a change of the topology or a step of a transaction. By is empty unless it belongs in the list.
func (l *auditLog) deed() deed {
	r := l.record()
	if r.Kind() != segment.KindTopology {
		return l.decision()
	}
	table, err := amqp.RawTable(r.Payload()).Decode()
	if err != nil {
		return deed{}
	}
	host, _ := amqp.Int(table["vhost"])
	d := deedOf(table)
	d.By, _ = table["by"].(string)
	if name, ok := l.VHostName(uint32(host)); ok && d.VHost == "" && !strings.HasPrefix(d.Did, "vhost.") {
		d.VHost = name
	}
	return d
}

// decision describes an operator's commit or rollback. It trusts only a known queue: a client's message may look like a decision.
func (l *auditLog) decision() deed {
	b, err := history.ReadBranchRecord(l.record())
	if err != nil || !b.IsOutcome() || l.topology.Queue(l.queues[0]) == nil {
		return deed{}
	}
	d := deed{By: b.Operator, From: b.Peer, Did: "transaction." + b.Kind.String(), What: b.ID.Text()}
	d.VHost, _ = l.VHostName(l.record().VHost())
	d.Detail = fmt.Sprintf("prepared by %s in record %d, %s", b.User.Name, b.First, counted(b.Messages, "message"))
	if b.Acks > 0 {
		d.Detail += ", " + counted(b.Acks, "ack")
	}
	return d
}

// deedOf says what a change was about.
func deedOf(t amqp.Table) deed {
	text := func(name string) string { s, _ := t[name].(string); return s }
	d := deed{Did: text("op"), What: text("name"), From: text("from"), VHost: text("vhost_name")}
	if user := text("user"); user != "" {
		d.What = user
	}
	if p, ok := t["policy"].(amqp.Table); ok {
		d.What, _ = p["name"].(string)
		pattern, _ := p["pattern"].(string)
		d.Detail = "pattern " + pattern
	}
	switch d.Did {
	case schema.PurgeQueue, schema.ReleaseWaiting, schema.CancelWaiting:
		n, _ := amqp.Int(t["messages"])
		d.Detail = counted(uint64(n), "message")
	case schema.RestoreQueue:
		n, _ := amqp.Int(t["messages"])
		d.Detail = text("cause") + ", " + counted(uint64(n), "message")
		if removed, ok := amqp.Int(t["messages_removed"]); ok {
			d.Detail = fmt.Sprintf("%s, %s restored, %d removed", seekText(text("cause") == "undo", text("seek_to")), counted(uint64(n), "message"), removed)
		}
	case schema.SetPermission:
		d.Detail = fmt.Sprintf("configure %q, write %q, read %q", text("configure"), text("write"), text("read"))
	case schema.SetVHostParameter, schema.ClearVHostParameter:
		d.Detail = text("component")
	case schema.PutUser:
		tags, _ := t["tags"].([]any)
		d.Detail = "tags " + strings.Trim(fmt.Sprint(tags...), "[]")
	}
	return d
}

// line is for people.
func (d *deed) line() string {
	where := ""
	if d.From != "" {
		where = " from " + d.From
	}
	text := fmt.Sprintf("%s  %s%s: %s %s", timeText(d.Time.Time), d.By, where, d.Did, d.What)
	if d.VHost != "" {
		text += " in vhost " + d.VHost
	}
	if d.Detail != "" {
		text += ", " + d.Detail
	}
	return terminal.Safe(text)
}
