package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
)

// restoreSteps adds the steps that concern one object to the plan of an undo, a seek or a rescue.
type restoreSteps struct {
	*plan.Plan
	vhost, name, id string
}

func stepsFor(p *plan.Plan, vhost, name string, id any) restoreSteps {
	return restoreSteps{p, vhost, name, fmt.Sprint(id)}
}

func (s restoreSteps) queue() string { return fmt.Sprintf("queue %q", s.name) }

// add adds a step for n things, unless there are none. The result is valid until the next step is added.
func (s restoreSteps) add(kind api.StepKind, n int, noun, verb, detail string) *api.Step {
	if n <= 0 {
		return new(api.Step)
	}
	step := s.set(units.Count(n, noun), verb, detail)
	if step.Kind, step.ID = kind, s.id+" "+noun; strings.HasSuffix(noun, "message") {
		step.Messages = n
	}
	return step
}

func (s restoreSteps) set(subject, verb, detail string) *api.Step {
	s.Add(api.Step{Kind: api.Sets, Subject: subject, Verb: verb, Detail: detail, VHost: s.vhost, Object: s.name, ID: s.id + " " + subject})
	return &s.Steps[len(s.Steps)-1]
}

func (s restoreSteps) skip(n int, noun, because string) {
	s.add(api.Skips, n, noun, "skipped", "because "+because)
}

// lose adds a loss that is a side effect. kind is that of the undo which reverses it.
func (s restoreSteps) lose(n int, noun, verb, detail string, kind past.Kind) {
	if s.add(api.Loses, n, noun, verb, detail).SideEffect = true; n > 0 {
		s.LimitUndo(api.FullUndo, fmt.Sprintf("An undo of the kind %q restores the messages that are %s.", kind, verb))
	}
}

// count adds a note about n messages, unless there are none.
func (s restoreSteps) count(n int, format string) {
	if n > 0 {
		s.Notef(format, units.Count(n, "message"))
	}
}

func (s restoreSteps) restored(messages int, bytes int64, into string) {
	s.add(api.Sends, messages, "message", "restored", fmt.Sprintf("to %s (%s)", into, units.RoundSize(bytes))).Bytes = bytes
}

// sideEffects adds what a restore does beyond its own messages.
func (s restoreSteps) sideEffects(r *api.Restore) {
	s.lose(r.QueuedReplaced, "queued message", "replaced", "by restored last values in "+s.queue(), past.Replacement)
	s.lose(r.QueuedDropped, "queued message", "dropped", "by the length limit of "+s.queue(), past.Overflow)
	for _, name := range r.LetterExchanges {
		s.Notef("Messages that expire or are dropped at once are dead-lettered to exchange %q.", cmp.Or(name, "amq.default"))
	}
}

// missing adds the messages that are gone. atLeast says that the count is a lower bound.
func (s restoreSteps) missing(n int, cold api.ColdLosses, atLeast bool) {
	gone := s.add(api.Skips, n-cold.ColdMissing, "message", "skipped", "because the history no longer has them")
	if atLeast {
		gone.Subject = "at least " + gone.Subject
	}
	s.skip(cold.ColdMissing, "message", "neither the history nor the target of cold streams has them")
	if cold.ColdUnchecked != "" {
		s.Notef("Cold messages may be missing, because they cannot be checked: %s.", cold.ColdUnchecked)
	}
}

func (s restoreSteps) skippedBindings(leftOut, withheld int) {
	s.skip(leftOut, "binding", "one end no longer exists")
	s.skip(withheld, "binding", "you may not make them, or another user has redeclared one end (an administrator's force restores them)")
}

// misses notes what queues have missed since a record deleted their bindings.
func (s restoreSteps) misses(m *api.Misses, record uint64) {
	for _, name := range slices.Sorted(maps.Keys(m.Missed)) {
		s.Notef("Queue %q has missed %s meanwhile. After the undo, a rescue from record %d delivers them.", name, units.Count(m.Missed[name], "message"), record)
	}
	for _, name := range slices.Sorted(maps.Keys(m.MissedByStream)) {
		s.Notef("Stream %q has missed %s since record %d. Only a replay can append them.", name, units.Count(m.MissedByStream[name], "message"), record)
	}
	for _, name := range m.DroppedBy {
		s.Notef(`Dead letters of queue %q reached no queue meanwhile. An undo of the kind "dead-letter" returns them to it.`, name)
	}
	if m.Gap != nil {
		s.Notef("Further messages may have been missed; %s.", m.Gap)
	}
}

// end marks an undo that is not whole, and sets the answer.
func (s restoreSteps) end(isWhole bool, answer any) error {
	if !isWhole {
		s.Incomplete = !s.DryRun
		s.Notef("This undo is partial.")
	}
	return s.SetAnswer(answer)
}

