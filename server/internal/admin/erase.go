package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
)

// eraseRequest is a response that searches for messages and erases them. It is one line of JSON, which may take long.
type eraseRequest struct {
	Text   string     `json:"text,omitzero"`
	Select url.Values `json:"select"`
	Count  *int64     `json:"count,omitzero"`
	DryRun bool       `json:"dry_run"`

	query  *logquery.Query
	groups []int  // to ask; nil is this one
	agreed string // the digest that a plan has shown, which replaces Count; or empty
}

// onlyModifiers are the filters that select nothing by themselves.
var onlyModifiers = []string{"partial", api.DecodeAsFlag, api.SchemaDataFlag, api.IncludeUndecodedFlag}

// readErase refuses whatever might be misread as a wider selection, because there is no undo.
func (r *request) readErase() (*eraseRequest, error) {
	if r.api.LogTool == nil {
		return nil, notFound
	}
	query, err := r.groupOfLog()
	if err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	e := &eraseRequest{Text: b.text("text"), Select: url.Values{}, DryRun: b.flag("dry_run", r.stage == 0)}
	if unknown := b.unknown("text", "select", "count", "dry_run"); len(unknown) > 0 {
		return nil, badRequest(fmt.Sprintf("unknown field %.100q", unknown[0]))
	} else if _, given := b.fields["text"]; given && (strings.TrimSpace(e.Text) == "" || strings.ContainsRune(e.Text, 0)) {
		return nil, badRequest("the text is empty, or contains a NUL character")
	}
	if b.has("count") {
		e.Count = new(b.number("count", 0))
	}
	filters, selects := b.nested("select"), e.Text != ""
	known := logquery.New(logquery.Erasable).Flags()
	for name, value := range filters.fields {
		var values []string
		if text, ok := value.(string); ok {
			values = []string{text}
		} else {
			values = filters.list(name)
		}
		switch {
		case known.Lookup(name) == nil:
			return nil, badRequest(fmt.Sprintf("select has no field %.100q", name))
		case len(values) == 0, slices.Contains(values, "") && name != "exchange" && name != api.SchemaDataFlag:
			return nil, badRequest("the filter " + name + " needs one or more texts, and none may be empty")
		}
		e.Select[name] = values
		selects = selects || !slices.Contains(onlyModifiers, name) && !slices.Contains(values, "") && (name != "unroutable" || values[len(values)-1] == "true")
	}
	if err := cmp.Or(b.fault, filters.fault); err != nil {
		return nil, err
	} else if !selects {
		return nil, badRequest("the selection is empty; give a text, a message id or a filter")
	}
	if hosts := query["vhost"]; len(hosts) > 0 && e.Select["vhost"] == nil {
		e.Select["vhost"] = hosts
	}
	if e.query, err = parseQuery(logquery.Erasable, e.Select); err != nil {
		return nil, err
	}
	e.query.Scope, e.query.Text = logquery.WholeLog, e.Text
	return e, nil
}

func erase(r *request) (any, error) {
	e, err := r.readErase()
	if err != nil {
		return nil, err
	}
	return e, nil
}

// mergeErase asks the groups whose logs may have the selected messages.
func mergeErase(r *request) (any, error) {
	e, err := r.readErase()
	if err != nil {
		return nil, err
	}
	return e, e.findGroups(r)
}

func (e *eraseRequest) findGroups(r *request) error {
	e.groups = r.groupsOf("")
	if hosts := e.Select["vhost"]; len(hosts) == 1 {
		if v, ok := r.api.Broker.Access().VHost(hosts[0]); ok {
			e.groups = slices.Sorted(slices.Values(v.Groups()))
		}
	}
	isRecord := func(text string) bool { return strings.Trim(text, "0123456789") == "" }
	if len(e.groups) > 1 && slices.ContainsFunc(slices.Concat(e.Select["from"], e.Select["to"]), isRecord) {
		return badRequest("a record number in from or to needs a group")
	}
	return nil
}

// write implements list.
func (e *eraseRequest) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	_ = out.control.SetWriteDeadline(time.Time{}) // the search may outlast the server's
	answer, err := e.run(ctx, r)
	if err != nil {
		return err
	}
	if !isPart(r.Request) {
		answer.Digest, answer.Samples = 0, nil
	}
	return out.send(answer)
}

