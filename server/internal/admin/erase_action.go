package admin

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
)

// eraseAction holds an apply to exactly the messages of its plan. It does not leave later ones, as other actions do: they may be copies.
func eraseAction(r *request, p *plan.Plan) error {
	e, err := r.readErase()
	if err == nil {
		err = r.noteDryRun(p, e.DryRun)
	}
	if err == nil && r.api.hasGroups() && r.scope.groupFor(r.names, r.URL.Query(), r.api.Broker.Access()) == AnyGroup {
		err = e.findGroups(r)
	}
	if err != nil {
		return err
	}
	e.DryRun, e.agreed = p.DryRun, p.Choice
	answer, err := e.run(r.Context(), r)
	if err != nil {
		return err
	}
	p.Title, p.Choice = "Erase messages", fmt.Sprint(answer.Digest)
	for _, phrase := range e.query.Phrases {
		p.Filters = append(p.Filters, fmt.Sprintf("text %.300q", phrase))
	}
	p.Filters = append(p.Filters, selectionFilters(e.Select)...)
	p.VHosts = slices.Clone(e.Select["vhost"])
	p.Add(api.Step{Kind: api.Loses, Subject: units.Count(answer.Messages, "message"), Verb: "erased", ID: p.Choice, Messages: answer.Messages})
	p.LimitUndo(api.NoUndo, "An erasure cannot be undone.")
	describeErasable(p, &answer.Erasable, e.IncludeGuesses)
	p.Incomplete = !p.DryRun && (len(answer.Doubts) > 0 || answer.Guessed > 0 && !e.IncludeGuesses)
	answer.Digest, answer.Linked = 0, nil
	return p.SetAnswer(answer)
}

func describeErasable(p *plan.Plan, found *api.Erasable, includesGuesses bool) {
	count := func(n int, what string) {
		if n > 0 {
			p.Notef("%d of them %s.", n, what)
		}
	}
	count(found.Copies, "copies or originals of the selected ones")
	count(found.Batched, "not selected, but in a client's compressed batch that can only go as a whole")
	count(found.Elsewhere, "left only in the history of other nodes than the leader")
	if includesGuesses {
		count(found.Guessed, "only guessed to be copies, by their ids and bodies")
	}
	if found.Originals > 0 {
		p.Notef("Originals that have left the log, and are erased from the continuous backup: %d", found.Originals)
	}
	for _, place := range found.Places {
		if place.VHost != "" {
			p.VHosts = append(p.VHosts, place.VHost)
		}
		p.Notef("Routed to %s in virtual host %s: %d", cmp.Or(place.Queue, "no queue"), cmp.Or(place.VHost, "(deleted)"), place.Messages)
	}
	for _, place := range found.Queued {
		if p.DryRun {
			p.Notef("Still waiting in %s in virtual host %s: %d", place.Queue, place.VHost, place.Messages)
		} else {
			p.Notef("Removed from %s in virtual host %s: %d", place.Queue, place.VHost, place.Messages)
		}
	}
	for _, stream := range found.Streams {
		p.Notef("The file's stream %s in virtual host %s is deleted too. The log keeps its declaration, with the file's name, as history.", stream.Queue, stream.VHost)
	}
	if found.Near > 0 {
		p.Notef("Near matches that stay: %d. They have the text only inside a longer word, in a similar spelling, or with its words apart.", found.Near)
	}
	for _, match := range found.NearMatches {
		p.Notef("Stays: %s", match)
	}
	if found.Guessed > 0 && !includesGuesses {
		p.Notef("Warning: possible copies that stay: %d. They have no link, only the same id and body; --include-guesses takes them.", found.Guessed)
	}
	for _, doubt := range found.Doubts {
		p.Notef("Warning: %s", doubt)
	}
}

// digestOf identifies a selection of one group. The digests of several groups can be added.
func digestOf(all []segment.Erased) (sum uint64) {
	h := fnv.New64a()
	for i := range all {
		h.Reset()
		_, _ = h.Write(segment.AppendErased(nil, all[i:i+1])) // a hash never fails
		sum += h.Sum64()
	}
	return sum
}
