package admin

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

// superStreamParameter has the number of a super stream in the request to one shard.
const superStreamParameter = "super_stream"

// undoSuperStream restores a sharded super stream. It changes nothing unless the dry runs of all shards succeed.
func (r *request) undoSuperStream(l *past.LostSuperStream, dryRun, force bool) (any, error) {
	answer, err := r.undoInShards(l, true, force)
	if err == nil && !dryRun {
		answer, err = r.undoInShards(l, false, force)
	}
	return objectOf(answer), err
}

// undoInShards asks the shards in turn, the first one last, and adds up their answers.
func (r *request) undoInShards(l *past.LostSuperStream, dryRun, force bool) (api.Undo, error) {
	total := api.Undo{Loss: api.Loss{Kind: string(past.Deletion), Record: uint64(l.Record), Time: timeText(l.Time)}, OtherLosses: []api.Loss{}}
	total.Queue, total.DryRun, total.DeclaresQueue, total.Partitions, total.Bindings = l.Name, dryRun, true, len(l.Partitions), len(l.Partitions)
	shards := *r
	shards.Request, shards.parts = r.Clone(r.Context()), nil
	shards.URL.Path, shards.URL.RawPath = "/api/undo/"+l.VHost, "/api/undo/"+url.PathEscape(l.VHost)
	for _, group := range slices.Backward(r.groupsOf(l.VHost)) {
		p := shards.ask(group, url.Values{
			"group": {fmt.Sprint(group)}, superStreamParameter: {fmt.Sprint(l.Number)}, "dry_run": {fmt.Sprint(dryRun)}, "force": {fmt.Sprint(force)},
		}, nil)
		r.parts = append(r.parts, p)
		var one api.Undo
		if err := r.awaitAnswer(p, &one); err != nil {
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
