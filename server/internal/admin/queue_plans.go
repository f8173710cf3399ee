package admin

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// boundOf holds the removal from a queue to the checked plan, whose first step describes it.
func boundOf(p *plan.Plan, q *queue.Queue) (b topology.Bound, err error) {
	if p.Checked != nil {
		step := &p.Checked.Steps[0]
		if b.Queue, b.Messages = q.ID, step.Messages; step.ID != fmt.Sprint(q.ID) {
			return b, plan.ErrExceeded
		}
	}
	return b, nil
}

func exceededIfBeyond(err error) error {
	if errors.Is(err, topology.ErrBeyondBound) {
		return plan.ErrExceeded
	}
	return err
}

func purge(r *request, p *plan.Plan) error {
	c, err := r.caller()
	if err != nil {
		return err
	}
	q := c.Host.QueueNamed(r.names["queue"])
	if q == nil {
		return notFound
	}
	b, err := boundOf(p, q)
	if err != nil {
		return err
	}
	b.UpTo, b.DryRun = p.UpTo, p.DryRun
	n, err := c.PurgeWithin(q.Name, b)
	if err != nil {
		return exceededIfBeyond(err)
	}
	p.Title = fmt.Sprintf("Purge queue %q", q.Name)
	p.Add(api.Step{Kind: api.Loses, Subject: units.Count(n, "message"), Verb: "purged", VHost: c.Host.Name, Object: q.Name, ID: fmt.Sprint(q.ID), Messages: n})
	if shown, _ := r.queue(); shown.Unsettled > 0 && p.DryRun {
		p.Notef("The queue keeps %s.", units.Count(shown.Unsettled, "unacked message"))
	}
	if n > 0 {
		r.undoOfMessages(p, q.Durable || !q.Exclusive)
		r.sampleQueue(p, q.Name)
		if !q.Durable && p.Undo.Reach == api.FullUndo {
			p.Undo.Text += " A restart ends that, because the queue is not durable."
		}
	}
	return p.SetAnswer(object{"purged": n, "dry_run": p.DryRun})
}

func (r *request) deletionConditions() topology.Conditions {
	query := r.URL.Query()
	return topology.Conditions{Unused: isTrue(query, "if-unused"), Empty: isTrue(query, "if-empty")}
}

func deleteNamedQueue(r *request, p *plan.Plan) error {
	c, err := r.queueCaller()
	if err != nil {
		return err
	}
	name := r.names["queue"]
	p.Title = fmt.Sprintf("Delete queue %q", name)
	r.sampleQueue(p, name)
	if err := r.deleteOneQueue(p, c, name, p.Checked != nil); err != nil {
		return err
	}
	return listDeletedQueues(p)
}

// listDeletedQueues sets the answer from the steps.
func listDeletedQueues(p *plan.Plan) error {
	all := api.QueueDeletions{}
	for i := range p.Steps {
		if s := &p.Steps[i]; s.Kind == api.Loses && !strings.HasPrefix(s.ID, exchangeID) {
			all = append(all, api.QueueDeletion{Name: s.Object, Messages: s.Messages})
		}
	}
	return p.SetAnswer(all)
}

// deleteOneQueue adds a queue's steps to a plan, and deletes it unless that is a dry run. If bounded, it keeps to the checked plan.
func (r *request) deleteOneQueue(p *plan.Plan, c *topology.Caller, name string, bounded bool) error {
	only := r.deletionConditions()
	loss, err := c.PredictQueueDeletion(name, only)
	if err != nil {
		return err
	}
	exchanges := c.Host.PredictExchangeLosses(&state.Change{Op: schema.DeleteQueue, Queue: loss.Queue.Declaration})
	if !p.DryRun {
		var b topology.Bound
		if bounded {
			if b, err = boundOf(p, loss.Queue); err != nil {
				return err
			}
		}
		unacked := loss.Unacked
		if loss.Messages, err = c.DeleteQueueWithin(name, only, b); err != nil {
			return exceededIfBeyond(err)
		}
		loss.Messages += unacked
	}
	r.addQueueLoss(p, c.Host.Name, &loss)
	r.addExchangeLosses(p, c.Host.Name, exchanges, "")
	return nil
}

