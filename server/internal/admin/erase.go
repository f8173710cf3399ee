package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
)

// eraseRequest is a response that searches for messages and erases them. It is one line of JSON, which may take long.
type eraseRequest struct {
	Text   string     `json:"text,omitzero"`
	Select url.Values `json:"select"`
	Count  *int64     `json:"count,omitzero"`
	DryRun bool       `json:"dry_run"`

	groups []int // to ask; nil is this one
}

// onlyModifiers are the filters that select nothing by themselves.
var onlyModifiers = []string{"partial", api.DecodeAsFlag, api.SchemaDataFlag, api.IncludeUndecodedFlag}

// readErase refuses whatever might be misread as a wider selection, because there is no undo.
func (r *request) readErase() (*eraseRequest, error) {
	if r.api.LogTool == nil {
		return nil, notFound
	}
	_, err := r.groupOfLog()
	if err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	e := &eraseRequest{Text: b.text("text"), Select: url.Values{}, DryRun: b.flag("dry_run", true)}
	if unknown := b.unknown("text", "select", "count", "dry_run"); len(unknown) > 0 {
		return nil, badRequest(fmt.Sprintf("unknown field %.100q", unknown[0]))
	} else if _, given := b.fields["text"]; given && (strings.TrimSpace(e.Text) == "" || hasNUL([]string{e.Text})) {
		return nil, badRequest("the text is empty, or contains a NUL character")
	}
	if b.has("count") {
		e.Count = new(b.number("count", 0))
	}
	filters, selects := b.nested("select"), e.Text != ""
	for name, value := range filters.fields {
		var values []string
		if text, ok := value.(string); ok {
			values = []string{text}
		} else {
			values = filters.list(name)
		}
		switch {
		case !slices.Contains(api.EraseFilters, name):
			return nil, badRequest(fmt.Sprintf("select has no field %.100q", name))
		case hasNUL(values):
			return nil, errNUL(name)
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
	e.groups = r.groupsOf("")
	if hosts := e.Select["vhost"]; len(hosts) == 1 {
		if v, ok := r.api.Broker.Access().VHost(hosts[0]); ok {
			e.groups = slices.Sorted(slices.Values(v.Groups()))
		}
	}
	isRecord := func(text string) bool { return strings.Trim(text, "0123456789") == "" }
	if len(e.groups) > 1 && slices.ContainsFunc(slices.Concat(e.Select["from"], e.Select["to"]), isRecord) {
		return nil, badRequest("a record number in from or to needs a group")
	}
	return e, nil
}

// write implements list.
func (e *eraseRequest) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	_ = out.control.SetWriteDeadline(time.Time{}) // the search may outlast the server's
	answer := api.Erase{Erasable: api.Erasable{Shown: []api.ErasedRecord{}, Places: []api.ErasedPlace{}, Doubts: []string{}}, DryRun: e.DryRun, Erasures: []api.Erasure{}}
	run := e.here
	if e.groups != nil {
		run = e.inGroups
	}
	if err := run(ctx, r, &answer); err != nil {
		return err
	}
	if r.api.ErasedExpires != nil {
		answer.BackupExpires = r.api.ErasedExpires(time.Now()).UTC().Truncate(time.Second)
	}
	return out.send(answer)
}

func (e *eraseRequest) checkCount(found int) error {
	switch {
	case e.DryRun || e.Count != nil && *e.Count == int64(found) || e.Count == nil && found <= api.EraseWithoutCount:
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
		if e.Count != nil { // otherwise the selection is small, and may still grow
			counts[i] = new(int64(found.Messages))
		}
		if i == 0 {
			unknown = found.Unknown
		} else {
			unknown = unknownToBoth(unknown, found.Unknown)
		}
		elsewhere += found.Elsewhere
		if total += found.Messages; e.DryRun {
			answer.Add(&found.Erasable)
		}
	}
	if err := checkNames(unknown, elsewhere); err != nil {
		return err
	}
	if err := e.checkCount(total); err != nil || e.DryRun {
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
	if err := cmp.Or(e.checkCount(found.Messages), r.rights.check()); err != nil || e.DryRun {
		return err
	}
	record, err := r.api.Broker.Eraser.EraseWithCold(ctx, listed.All(), found.ColdHosts, segment.LSN(found.Last), r.author())
	answer.Erasures = append(answer.Erasures, api.Erasure{Group: r.api.Group, Record: uint64(record)})
	return err
}

// search asks every member of the group, because each compacts its own files: one may have a message that the leader no longer has.
func (e *eraseRequest) search(ctx context.Context, r *request) (found api.EraseSearch, listed *erasure.Set, err error) {
	a, q := r.api, api.LogQuery{Command: "erasable", Flags: e.Select, Scope: wholeLog}
	if e.Text != "" {
		q.Args = []string{e.Text}
	}
	others := a.Broker.Eraser.Others()
	outputs := make([]bytes.Buffer, 1+len(others))
	var searching sync.WaitGroup
	defer searching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	args := a.logToolArgs(q)
	for i, m := range others {
		if m.Up {
			searching.Go(func() { _ = a.LogToolAt(ctx, m.Node, &outputs[1+i], args...) }) // its output is then incomplete
		}
	}
	q.Flags = url.Values{api.EraseColdFlag: {"true"}}
	maps.Copy(q.Flags, e.Select)
	if err := a.runLogTool(ctx, &outputs[0], q); err != nil {
		return found, nil, cmp.Or(ctx.Err(), badRequest(strings.ReplaceAll(err.Error(), "log erasable", "erase")))
	}
	searching.Wait()
	found, own, err := readEraseSearch(outputs[0].Bytes())
	if err != nil {
		return found, nil, err
	}
	listed = listed.With(own)
	for i, m := range others {
		theirs, more, err := readEraseSearch(outputs[1+i].Bytes())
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

func readEraseSearch(output []byte) (found api.EraseSearch, listed []segment.Erased, err error) {
	if err = json.Unmarshal(output, &found); err == nil {
		listed, err = segment.DecodeErased(found.Listed, math.MaxInt64)
	}
	return found, listed, err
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