func (e *eraseRequest) run(ctx context.Context, r *request) (*api.Erase, error) {
	answer := &api.Erase{Erasable: api.Erasable{Shown: []api.ErasedRecord{}, Places: []api.ErasedPlace{}, Doubts: []string{}}, DryRun: e.DryRun, Erasures: []api.Erasure{}}
	run := e.here
	if e.groups != nil {
		run = e.inGroups
	}
	if err := run(ctx, r, answer); err != nil {
		return nil, err
	}
	if r.api.ErasedExpires != nil {
		answer.BackupExpires = r.api.ErasedExpires(time.Now()).UTC().Truncate(time.Second)
	}
	return answer, nil
}

// check refuses to erase other messages than the user has agreed to.
func (e *eraseRequest) check(found int, digest uint64) error {
	switch {
	case e.DryRun:
		return nil
	case e.agreed != "" && e.agreed != fmt.Sprint(digest):
		return badRequest("the selection has just changed, so no message is erased; make a new plan")
	case e.Count != nil && *e.Count == int64(found) || e.Count == nil && (found <= api.EraseWithoutCount || e.agreed != ""):
		return nil
	case e.Count == nil:
		return badRequest(fmt.Sprintf("the selection has %d messages, and there is no undo; give that number as the count", found))
	}
	return badRequest(fmt.Sprintf("the selection has %s, not %d, so none is erased; --to keeps it from growing", units.Count(found, "message"), *e.Count))
}

