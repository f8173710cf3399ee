package admin

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

func messageActions() actionTable {
	return actionTable{
		"POST /api/queues/{vhost}/{queue}/move":             moveMessages,
		"POST /api/queues/{vhost}/{queue}/messages/retry":   scanAction(newRetry),
		"POST /api/queues/{vhost}/{queue}/messages/discard": scanAction(newDiscard),
		"POST /api/queues/{vhost}/{queue}/waiting/release":  releaseWaiting,
		"POST /api/queues/{vhost}/{queue}/waiting/cancel":   cancelWaiting,
		"POST /api/replay/{vhost}":                          replayAction,
		"POST /api/exchanges/{vhost}/{exchange}/republish":  republishMessage,
		"DELETE /api/mqtt-sessions/{vhost}":                 deleteMQTTSessions,
		"DELETE /api/mqtt-retained/{vhost}":                 deleteMQTTRetained,
		"POST /api/transactions/{vhost}/{record}/commit":    commitTransaction,
		"POST /api/transactions/{vhost}/{record}/rollback":  rollBackTransaction,
		"POST /api/transactions/{vhost}/unchecked/release":  releaseUnchecked,
		"POST " + api.ErasePath:                             eraseAction,
	}
}

// noteDryRun takes the field or the route by which a request asks for a dry run.
func (r *request) noteDryRun(p *plan.Plan, asked bool) error {
	if asked && r.stage == applying {
		return badRequest("dry_run contradicts an apply; ask for the plan instead")
	}
	p.DryRun = p.DryRun || asked
	return nil
}

// messageStep returns a step for some messages of a queue in the path's virtual host. name is empty if they are in no queue.
func (r *request) messageStep(kind api.StepKind, n int, verb, name, id string) api.Step {
	return api.Step{Kind: kind, Subject: units.Count(n, "message"), Verb: verb, VHost: r.names["vhost"], Object: name, ID: id, Messages: n}
}

// skip adds a step for messages that an action leaves out, if there are any.
func (r *request) skip(p *plan.Plan, n int, verb, why string) {
	if n > 0 {
		s := r.messageStep(api.Skips, n, verb, r.names["queue"], "")
		s.Detail = ": " + why
		p.Add(s)
	}
}

// leave is skip for messages without which a result is incomplete.
func (r *request) leave(p *plan.Plan, n int, verb, why string) {
	r.skip(p, n, verb, why)
	p.Incomplete = p.Incomplete || n > 0 && !p.DryRun
}

// Words for the messages that an action leaves out.
const (
	leftInPlace = "left in place"
	movedBefore = "that many were moved since the plan"
	endedEarly  = "the action ended early"
)

// observation predicts the effects of an action on queues in a dry run, and otherwise counts them.
type observation struct {
	dry   *broker.DryRun // nil unless tally is
	tally *broker.Tally
}

// observe holds an apply to the count of its plan's first step, although a consumer may requeue messages or make room for more meanwhile.
func observe(c *connection, p *plan.Plan) observation {
	switch {
	case p.DryRun:
		return observation{dry: broker.NewDryRun(c.Connection)}
	case p.Checked != nil:
		return observation{tally: c.Tally(p.Checked.Steps[0].Messages)}
	}
	return observation{tally: c.Tally(math.MaxInt)}
}

// unplanned counts the messages that were left alone because the plan had no more.
func (o observation) unplanned() int {
	if o.tally == nil {
		return 0
	}
	return o.tally.Unplanned
}

func (o observation) effects() []api.Effect {
	if o.dry != nil {
		return o.dry.Effects()
	}
	return o.tally.Effects()
}

// addRoutes adds a step for each queue that gets messages. It has no count of its own, because the action's first step has that.
func (r *request) addRoutes(p *plan.Plan, effects []api.Effect) {
	for _, e := range effects {
		if e.Gets > 0 {
			s := r.messageStep(api.Sends, e.Gets, "routed", e.Queue, fmt.Sprint(e.ID))
			s.Detail, s.Messages = fmt.Sprintf("to queue %q", e.Queue), 0
			p.Add(s)
		}
	}
}