// addQueueLoss adds the step that deletes a queue.
func (r *request) addQueueLoss(p *plan.Plan, vhost string, l *topology.QueueLoss) {
	noun := "queue"
	if l.Queue.Stream {
		noun = "stream"
	}
	s := api.Step{
		Kind: api.Loses, Subject: fmt.Sprintf("%s %q", noun, l.Queue.Name), Verb: "deleted", Detail: "with its " + units.Count(l.Messages, "message"),
		VHost: vhost, Object: l.Queue.Name, ID: fmt.Sprint(l.Queue.ID), Messages: l.Messages, Bytes: l.Bytes, Consumers: l.Consumers,
	}
	if l.DeadLetters {
		s.Detail = fmt.Sprintf("after dead-lettering its %s", units.Count(l.Messages, "message"))
	}
	if l.Consumers > 0 {
		s.Detail += fmt.Sprintf(", and %s cancelled", units.Count(l.Consumers, "consumer"))
	}
	p.Add(s)
	if !l.Queue.Exclusive && p.Undo.Reach == "" {
		r.undoOfMessages(p, true)
	} else if l.Queue.Exclusive && l.Messages > 0 {
		p.LimitUndo(api.PartialUndo, "An undo does not bring back exclusive queues or their messages.")
	}
}

// deleteMatches deletes the queues whose names match, as far as it may.
func deleteMatches(r *request, p *plan.Plan) error {
	err := byGroups(deleteMatchesInGroup)(r, p)
	return cmp.Or(err, listDeletedQueues(p))
}

// deleteMatchesInGroup keeps to the matches of the user's last dry run.
func deleteMatchesInGroup(r *request, p *plan.Plan) error {
	c, err := r.caller()
	if err != nil {
		return err
	}
	match, only := r.URL.Query().Get("match"), r.deletionConditions()
	pattern, err := regexp.Compile(match)
	if err != nil || match == "" {
		return badRequest(fmt.Sprintf("match must be a regular expression that is not empty, not %.100q", match))
	}
	p.Title, p.Filters = "Delete queues", []string{"names that match '" + match + "'"}
	if only.Empty {
		p.Filters = append(p.Filters, "queues without messages")
	}
	if only.Unused {
		p.Filters = append(p.Filters, "queues without consumers")
	}
	all, bulk := c.Host.Inventory(), c.BeginBulkDeletion("queues "+match, p.DryRun)
	var matches []*queue.Queue
	for name, q := range all.Queues() {
		if !pattern.MatchString(name) {
			continue
		}
		if l := c.Host.LossOf(q); (!only.Empty || l.Messages == 0) && (!only.Unused || l.Consumers == 0) && bulk.Includes(fmt.Sprint(q.ID)) {
			matches = append(matches, q)
		}
	}
	slices.SortFunc(matches, func(a, b *queue.Queue) int { return cmp.Compare(a.Name, b.Name) })
	bulk.Finish()
	if bulk.Skipped > 0 {
		p.Notef("Skipped %s that the dry run did not show. Repeat the command to delete all matches.", units.Count(bulk.Skipped, "queue"))
	}
	if bulk.NoDryRun() && len(matches) > 0 {
		r.warnings = append(r.warnings, "no dry run was found, so this deletes all present matches")
	}
	return r.deleteQueues(p, c, matches)
}

// deleteQueues goes on after a queue that is refused.
func (r *request) deleteQueues(p *plan.Plan, c *topology.Caller, queues []*queue.Queue) error {
	for i, q := range queues {
		if err := r.Context().Err(); err != nil {
			return err
		}
		r.progress("%d of %s", i, units.Count(len(queues), "queue"))
		if c.Host.QueueNamed(q.Name) != q {
			continue
		}
		err := r.deleteOneQueue(p, c, q.Name, false)
		if refused := knownFailure(err); refused != nil {
			p.Add(api.Step{Kind: api.Skips, Subject: fmt.Sprintf("queue %q", q.Name), Verb: "skipped", Detail: fmt.Sprint(": ", refused.reason), VHost: c.Host.Name, Object: q.Name})
			p.Incomplete = !p.DryRun
		} else if err != nil {
			return err
		}
	}
	return nil
}
