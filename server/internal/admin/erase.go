package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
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
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// eraseRequest is a response that searches for messages and erases them. The response is one JSON line, sent after a search that may be slow.
type eraseRequest struct {
	Text           any        `json:"text,omitzero"` // a phrase, or a list of them
	Select         url.Values `json:"select"`
	Count          *int64     `json:"count,omitzero"`
	IncludeGuesses bool       `json:"include_guesses,omitzero"`
	DryRun         bool       `json:"dry_run"`
	// Only groups send each other these two: see [logquery.Query.Linked].
	Linked     map[int][]byte `json:"linked,omitzero"`
	OnlyLinked bool           `json:"only_linked,omitzero"`

	query  *logquery.Query
	groups []int  // to select in; nil is this one, without asking others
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
	e := &eraseRequest{Text: b.fields["text"], Select: url.Values{}, IncludeGuesses: b.flag("include_guesses", false), DryRun: b.flag("dry_run", r.stage == 0)}
	fields := []string{"text", "select", "count", "include_guesses", "dry_run"}
	if isPart(r.Request) {
		fields, e.OnlyLinked = append(fields, "linked", "only_linked"), b.flag("only_linked", false)
		linked, _ := json.Marshal(b.fields["linked"]) // it has just been decoded
		if err := json.Unmarshal(linked, &e.Linked); err != nil {
			return nil, badRequest("linked: " + err.Error())
		}
	}
	phrases := b.texts("text")
	isBad := func(text string) bool { return strings.TrimSpace(text) == "" || strings.ContainsRune(text, 0) }
	if unknown := b.unknown(fields...); len(unknown) > 0 {
		return nil, badRequest(fmt.Sprintf("unknown field %.100q", unknown[0]))
	} else if _, given := b.fields["text"]; given && (len(phrases) == 0 || slices.ContainsFunc(phrases, isBad)) {
		return nil, badRequest("the text is empty, or contains a NUL character")
	}
	if b.has("count") {
		e.Count = new(b.number("count", 0))
	}
	filters, selects := b.nested("select"), len(phrases) > 0 || e.OnlyLinked
	known := logquery.New(logquery.Erasable).Flags()
	for name := range filters.fields {
		values := filters.texts(name)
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
	e.query.Scope, e.query.Phrases, e.query.Linked, e.query.OnlyLinked = logquery.WholeLog, phrases, e.Linked, e.OnlyLinked
	if r.api.hasGroups() && !isPart(r.Request) {
		e.groups = []int{r.api.Group} // its messages may have copies in the others
	}
	return e, nil
}

// texts reads a text, or a list of texts.
func (b *body) texts(name string) []string {
	if text, ok := b.fields[name].(string); ok {
		return []string{text}
	}
	return b.list(name)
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
		answer.Digest, answer.Linked = 0, nil
	}
	return out.send(answer)
}

