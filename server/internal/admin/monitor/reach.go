package monitor

import (
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// Kept says how far back one kind of history reaches.
type Kept = store.Kept

// Reach says how far back the log reaches.
type Reach struct {
	Now                   time.Time
	Messages, Undo, Audit Kept
	Crowded               bool // see [store.HistoryReach]
	ShortQueues           []ShortQueue
	ShortVoters           []store.ShortVoter
}

// ShortQueue is a queue whose history-time is not kept.
type ShortQueue struct {
	VHost, Name string
	Kept
}

// Reach looks at the history, and at the queues of the virtual hosts that pass.
func (m *Monitor) Reach(pass func(vhost string) bool) Reach {
	of := m.broker.HistoryReach()
	r := Reach{Now: time.UnixMilli(m.broker.Now()), Messages: of.Messages, Undo: of.Undo, Audit: of.Audit, Crowded: of.Crowded, ShortVoters: of.ShortVoters}
	hosts := make(map[uint32]*state.Host)
	for _, h := range m.Hosts(pass) {
		hosts[h.ID] = h
	}
	for pin, kept := range of.ShortQueues {
		h := hosts[pin.VHost]
		if h == nil {
			continue
		}
		if q := h.QueueWithID(pin.ID); q != nil {
			kept.Wanted = time.Duration(h.QueueRules(q).HistoryTime) * time.Millisecond // the pin follows a policy only when the floor rises
			if r.Age(kept) < kept.Wanted {
				r.ShortQueues = append(r.ShortQueues, ShortQueue{h.Name, q.Name, kept})
			}
		}
	}
	return r
}

// Age returns the length of a history.
func (r *Reach) Age(k Kept) time.Duration { return max(r.Now.Sub(k.Since), 0) }

// HistorySince returns the time since which the log has all messages of a queue.
func (m *Monitor) HistorySince(q *Queue) time.Time {
	return m.broker.HistoryReach().QueueSince(q.live.Lineage())
}

// shortHistory finds the configured times that are not kept.
func shortHistory(r Reach, machine bool) (found []Finding) {
	add := func(k Kept, text, advice string) {
		if k.Short && machine {
			found = append(found, Finding{Kind: HistoryShort, Text: text, Advice: advice})
		}
	}
	reaches := func(what, setting string, k Kept) string {
		return fmt.Sprintf("%s reaches back only %s, but %s is %s", what, units.RoundDuration(r.Age(k)), setting, units.RoundDuration(k.Wanted))
	}
	add(r.Messages, reaches("the history", "--retain-time", r.Messages),
		"add disk space, or lower --retain-time and give the queues that need it the policy key history-time")
	add(r.Undo, fmt.Sprintf("the disk has no room to keep all purges, discards and deletions for --undo-time, %s; an undo may be partial", units.RoundDuration(r.Undo.Wanted)),
		"add disk space, or lower --undo-time")
	add(Kept{Short: r.Crowded}, fmt.Sprintf("there were more purges, discards and deletions within --undo-time, %s, than the broker keeps; "+
		"an undo of the older ones may be partial", units.RoundDuration(r.Undo.Wanted)),
		"find the application that purges or deletes so often with 'millrace audit', or lower --undo-time")
	add(r.Audit, reaches("the audit trail", "its retention", r.Audit),
		fmt.Sprintf("it has outgrown the disk or its limit of %s; save it regularly with 'millrace audit --json'", units.RoundSize(int64(store.AuditBytes))))
	for _, v := range r.ShortVoters {
		node := "the leader"
		if v.Node != "" {
			node = "node " + v.Node
		}
		add(Kept{Short: true}, fmt.Sprintf("%s is short of disk space: in %s all nodes will give up %s for it, first of the complete history, "+
			"then of the largest virtual host's undo and history-time", node, units.RoundDuration(max(v.Until.Sub(r.Now), 0)), units.RoundSize(v.Lacks)),
			"free up disk space on that node, or stop it")
	}
	for _, q := range r.ShortQueues {
		found = append(found, Finding{
			Kind: HistoryShort, VHost: q.VHost, Queue: q.Name, Text: reaches("its history", "history-time", q.Kept),
			Advice: "add disk space, or lower history-time in the queue's policy",
		})
	}
	return some(found)
}