func capitalized(text string) string {
	return strings.ToUpper(text[:min(len(text), 1)]) + text[min(len(text), 1):]
}

// lossNames has the words that introduce the object of each kind of loss.
var lossNames = map[past.Kind]string{
	past.Purge: "purge of queue", past.Deletion: "deletion of queue", past.Rejection: "rejections in queue", past.Seek: "seek of queue",
	past.Cancellation: "cancellation in queue", past.Expiry: "expiry in queue", past.Overflow: "length-limit drops in queue",
	past.Replacement: "replacements in queue", past.Move: "move from queue", past.DroppedLetters: "dropped dead letters of queue",
	past.Discard: "discard from queue", past.Limit: "policy limit on stream", past.PolicyChanged: "change of policy",
	past.ExchangeDeletion: "deletion of exchange", past.Unbinding: "deletion of a binding from exchange", past.HostDeletion: "deletion of virtual host",
	past.SessionDeletion: "deletion of MQTT sessions", past.RetainedDeletion: "deletion of retained messages", past.PlanDeletion: "deletions",
}

// undoTitle names a loss. name may be empty.
func undoTitle(l *api.Loss, name string) string {
	if name != "" {
		name = fmt.Sprintf(" %q", name)
	}
	return fmt.Sprintf("Undo the %s%s (record %d, %s)", lossNames[past.Kind(l.Kind)], name, l.Record, l.Time)
}

func describeUndo(p *plan.Plan, vhost string, u *api.Undo) error {
	p.Title = undoTitle(&u.Loss, u.Queue)
	if u.Partitions > 0 {
		p.Title = strings.Replace(p.Title, "queue", "super stream", 1)
	}
	s := stepsFor(p, vhost, u.Queue, u.Record)
	s.loss(u)
	s.misses(&u.Misses, u.Record)
	noteOtherLosses(p, "Other recent losses of this queue", u.OtherLosses)
	return s.end(u.IsWhole(), u)
}

func noteOtherLosses(p *plan.Plan, heading string, losses []api.Loss) {
	var texts []string
	for _, l := range losses {
		texts = append(texts, fmt.Sprintf("%s, record %d, %s", l.Kind, l.Record, l.Time))
	}
	if p.DryRun && texts != nil {
		p.Notef("%s: %s.", heading, strings.Join(texts, "; "))
	}
}

// loss adds the steps that undo one loss of a queue.
func (s restoreSteps) loss(u *api.Undo) {
	kind, object, copies := past.Kind(u.Kind), s.queue(), "dead letter"
	if kind == past.Move {
		copies = "moved message"
	}
	if u.Partitions > 0 {
		object = fmt.Sprintf("super stream %q", u.Queue)
		s.set(object, "redeclared", fmt.Sprintf("with its %s, in all shards", units.Count(u.Partitions, "partition")))
	} else if u.DeclaresQueue {
		s.set(object, "redeclared", "with its arguments")
	}
	s.restored(u.Messages, u.Bytes, object)
	s.add(api.Sets, u.Bindings, "binding", "restored", "")
	for _, name := range slices.Sorted(maps.Keys(u.CopiesIn)) {
		stepsFor(s.Plan, s.vhost, name, s.id).add(api.Sets, u.CopiesIn[name], copies, "taken back", fmt.Sprintf("from queue %q", name))
	}
	if seek := u.UndoneSeek; seek != nil {
		s.add(api.Sets, seek.Removed, "message", "removed again", "from "+object+", where the seek had restored them")
		s.count(seek.UnackedLeftOut, "Of the messages that the seek restored, unacked ones stay: %s.")
		s.count(seek.ConsumedLeftOut, "Of the messages that the seek restored, some have left the queue already: %s.")
	}
	s.add(api.Sends, u.Expired, "further message", "expired", `at once (an undo of the kind "expire" then restores them with a new TTL)`)
	s.sideEffects(&u.Restore)
	s.missing(u.Missing, u.ColdLosses, u.Partial && !slices.Contains([]past.Kind{past.Purge, past.Deletion, past.Seek, past.Limit}, kind))
	s.skip(u.ExpiredLeftOut, "message", "their TTL has ended; their copies stay")
	s.skip(u.OverLimit, "message", "of the length limit of "+object+"; undo again when there is room")
	s.skip(u.Replaced, "message", "newer last values replace them")
	s.skip(u.RepeatsLeftOut, "message", "they have since come back to this queue or the one that they came from")
	s.skip(u.FinishedLeftOut, "message", "consumers have finished or are processing their copies (--include-finished restores them)")
	s.skippedBindings(u.BindingsLeftOut, u.BindingsWithheld)
	if u.QueueExpires > 0 {
		s.Notef("Queue %q expires again if it is unused for %v.", u.Queue, units.Duration(time.Duration(u.QueueExpires)*time.Millisecond))
	}
	if kind == past.Expiry || kind == past.DroppedLetters {
		s.Notef("The TTL of expired messages starts again.")
	}
	s.count(u.Parked, "Messages whose TTL has ended are parked at once: %s.")
	s.count(u.Finished, "This includes %s whose copies consumers have finished or are processing.")
	s.count(u.DeadLettersLeftOut, "The copies of %s have already left their queues, or remain in a stream.")
}

