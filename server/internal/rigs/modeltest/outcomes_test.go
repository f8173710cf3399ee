package modeltest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// logLine is a line of log outcomes or of log cat.
type logLine struct {
	Group, LSN, Restores int
	Offset               *int
	VHost, Queue, Result string
	Body                 string
	User                 string `json:"consumer_user"`
	Address              string `json:"consumer_address"`
}

// queuedMessage names a message in a queue. Its copies have the same name.
type queuedMessage struct {
	model.QueueName
	label string
}

// compareOutcomes compares what log outcomes says with what the clients did, and with what the queues hold.
func (r *run) compareOutcomes() {
	r.awaitLog()
	r.eventually(func() string {
		rows := r.outcomes()
		if text := difference("the outcomes of queued messages", r.queuedIn(rows), r.queuedInModel()); text != "" {
			return text
		}
		return r.compareHandlings(rows)
	})
}

// outcomes returns the rows of each message and queue.
func (r *run) outcomes() map[queuedMessage][]logLine {
	type place struct{ group, lsn, offset int }
	rows, bodies := r.logLines("outcomes"), map[place]string{}
	for _, m := range r.logLines("cat", "--kind", "publish") {
		if bodies[place{m.Group, m.LSN, -1}] = m.Body; m.Offset != nil {
			bodies[place{m.Group, m.LSN, *m.Offset}] = m.Body
		}
	}
	all := map[queuedMessage][]logLine{}
	for _, row := range rows {
		body, found := bodies[place{row.Group, row.LSN, *row.Offset}]
		if !found { // log cat has the offset in the first stream
			body, found = bodies[place{row.Group, row.LSN, -1}]
		}
		if found && !strings.HasPrefix(row.Queue, "#") { // otherwise the message or its deleted queue has left the history
			m := queuedMessage{model.QueueName{Host: row.VHost, Queue: row.Queue}, label(body)}
			all[m] = append(all[m], row)
		}
	}
	return all
}

func (r *run) logLines(args ...string) (lines []logLine) {
	out, stderr, err := r.runCommand(slices.Concat([]string{"log"}, args, []string{"--json", "--url", r.adminURL()})...)
	if err != nil {
		r.failf("millrace log %s: %v\n%s", args[0], err, stderr)
	}
	for text := range bytes.Lines(out) {
		var line logLine
		r.must(json.Unmarshal(text, &line))
		lines = append(lines, line)
	}
	return lines
}

// queuedIn lists the messages that the outcomes say are in the model's queues.
func (r *run) queuedIn(rows map[queuedMessage][]logLine) (facts []string) {
	for m, all := range rows {
		if h := r.m.Hosts[m.Host]; h == nil || h.Queues[m.Queue] == nil || h.Queues[m.Queue].Type == model.Stream {
			continue
		}
		for _, row := range all {
			if row.Result == "queued" || row.Result == "parked" {
				facts = append(facts, fmt.Sprintf("%v is %s", m, row.Result))
			}
		}
	}
	slices.Sort(facts)
	return facts
}

func (r *run) queuedInModel() (facts []string) {
	for _, h := range r.m.Hosts {
		for _, q := range h.Queues {
			for _, e := range q.Visible() {
				result := "queued"
				if e.State == model.Parked {
					result = "parked"
				}
				if q.Type != model.Stream {
					facts = append(facts, fmt.Sprintf("%v is %s", queuedMessage{model.QueueName{Host: h.Name, Queue: q.Name}, label(e.Body)}, result))
				}
			}
		}
	}
	slices.Sort(facts)
	return facts
}

// compareHandlings checks that each ack and rejection in the outcomes is a client's, and that none in the history is missing.
func (r *run) compareHandlings(rows map[queuedMessage][]logLine) string {
	type handling struct {
		queuedMessage
		result string
	}
	most, least := map[handling]int{}, map[handling]int{}
	for _, h := range r.m.Handlings {
		key := handling{queuedMessage{h.QueueName, label(h.Body)}, h.Result}
		if most[key]++; h.Certain && r.m.Remembers(h.Seq) {
			least[key]++
		}
	}
	for m, all := range rows {
		for _, row := range all {
			key := handling{m, row.Result}
			if most[key]--; most[key] < 0 && (row.Result == "acked" || row.Result == "rejected") {
				return fmt.Sprintf("no client has %s %v, but the outcomes say so: %+v", row.Result, m, all)
			}
			if row.User != "" && row.Address != "" {
				least[key]--
			}
			for _, result := range []string{"acked", "rejected"} { // a row shows only the end since the last restore
				least[handling{m, result}] -= row.Restores
			}
		}
	}
	for key, missing := range least {
		if missing > 0 {
			return fmt.Sprintf("a client has %s %v, but the outcomes do not name it: %+v", key.result, key.queuedMessage, rows[key.queuedMessage])
		}
	}
	return ""
}