// checkNames refuses a selection with unknown names. If messages are left only on other nodes, the names may be too, so it allows them.
func checkNames(unknown []api.UnknownName, elsewhere int) error {
	if len(unknown) == 0 || elsewhere > 0 {
		return nil
	}
	return badRequest("the log has " + unknown[0].Text)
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

// inGroups erases nothing until all groups have answered a dry run.
func (e *eraseRequest) inGroups(_ context.Context, r *request, answer *api.Erase) error {
	ask := func(part eraseRequest, group int) (found api.Erase, err error) {
		r.partBody, _ = json.Marshal(part) // texts and numbers always encode
		err = r.awaitAnswer(r.ask(group, url.Values{"group": {fmt.Sprint(group)}}, nil), &found)
		return found, err
	}
	counts, total, elsewhere := make([]*int64, len(e.groups)), 0, 0
	var unknown []api.UnknownName // to all groups so far
	for i, group := range e.groups {
		found, err := ask(eraseRequest{Text: e.Text, Select: e.Select, DryRun: true}, group)
		if err != nil {
			return err
		}
		if e.Count != nil || e.agreed != "" { // otherwise the selection is small, and may still grow
			counts[i] = new(int64(found.Messages))
		}
		if i == 0 {
			unknown = found.Unknown
		} else {
			unknown = unknownToBoth(unknown, found.Unknown)
		}
		elsewhere, answer.Digest = elsewhere+found.Elsewhere, answer.Digest+found.Digest
		if total += found.Messages; e.DryRun {
			answer.Add(&found.Erasable)
			answer.Samples = append(answer.Samples, found.Samples...)
		}
	}
	if err := checkNames(unknown, elsewhere); err != nil {
		return err
	}
	if err := e.check(total, answer.Digest); err != nil || e.DryRun {
		return err
	}
	for i, group := range e.groups {
		done, err := ask(eraseRequest{Text: e.Text, Select: e.Select, Count: counts[i]}, group)
		if err != nil && i == 0 {
			return err
		} else if err != nil {
			done.Doubts = []string{fmt.Sprintf("group %d has failed, so repeat the command: %v", group, err)}
		}
		answer.Add(&done.Erasable)
		answer.Erasures = append(answer.Erasures, done.Erasures...)
	}
	return nil
}

// here erases the messages of this group. Without any it still logs an erasure, which removes what reused files have of former messages.
func (e *eraseRequest) here(ctx context.Context, r *request, answer *api.Erase) error {
	found, listed, err := e.search(ctx, r)
	if err != nil {
		return err
	}
	if isPart(r.Request) { // another group may know the names
		answer.Unknown = found.Unknown
	} else if err := checkNames(found.Unknown, found.Elsewhere); err != nil {
		return err
	}
	answer.Add(&found.Erasable)
	answer.Digest = digestOf(listed.All())
	if e.DryRun {
		answer.Samples = r.samplesOfErased(found.Shown)
	}
	if err := cmp.Or(e.check(found.Messages, answer.Digest), r.rights.check()); err != nil || e.DryRun {
		return err
	}
	record, err := r.api.Broker.Eraser.EraseWithCold(ctx, listed.All(), found.ColdHosts, segment.LSN(found.Last), r.author())
	answer.Erasures = append(answer.Erasures, api.Erasure{Group: r.api.Group, Record: uint64(record)})
	return err
}

// search asks every member of the group, because each compacts its own files: one may have a message that the leader no longer has.
func (e *eraseRequest) search(ctx context.Context, r *request) (found api.EraseSearch, listed *erasure.Set, err error) {
	a, others := r.api, r.api.Broker.Eraser.Others()
	answers := make([]*api.EraseSearch, 1+len(others)) // nil for a node that has not answered
	into := func(i int) logquery.Emit {
		return func(f logquery.Frame) error {
			if i == 0 {
				r.progress("Searching the log")
			}
			answers[i] = cmp.Or(f.Erasable, answers[i])
			return nil
		}
	}
	var searching sync.WaitGroup
	defer searching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	a.prepareQuery(e.query)
	withCold := *e.query
	withCold.Cold = true
	for i, m := range others {
		if m.Up {
			searching.Go(func() { _ = a.LogToolAt(m.Node)(ctx, e.query, into(1+i)) }) // its answer is then missing
		}
	}
	if err := a.runPrepared(ctx, &withCold, into(0)); errors.Is(err, logquery.Usage) {
		return found, nil, badRequest(err.Error() + "; see 'millrace erase --help'")
	} else if err != nil {
		return found, nil, queryFailure(ctx, err)
	}
	searching.Wait()
	found, own, err := readEraseSearch(answers[0])
	if err != nil {
		return found, nil, err
	}
	listed = listed.With(own)
	for i, m := range others {
		theirs, more, err := readEraseSearch(answers[1+i])
		if err != nil {
			found.Doubts = append(found.Doubts, fmt.Sprintf("node %s could not be searched, and may have older messages than the others; repeat the command when it is back", m.Node))
		} else if len(found.Doubts) == 0 {
			found.Doubts = theirs.Doubts
		}
		listed = listed.With(slices.DeleteFunc(more, func(e segment.Erased) bool { return uint64(e.LSN) > found.Last }))
	}
	found.Elsewhere = listed.Messages() - found.Messages
	found.Messages += found.Elsewhere
	for i := range found.Shown {
		found.Shown[i].Group = a.Group
	}
	return found, listed, nil
}

func readEraseSearch(answer *api.EraseSearch) (found api.EraseSearch, listed []segment.Erased, err error) {
	if answer == nil {
		return found, nil, logquery.CutOff
	}
	listed, err = segment.DecodeErased(answer.Listed, math.MaxInt64)
	return *answer, listed, err
}

func listErasures(r *request) (any, error) {
	if _, err := r.groupOfLog(); err != nil {
		return nil, err
	}
	all := []api.Erasure{}
	for _, u := range r.api.Broker.Eraser.Unfinished() {
		e := api.Erasure{Group: r.api.Group, Record: uint64(u.Record), InFlight: u.InFlight}
		for _, h := range u.Holders {
			e.Holders = append(e.Holders, api.Holder{Node: cmp.Or(h.Node, r.cluster().Node), What: h.What})
		}
		all = append(all, e)
	}
	return all, nil
}

// mergeErasures needs all groups, because an empty list says that nothing is left.
func mergeErasures(r *request) (any, error) {
	answers, err := gather[[]api.Erasure](r, r.wholeQuery())
	if err != nil {
		return nil, err
	} else if len(r.missing) > 0 {
		return nil, r.errMissing()
	}
	all := []api.Erasure{}
	for _, a := range answers {
		all = append(all, a.body...)
	}
	return all, nil
}