// addSideEffects adds the messages that make way for those of an action. Call it after the action's own LimitUndo.
func (r *request) addSideEffects(p *plan.Plan, effects []api.Effect) {
	for _, e := range effects {
		lose := func(n int, verb, detail string) {
			if s := r.messageStep(api.Loses, n, verb, e.Queue, fmt.Sprint(e.ID)); n > 0 {
				s.Detail, s.SideEffect = fmt.Sprintf(detail, e.Queue), true
				p.Add(s)
				p.LimitUndo(api.PartialUndo, "An undo does not bring back the dropped or replaced messages; they need an undo of their own queue.")
			}
		}
		lose(e.Drops-e.DeadLetters, "dropped", "from queue %q, over its length limit")
		lose(e.DeadLetters, "dead-lettered", "from queue %q, over its length limit")
		lose(e.Replaces, "replaced", "by newer values in queue %q")
		if e.Unselected > 0 {
			p.Notef("Queue %q would lose %s that you have not selected.", e.Queue, units.Count(e.Unselected, "message"))
		}
		if e.Unblocks > 0 {
			p.Notef("Queue %q would deliver the later messages of %s.", e.Queue, units.Count(e.Unblocks, "blocked group"))
		}
		if e.TTL != nil {
			p.Notef("Messages expire in queue %q after %s.", e.Queue, units.Duration(time.Duration(*e.TTL)*time.Millisecond))
		}
		if e.Consumers > 0 && e.Refuses+e.Drops+e.Replaces > 0 {
			p.Notef("The consumers of queue %q may make room meanwhile.", e.Queue)
		}
		if e.Partial {
			p.Add(api.Step{
				Kind: api.Loses, Subject: "further messages", Verb: "put at risk", Detail: fmt.Sprintf("in queue %q: its losses are too many to predict", e.Queue),
				VHost: r.names["vhost"], Object: e.Queue, ID: fmt.Sprint(e.ID), SideEffect: true,
			})
		}
	}
}

// movedSincePlan returns how many messages have been moved out of a queue since p was first made, so that a second apply of "the first ten"
// does not take ten more. It returns 0 if another leader has made p.
func (r *request) movedSincePlan(p *plan.Plan, c *connection, id segment.QueueID) int {
	q := c.VHost().QueueWithID(id)
	if q == nil {
		return 0
	}
	var began int64
	then, now := 0, c.VHost().MovedFrom(q)
	if _, err := fmt.Sscan(p.Choice, &began, &then); err != nil || began != r.api.began {
		p.Choice, then = fmt.Sprint(r.api.began, now), now
	}
	return max(now-then, 0)
}

// offerUndo gives a result the undo of its audit record. In a sharded host, the path's queue selects the log.
func (r *request) offerUndo(p *plan.Plan, o observation) {
	if o.tally == nil || o.tally.Record == 0 {
		return
	}
	p.UndoRecord(r.names["vhost"], o.tally.Record)
	if len(r.groupsOf(r.names["vhost"])) > 1 {
		p.Undo.Action.Path += "?queue=" + url.QueryEscape(r.names["queue"])
		p.Undo.Command = append(p.Undo.Command, "--queue", r.names["queue"])
	}
}

// offerRest gives an incomplete result the same request with some other fields.
func (r *request) offerRest(p *plan.Plan, b *body, changed object) {
	if p.Incomplete {
		fields := maps.Clone(b.fields)
		maps.Copy(fields, changed)
		p.Rest = &api.Action{Method: r.Method, Path: r.URL.RequestURI()}
		p.Rest.Body, _ = json.Marshal(fields) // they came from JSON
	}
}

// filters describes those of some fields that the body has.
func (b *body) filters(names ...string) (all []string) {
	for _, name := range names {
		words := strings.NewReplacer("_", " ", "-", " ").Replace(name)
		switch v := b.fields[name].(type) {
		case nil:
		case string:
			all = append(all, fmt.Sprintf("%s %.300q", words, v))
		case []any:
			if len(v) > 0 {
				all = append(all, words+" "+firstOf(b.list(name), len(v)))
			}
		default:
			if name == "since" || name == "until" {
				v = timeText(b.moment(name).UnixMilli())
			}
			all = append(all, fmt.Sprint(words, " ", v))
		}
	}
	return all
}

// selectionFilters describes the filters of a search.
func selectionFilters(selection url.Values) (all []string) {
	for _, name := range slices.Sorted(maps.Keys(selection)) {
		value := strings.Join(selection[name], ", ")
		isRecord := strings.Trim(value, "0123456789") == ""
		switch {
		case name == api.SchemaDataFlag, name == api.DecodeAsFlag && value == "auto":
		case name == "from" && isRecord:
			all = append(all, "from record "+value)
		case name == "to" && isRecord:
			all = append(all, "up to record "+value)
		default:
			all = append(all, fmt.Sprintf("%s %.300q", strings.ReplaceAll(name, "-", " "), value))
		}
	}
	return all
}

// namesShown is how many of its objects a step or a filter names.
const namesShown = 10

// firstOf names the first of n objects.
func firstOf(names []string, n int) string {
	names = names[:min(len(names), namesShown)]
	text := strings.Join(names, ", ")
	if n > len(names) {
		text += fmt.Sprintf(" and %d more", n-len(names))
	}
	return text
}