func (e *eraseRequest) run(ctx context.Context, r *request) (*api.Erase, error) {
	answer := &api.Erase{DryRun: e.DryRun, Erasures: []api.Erasure{}}
	answer.Shown, answer.Guesses, answer.Doubts = []api.ErasedRecord{}, []api.ErasedRecord{}, []string{}
	answer.Places, answer.Queued = []api.ErasedPlace{}, []api.ErasedPlace{}
	run := e.here
	if e.groups != nil {
		run = e.inGroups
	}
	if err := run(ctx, r, answer); err != nil {
		return nil, err
	}
	if r.api.ErasedInBackup != nil {
		answer.BackupExpires, answer.OutOfReach = r.api.ErasedInBackup(time.Now().UTC().Truncate(time.Second))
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

// here erases the messages of this group. Without any it still logs an erasure, which removes what reused files have of former messages.
func (e *eraseRequest) here(ctx context.Context, r *request, answer *api.Erase) error {
	found, err := e.search(ctx, r)
	if err != nil {
		return err
	}
	if isPart(r.Request) { // another group may know the names
		answer.Unknown = found.Unknown
	} else if err := checkNames(found.Unknown, found.Elsewhere); err != nil {
		return err
	}
	found.describe(r, e.DryRun)
	answer.Add(&found.Erasable)
	all := found.listed.With(found.gone).All()
	if answer.Digest = digestOf(found.listed.All()); e.DryRun && isPart(r.Request) {
		answer.Linked = map[int][]byte{r.api.Group: segment.AppendErased(nil, all)}
		maps.Copy(answer.Linked, found.Abroad)
	}
	if err := cmp.Or(e.check(found.Messages, answer.Digest), r.rights.check()); err != nil || e.DryRun {
		return err
	}
	record, err := r.api.Broker.Eraser.EraseWithCold(ctx, all, found.ColdHosts, segment.LSN(found.Last), r.author())
	answer.Erasures = append(answer.Erasures, api.Erasure{Group: r.api.Group, Record: uint64(record)})
	if err == nil {
		answer.Doubts = append(answer.Doubts, r.deleteFileStreams(found.FileStreams)...)
	}
	return err
}

// fileStreams yields those of some streams that still exist.
func (r *request) fileStreams(ids []uint64) iter.Seq2[*state.Host, *queue.Queue] {
	return func(yield func(*state.Host, *queue.Queue) bool) {
		for _, h := range r.api.Broker.Hosts() {
			for _, id := range ids {
				if q := h.QueueWithID(segment.QueueID(id)); q != nil && !yield(h, q) {
					return
				}
			}
		}
	}
}

// deleteFileStreams returns a doubt for each stream that stays. Like the rest of an erasure, it needs no permission in the virtual host.
func (r *request) deleteFileStreams(ids []uint64) (doubts []string) {
	for h, q := range r.fileStreams(ids) {
		permits := access.NewUnlimited(r.api.Broker.Control(), r.user.In(h.Name))
		c := &topology.Caller{Host: r.api.Broker.In(h), Permits: permits, Owner: nobody{}, Peer: r.client.Peer, Plan: r.planNumber}
		if _, err := c.DeleteQueueWithin(q.Name, topology.Conditions{}, topology.Bound{Queue: q.ID, Messages: math.MaxInt}); err != nil {
			doubts = append(doubts, fmt.Sprintf("stream %s still has the name of an erased file, so delete it: %v", q.Name, err))
		}
	}
	return doubts
}

// erasable is what the members of a group have found.
type erasable struct {
	*api.EraseSearch // the leader's, with the counts of all
	listed, guessed  *erasure.Set
	gone             []segment.Erased
}

// search asks every member of the group, because each compacts its own files: one may have a message that the leader no longer has.
func (e *eraseRequest) search(ctx context.Context, r *request) (*erasable, error) {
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
		return nil, badRequest(err.Error() + "; see 'millrace erase --help'")
	} else if err != nil {
		return nil, queryFailure(ctx, err)
	}
	searching.Wait()
	found, err := readEraseSearch(answers[0])
	if err != nil {
		return nil, err
	}
	for i, m := range others {
		found.addMember(m.Node, answers[1+i])
	}
	found.count(e.IncludeGuesses)
	return found, nil
}

func readEraseSearch(answer *api.EraseSearch) (*erasable, error) {
	if answer == nil {
		return nil, logquery.CutOff
	}
	listed, err := segment.DecodeErased(answer.Listed, math.MaxInt64)
	guessed, guessedErr := segment.DecodeErased(answer.Guesses.Listed, math.MaxInt64)
	gone, goneErr := segment.DecodeErased(answer.Gone, math.MaxInt64)
	var none *erasure.Set
	return &erasable{answer, none.With(listed), none.With(guessed), gone}, cmp.Or(err, guessedErr, goneErr)
}

// addMember adds what another member has found. Its answer may be nil.
func (f *erasable) addMember(node string, answer *api.EraseSearch) {
	theirs, err := readEraseSearch(answer)
	if err != nil {
		f.Doubts = append(f.Doubts, fmt.Sprintf("node %s could not be searched, and may have older messages than the others; repeat the command when it is back", node))
		return
	}
	if len(f.Doubts) == 0 {
		f.Doubts = theirs.Doubts
	}
	if len(f.Blind) == 0 && theirs.BlindFrom < f.CompleteFrom { // the leader has seen all about the later ones
		f.Blind = theirs.Blind
	}
	searched := segment.Range{From: 1, To: segment.LSN(f.Last)}
	f.listed, f.guessed = f.listed.With(theirs.listed.Within(searched)), f.guessed.With(theirs.guessed.Within(searched))
	f.gone = append(f.gone, slices.DeleteFunc(theirs.gone, func(e segment.Erased) bool { return e.LSN > searched.To })...)
}

// count completes the numbers once all members have answered.
func (f *erasable) count(includeGuesses bool) {
	withGuesses := f.listed.With(f.guessed.All())
	f.Elsewhere, f.Guessed = f.listed.Messages()-f.Messages, withGuesses.Messages()-f.listed.Messages()
	f.Erasable.Guesses, f.Doubts = f.Guesses.Shown, append(f.Doubts, f.Blind...)
	if includeGuesses {
		f.listed, f.Places, f.Batched = withGuesses, append(f.Places, f.Guesses.Places...), f.Batched+f.Guesses.Batched
		if f.ColdHosts == nil {
			f.ColdHosts = map[uint64]uint32{}
		}
		maps.Copy(f.ColdHosts, f.Guesses.ColdHosts)
	}
	f.gone = slices.DeleteFunc(f.gone, func(e segment.Erased) bool { return len(e.Offsets) == 0 && len(f.listed.Find(e.LSN)) > 0 })
	f.Messages = f.listed.Messages()
	f.Originals = f.listed.With(f.gone).Messages() - f.Messages
}

// describe adds what only the broker knows. Only a dry run keeps the matches, so that no result has an erased text.
func (f *erasable) describe(r *request, dryRun bool) {
	if !dryRun {
		f.NearMatches = nil
	}
	records, waiting := map[segment.LSN]*api.ErasedRecord{}, map[segment.LSN]bool{}
	for _, shown := range [][]api.ErasedRecord{f.Shown, f.Erasable.Guesses} {
		for i := range shown {
			if shown[i].Group, records[segment.LSN(shown[i].LSN)] = r.api.Group, &shown[i]; !dryRun {
				shown[i].Matches = nil
			}
		}
	}
	for _, h := range r.api.Broker.Hosts() {
		for name, queued := range h.QueuedAmong(f.listed.All()) {
			f.Queued = append(f.Queued, api.ErasedPlace{VHost: h.Name, Queue: name, Messages: len(queued)})
			for _, lsn := range queued {
				if record := records[lsn]; record != nil && dryRun && len(record.WaitsIn) < api.ErasedShown {
					record.WaitsIn = append(record.WaitsIn, name)
				}
				waiting[lsn] = true
			}
		}
	}
	for _, record := range records {
		slices.Sort(record.WaitsIn)
	}
	f.Waiting = len(waiting)
	for h, q := range r.fileStreams(f.FileStreams) {
		f.Streams = append(f.Streams, api.ErasedPlace{VHost: h.Name, Queue: q.Name})
	}
}

func listErasures(r *request) (any, error) {
	if _, err := r.groupOfLog(); err != nil {
		return nil, err
	}
	all := []api.Erasure{}
	for _, u := range r.api.Broker.Eraser.Unfinished() {
		e := api.Erasure{Group: r.api.Group, Record: uint64(u.Record), InFlight: u.InFlight}
		for _, h := range u.Holders {
			e.Holders = append(e.Holders, api.Holder{Node: cmp.Or(h.Node, r.cluster().Node), What: h.What, Stuck: h.Stuck})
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
