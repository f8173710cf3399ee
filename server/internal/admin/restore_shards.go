package admin

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

// superStreamParameter has the number of a super stream in the request to one shard.
const superStreamParameter = "super_stream"

// undoSuperStream restores a sharded super stream. It changes nothing unless the dry runs of all shards succeed.
func (r *request) undoSuperStream(p *plan.Plan, l *past.LostSuperStream, asked undoRequest) error {
	answer, err := r.undoInShards(l, true, asked.force)
	if err == nil && !p.DryRun {
		answer, err = r.undoInShards(l, false, asked.force)
	}
	if err != nil {
		return err
	}
	p.Undoes = cmp.Or(asked.Record, l.Exchange)
	return describeUndo(p, l.VHost, &answer)
}

// askShard has a shard answer its part of an undo.
func (r *request) askShard(vhost string, group int, query url.Values, answer any) error {
	shard := *r
	shard.Request, shard.parts = r.Clone(r.Context()), nil
	setPath(shard.URL, api.UndoOf(vhost, 0).Path)
	query.Set("group", fmt.Sprint(group))
	p := shard.ask(group, query, nil)
	r.parts = append(r.parts, p)
	return r.awaitAnswer(p, answer)
}

// undoInShards asks the shards in turn, the first one last, and adds up their answers.
func (r *request) undoInShards(l *past.LostSuperStream, dryRun, force bool) (api.Undo, error) {
	total := api.Undo{Loss: api.Loss{Kind: string(past.Deletion), Record: uint64(l.Record), Time: timeText(l.Time)}, OtherLosses: []api.Loss{}}
	total.Queue, total.DryRun, total.DeclaresQueue, total.Partitions, total.Bindings = l.Name, dryRun, true, len(l.Partitions), len(l.Partitions)
	for _, group := range slices.Backward(r.groupsOf(l.VHost)) {
		var one api.Undo
		query := url.Values{superStreamParameter: {fmt.Sprint(l.Number)}, "dry_run": {fmt.Sprint(dryRun)}, "force": {fmt.Sprint(force)}}
		if err := r.askShard(l.VHost, group, query, &one); err != nil {
			return total, err
		}
		total.Messages += one.Messages
		total.Bytes += one.Bytes
		total.Missing += one.Missing
		total.ColdLosses.Add(one.ColdLosses)
		total.Bindings += one.Bindings
		total.BindingsLeftOut += one.BindingsLeftOut
		total.BindingsWithheld += one.BindingsWithheld
	}
	total.Partial = total.Missing > 0 || total.ColdUnchecked != ""
	return total, nil
}

// undoInShard answers one request of undoInShards. It does not count the bindings that make up the super stream.
func undoInShard(c *topology.Caller, query url.Values) (any, error) {
	number, err := strconv.ParseUint(query.Get(superStreamParameter), 10, 64)
	if err != nil {
		return nil, badRequest("super_stream must be a number")
	}
	partitions, routes, err := c.UndoInShard(number, query.Get("dry_run") != "false", query.Get("force") == "true")
	answer := api.Undo{Bindings: len(routes.Bound), BindingsLeftOut: routes.Unbound, BindingsWithheld: routes.Withheld}
	for _, u := range partitions {
		messages, bytes := restoredBy(&u)
		answer.Messages += messages
		answer.Bytes += bytes
		answer.Missing += u.Missing
		answer.ColdLosses.Add(topology.ColdLosses(u.Cold))
		answer.Bindings += u.Bound
		answer.BindingsLeftOut += u.Unbound
		answer.BindingsWithheld += u.Withheld
	}
	return objectOf(answer), err
}
