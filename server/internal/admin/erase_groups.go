package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
)

// erasePart is the share of one group in an erasure.
type erasePart struct {
	request eraseRequest
	found   api.Erase // its dry run
}

func (p *erasePart) ask(r *request, group int) error {
	r.partBody, _ = json.Marshal(p.request) // texts and numbers always encode
	p.found = api.Erase{}
	return r.awaitAnswer(r.ask(group, url.Values{"group": {fmt.Sprint(group)}}, nil), &p.found)
}

// inGroups erases nothing until all groups have answered a dry run.
func (e *eraseRequest) inGroups(_ context.Context, r *request, answer *api.Erase) error {
	parts, elsewhere := map[int]*erasePart{}, 0
	var unknown []api.UnknownName // to all groups so far
	for i, group := range e.groups {
		p := &erasePart{request: eraseRequest{Text: e.Text, Select: e.Select, IncludeGuesses: e.IncludeGuesses, DryRun: true}}
		if err := p.ask(r, group); err != nil {
			return err
		}
		if parts[group], elsewhere = p, elsewhere+p.found.Elsewhere; i == 0 {
			unknown = p.found.Unknown
		} else {
			unknown = unknownToBoth(unknown, p.found.Unknown)
		}
	}
	if err := checkNames(unknown, elsewhere); err != nil {
		return err
	}
	if err := e.followLinks(r, parts, answer); err != nil {
		return err
	}
	groups, total := slices.Sorted(maps.Keys(parts)), 0
	for _, group := range groups {
		found := &parts[group].found
		if total, answer.Digest = total+found.Messages, answer.Digest+found.Digest; e.DryRun {
			answer.Add(&found.Erasable)
		}
	}
	if err := e.check(total, answer.Digest); err != nil || e.DryRun {
		return err
	}
	for i, group := range groups {
		p := parts[group]
		if p.request.DryRun = false; e.Count != nil || e.agreed != "" { // otherwise the selection is small, and may still grow
			p.request.Count = new(int64(p.found.Messages))
		}
		if err := p.ask(r, group); err != nil && i == 0 {
			return err
		} else if err != nil {
			p.found.Doubts = []string{fmt.Sprintf("group %d has failed, so repeat the command: %v", group, err)}
		}
		answer.Add(&p.found.Erasable)
		answer.Erasures = append(answer.Erasures, p.found.Erasures...)
	}
	return nil
}

// followLinks adds the copies that shovels have taken to other groups, and their originals. It asks each group about the messages of the
// others, until none finds more.
func (e *eraseRequest) followLinks(r *request, parts map[int]*erasePart, answer *api.Erase) error {
	links := crossLinks{found: map[int]*erasure.Set{}, named: map[int]*erasure.Set{}}
	for group, p := range parts {
		if err := links.add(group, p.found.Linked); err != nil {
			return err
		}
	}
	asked, gained := map[int]int{}, map[int]*erasePart{} // asked has the number of messages in each group's last question
	for again := true; again; {
		again = false
		for group := range r.api.groupCount() {
			linked, size := links.concerning(group)
			if size <= asked[group] {
				continue
			}
			p := &erasePart{request: eraseRequest{Select: url.Values{}, IncludeGuesses: e.IncludeGuesses, DryRun: true, Linked: linked, OnlyLinked: true}}
			if err := p.ask(r, group); err != nil {
				answer.Doubts = append(answer.Doubts, fmt.Sprintf("group %d could not be searched for copies: %v", group, err))
				asked[group] = math.MaxInt
				continue
			}
			if err := links.add(group, p.found.Linked); err != nil {
				return err
			}
			if asked[group], again = size, true; p.found.Messages+p.found.Originals > 0 {
				gained[group] = p
				continue
			}
			for _, doubt := range p.found.Doubts {
				if !slices.Contains(answer.Doubts, doubt) && (parts[group] == nil || !slices.Contains(parts[group].found.Doubts, doubt)) {
					answer.Doubts = append(answer.Doubts, doubt)
				}
			}
		}
	}
	for group, p := range gained {
		if parts[group] == nil {
			parts[group] = p
			continue
		}
		parts[group].request.Linked = p.request.Linked
		if err := parts[group].ask(r, group); err != nil {
			return err
		}
	}
	return nil
}

// crossLinks has the messages of an erasure, by group: those that the group has found, and those that the links of other groups name.
type crossLinks struct{ found, named map[int]*erasure.Set }

// add adds the [api.Erase.Linked] of a group.
func (l crossLinks) add(from int, linked map[int][]byte) error {
	for group, listed := range linked {
		all, err := segment.DecodeErased(listed, math.MaxInt64)
		if err != nil {
			return err
		}
		if group == from {
			l.found[group] = l.found[group].With(all)
		} else {
			l.named[group] = l.named[group].With(all)
		}
	}
	return nil
}

// concerning returns the messages about which a group must be asked, and their number.
func (l crossLinks) concerning(group int) (linked map[int][]byte, size int) {
	sets := maps.Clone(l.found)
	sets[group], linked = l.named[group], map[int][]byte{}
	for of, set := range sets {
		if set != nil {
			linked[of], size = segment.AppendErased(nil, set.All()), size+set.Messages()
		}
	}
	return linked, size
}

// unknownToBoth returns the names that are in both lists. Each has the longer of its texts, because only one group may have a suggestion.
func unknownToBoth(these, those []api.UnknownName) (both []api.UnknownName) {
	for _, u := range these {
		if i := slices.IndexFunc(those, func(o api.UnknownName) bool { return o.Filter == u.Filter && o.Name == u.Name }); i >= 0 {
			if len(those[i].Text) > len(u.Text) {
				u = those[i]
			}
			both = append(both, u)
		}
	}
	return both
}