func describeRoutesUndo(p *plan.Plan, vhost string, u *api.UndoneRoutes, bound []router.Binding) error {
	p.Title = undoTitle(&u.Loss, u.Exchange)
	s := stepsFor(p, vhost, u.Exchange, u.Record)
	for _, name := range u.Declares {
		s.set(fmt.Sprintf("exchange %q", name), "redeclared", "")
	}
	for _, b := range bound {
		s.set(fmt.Sprintf("the binding from exchange %q to %s %q with key %q", b.Source, b.DestinationKind, b.Destination, b.Key), "restored", "")
	}
	s.skippedBindings(u.BindingsLeftOut, u.BindingsWithheld)
	s.misses(&u.Misses, u.Record)
	return s.end(u.IsWhole(), u)
}

func describeBulkUndo(p *plan.Plan, u *api.UndoneBulk) error {
	s := stepsFor(p, u.VHost, "", u.Record)
	if past.Kind(u.Kind) == past.HostDeletion {
		s.name = u.VHost
		s.set(fmt.Sprintf("virtual host %q", u.VHost), "brought back", "")
	}
	p.Title, p.Undoes = undoTitle(&u.Loss, s.name), segment.LSN(u.Record)
	s.add(api.Sets, u.Queues, "queue", "redeclared", "")
	s.add(api.Sends, u.Messages, "message", "restored", "").Bytes = u.Bytes
	s.add(api.Sends, u.Retained, "retained message", "restored", "")
	s.add(api.Sends, u.Delayed, "delayed message", "restored", ", to wait in their queues")
	s.add(api.Sets, u.Exchanges, "exchange", "redeclared", "")
	s.add(api.Sets, u.Bindings, "binding", "restored", "")
	s.add(api.Sets, u.Policies, "policy", "restored", "")
	s.add(api.Sets, u.Permissions, "permission", "restored", "")
	s.add(api.Sets, u.Parameters, "parameter", "restored", "(shovels, upstreams and sets)")
	s.missing(u.Missing, u.ColdLosses, false)
	s.skip(u.TransactionsLeftOut, "prepared transaction", "no undo brings them or their messages back")
	s.skip(u.Repeats, "message", "they are back already")
	s.skip(u.RetainedLeftOut, "retained message", "they have expired, or their topics have newer ones")
	s.skippedBindings(u.BindingsLeftOut, u.BindingsWithheld)
	s.skip(u.PermissionsLeftOut, "permission", "their users have been deleted")
	s.skip(u.QueuesWithheld, "queue", "you may not restore them, or another queue has their name and cannot take their messages (the undo of each says why)")
	s.skip(u.DelayedLeftOut, "delayed message", "no queue has taken them; a rescue routes them again")
	if u.KeysLeftOut {
		p.Notef("The deduplication keys do not return, so repeated messages are accepted once more.")
	}
	if p.DryRun && u.Messages > 0 {
		p.Notef("Total to restore: %s, %s.", units.Count(u.Messages, "message"), units.RoundSize(u.Bytes))
	}
	noteOtherLosses(p, "Other deleted virtual hosts with this name", u.OtherLosses)
	return s.end(u.IsWhole(), u)
}

func describeSeek(s restoreSteps, seek *api.Seek) error {
	s.Title = fmt.Sprintf("Seek %s to %s", s.queue(), seek.To)
	s.restored(seek.Messages, seek.Bytes, s.queue())
	s.add(api.Loses, seek.Removed, "older message", "removed", "from "+s.queue())
	s.add(api.Sends, seek.Replaced, "further message", "replaced", "at once by newer last values")
	s.sideEffects(&seek.Restore)
	s.add(api.Skips, seek.UnackedLeftOut, "older message", "kept", "because they are unacked")
	s.add(api.Skips, seek.WaitingLeftOut, "older message", "kept", "because they are due, retried or parked after that time")
	s.skip(seek.RepeatsLeftOut, "message", "the queue would have them twice")
	s.skip(seek.ExpiredLeftOut, "message", "they have expired")
	for _, name := range slices.Sorted(maps.Keys(seek.CopiesIn)) {
		s.Notef("Restored messages have copies that stay in queue %s, and arrive a second time if they are retried: %d.", name, seek.CopiesIn[name])
	}
	return s.SetAnswer(seek)
}
