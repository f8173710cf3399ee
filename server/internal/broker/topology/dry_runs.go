package topology

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// "The latest loss" and "ten minutes ago" can mean something else by the time that an operator repeats a dry run with --yes. So the
// leader remembers what each user's last dry run has chosen. The same request then does that, or is refused. A request without a dry run
// chooses for itself. Its result says so, because the dry run may have been forgotten.

const (
	dryRunLife = 15 * 60_000 // ms
	maxDryRuns = 1024
	// maxDeletionRuns is the limit for one user in one virtual host. Deletions need no administrator, and their lists can be long.
	maxDeletionRuns = 8
)

// dryRuns has the recent dry runs.
type dryRuns struct {
	mu    sync.Mutex // a leaf
	byKey map[dryRunKey]dryRun
}

type dryRunKey struct {
	host    uint32
	user    string
	cause   state.Cause
	subject string // a queue, or the filters of a rescue or a deletion
}

type dryRun struct {
	at int64 // in ms

	// Of an undo.
	query   past.Query
	kind    past.Kind
	records segment.Range

	// Of a seek.
	asked string
	to    time.Time

	queues []segment.QueueID // of a rescue, ascending
	names  []uint64          // of a deletion: their hashes, ascending
}

func (c *Caller) dryRunKey(cause state.Cause, subject string) dryRunKey {
	return dryRunKey{c.Host.ID, c.author().User, cause, subject}
}

// noteDryRun remembers a dry run, in place of the oldest if there are too many.
func (c *Caller) noteDryRun(cause state.Cause, subject string, run dryRun) {
	all := &c.Host.of.dryRuns
	run.at = c.Host.of.cfg.Now()
	all.mu.Lock()
	defer all.mu.Unlock()
	key := c.dryRunKey(cause, subject)
	maps.DeleteFunc(all.byKey, func(k dryRunKey, other dryRun) bool { return k == key || run.at-other.at > dryRunLife })
	if cause == bulkDeletion {
		all.makeRoomLocked(maxDeletionRuns, func(k dryRunKey) bool { return k.host == key.host && k.user == key.user && k.cause == cause })
	}
	all.makeRoomLocked(maxDryRuns, func(dryRunKey) bool { return true })
	all.byKey[key] = run
}

// makeRoomLocked forgets the oldest of the matching dry runs if their number has reached a limit.
func (d *dryRuns) makeRoomLocked(limit int, matches func(dryRunKey) bool) {
	keys := slices.DeleteFunc(slices.Collect(maps.Keys(d.byKey)), func(k dryRunKey) bool { return !matches(k) })
	if len(keys) >= limit {
		delete(d.byKey, slices.MinFunc(keys, func(a, b dryRunKey) int { return cmp.Compare(d.byKey[a].at, d.byKey[b].at) }))
	}
}

func (c *Caller) lastDryRun(cause state.Cause, subject string) (dryRun, bool) {
	all, now := &c.Host.of.dryRuns, c.Host.of.cfg.Now()
	all.mu.Lock()
	defer all.mu.Unlock()
	run, ok := all.byKey[c.dryRunKey(cause, subject)]
	return run, ok && now-run.at <= dryRunLife
}

func (c *Caller) forgetDryRun(cause state.Cause, subject string) {
	all := &c.Host.of.dryRuns
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.byKey, c.dryRunKey(cause, subject))
}

// keepToShownLoss refuses a loss that is not the one of the dry run. A series that has grown since ends where it ended then.
func (c *Caller) keepToShownLoss(query past.Query, l *past.Loss) error {
	shown, ok := c.lastDryRun(state.Undo, l.Queue.Name)
	if !ok || query != shown.query && query.Record != shown.records.From || l.Kind == shown.kind && l.Narrow(shown.records) {
		return nil
	}
	return refusal.Errorf(refusal.Precondition, "nothing was undone: the dry run showed record %d, but the latest loss is now %s; "+
		"specify one of these records, or repeat the dry run", shown.records.From, l)
}

// keepToShownQueues refuses a rescue that would reach a queue which its dry run did not show. A dry run that reached no queue only told
// the operator to add a binding.
func (c *Caller) keepToShownQueues(filters string, queues []*queue.Queue) error {
	shown, ok := c.lastDryRun(state.Rescue, filters)
	for _, q := range queues {
		if _, found := slices.BinarySearch(shown.queues, q.ID); ok && len(shown.queues) > 0 && !found {
			return refusal.Errorf(refusal.Precondition, "nothing was rescued: queue '%s' in vhost '%s' would now get messages, "+
				"which the dry run did not show; repeat the dry run", q.Name, c.Host.Name)
		}
	}
	return nil
}

// SeekAsAsked is Seek to a time that the user has given as a text, such as "10m". After a dry run with the same text, it goes to that run's
// time instead. An empty text stands for an absolute time.
func (c *Caller) SeekAsAsked(name, asked string, to time.Time, isDryRun bool) (Sought, error) {
	shown, ok := c.lastDryRun(state.Seek, name)
	wanted, found := !isDryRun && asked != "", ok && asked == shown.asked
	if wanted && found {
		to = shown.to
	}
	s, err := c.Seek(name, to, isDryRun)
	s.NoDryRun = wanted && !found
	if err == nil && isDryRun {
		c.noteDryRun(state.Seek, name, dryRun{asked: asked, to: to})
	} else if err == nil {
		c.forgetDryRun(state.Seek, name)
	}
	return s, err
}

// noteUndo remembers or forgets the dry run of an undo that has succeeded.
func (c *Caller) noteUndo(query past.Query, l *past.Loss, isDryRun bool) {
	if isDryRun {
		c.noteDryRun(state.Undo, l.Queue.Name, dryRun{query: query, kind: l.Kind, records: l.Records})
	} else {
		c.forgetDryRun(state.Undo, l.Queue.Name)
	}
}

// noteRescue remembers the dry run of a rescue. The queues ascend by id.
func (c *Caller) noteRescue(filters string, queues []*queue.Queue) {
	var run dryRun
	for _, q := range queues {
		run.queues = append(run.queues, q.ID)
	}
	c.noteDryRun(state.Rescue, filters, run)
}
