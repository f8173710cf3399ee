package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// own returns the answer of this API's group, or the first if that is missing.
func own[T any](r *request, all []answerFrom[T]) int {
	return max(0, slices.IndexFunc(all, func(a answerFrom[T]) bool { return a.group == r.api.Group }))
}

// sum adds two decoded values: numbers, and objects and lists of them. Other values, and the times of samples, are those of a.
func sum(a, b any) any {
	switch x := a.(type) {
	case nil:
		return b
	case json.Number:
		y, _ := b.(json.Number)
		m, errX := x.Int64()
		n, errY := y.Int64()
		if errX == nil && errY == nil {
			return json.Number(strconv.FormatInt(m+n, 10))
		}
		u, _ := x.Float64()
		v, _ := y.Float64()
		return json.Number(strconv.FormatFloat(u+v, 'f', -1, 64))
	case object:
		y, _ := b.(object)
		for name, v := range y {
			if name != "timestamp" {
				x[name] = sum(x[name], v)
			}
		}
	case []any: // samples, newest first; the sum is known only as far back as both are
		y, _ := b.([]any)
		x = x[:min(len(x), len(y))]
		for i := range x {
			x[i] = sum(x[i], y[i])
		}
		return x
	}
	return a
}

// addFields adds the named fields that both objects have.
func addFields(to, from object, names ...string) {
	for _, name := range names {
		if to[name] != nil && from[name] != nil {
			to[name] = sum(to[name], from[name])
		}
	}
}

// overviewTotals are the sections of the overview in which every number is summed, even one that only a newer node reports.
var overviewTotals = []string{"message_stats", "queue_totals", "object_totals", "churn_rates"}

func mergeOverview(r *request, all []answerFrom[object]) (any, error) {
	base := all[own(r, all)]
	for _, a := range all {
		if a.group != base.group {
			addFields(base.body, a.body, overviewTotals...)
		}
	}
	if base.body["millrace_history"] != nil {
		base.body["millrace_history"] = objectOf(shortestHistory(all))
	}
	if worst := worstBackup(all); worst != nil {
		if len(r.missing) > 0 { // their last records may not be uploaded
			worst.Problem = cmp.Or(worst.Problem, unavailable(r.missing))
		}
		base.body["millrace_backup"] = api.As[object](worst.At(time.UnixMilli(r.api.Broker.Now())))
	}
	return base.body, nil
}

// shortestHistory merges the reach of the groups' overviews. The times have one format, so they compare as text.
func shortestHistory(all []answerFrom[object]) (h api.HistoryReach) {
	for _, a := range all {
		one := api.As[api.HistoryReach](a.body["millrace_history"])
		h = api.HistoryReach{Messages: max(h.Messages, one.Messages), Undo: max(h.Undo, one.Undo), Audit: max(h.Audit, one.Audit)}
	}
	return h
}

// worstBackup merges the continuous backups of the groups' overviews. It returns nil if none has one.
func worstBackup(all []answerFrom[object]) (worst *api.BackupStatus) {
	var without []int
	for _, a := range all {
		switch s := api.As[*api.BackupStatus](a.body["millrace_backup"]); {
		case s == nil:
			without = append(without, a.group)
		case worst == nil:
			worst = s
		default:
			worst.Add(s)
		}
	}
	if worst != nil && len(without) > 0 {
		worst.Stopped, worst.Problem = true, fmt.Sprintf("the leader of group %d runs without --backup-to", without[0])
	}
	return worst
}

// mergeNodes describes each node that leads a group as its own brokers see it.
func mergeNodes(r *request, all []answerFrom[[]object]) (any, error) {
	counts := []string{"sockets_used"}
	for name := range churnRates(r.api.Monitor.Churn()) {
		counts = append(counts, name)
	}
	leaders := make(map[string]object)
	for _, a := range all {
		for _, o := range a.body[:min(1, len(a.body))] {
			if name := fmt.Sprint(o["name"]); leaders[name] == nil {
				leaders[name] = o
			} else {
				addFields(leaders[name], o, counts...)
			}
		}
	}
	nodes := all[own(r, all)].body
	for i, o := range nodes {
		if detailed := leaders[fmt.Sprint(o["name"])]; detailed != nil {
			nodes[i] = detailed
		}
	}
	name, one := r.names["node"]
	if !one {
		r.completeNodes(nodes...)
		return nodes, nil
	}
	if i := slices.IndexFunc(nodes, func(o object) bool { return o["name"] == name }); i >= 0 {
		r.completeNodes(nodes[i])
		return nodes[i], nil
	}
	return nil, notFound
}

// mergeLogins adds up the counts of the groups that a node leads.
func mergeLogins(r *request, all []answerFrom[[]object]) (any, error) {
	rows, known := []object{}, make(map[string]object)
	for _, a := range all {
		for _, o := range a.body {
			if key := fmt.Sprintf("%q %q %q", o["protocol"], o["remote_address"], o["username"]); known[key] == nil {
				rows, known[key] = append(rows, o), o
			} else {
				addFields(known[key], o, "auth_attempts", "auth_attempts_failed", "auth_attempts_succeeded")
			}
		}
	}
	if strings.HasSuffix(r.path, "/source") {
		return listingOf(rows, "remote_address"), nil
	}
	return rows, nil
}

// mergeAttention lists a finding once if several groups report it, as they do for their nodes.
func mergeAttention(r *request, all []answerFrom[[]object]) (any, error) {
	found, seen := []object{}, make(map[api.Finding]bool)
	for _, group := range r.missing {
		f := monitor.MissingGroupFinding(group)
		f.Group = &group
		found = append(found, objectOf(f))
	}
	for _, a := range all {
		for _, o := range a.body {
			f := api.As[api.Finding](o)
			key := api.Finding{Kind: f.Kind, Node: f.Node, VHost: f.VHost, Queue: f.Queue, Bridge: f.Bridge, Text: f.Text}
			switch f.Kind {
			case monitor.LowMemory, monitor.DiskFills, monitor.ColdFailing, monitor.TimeAhead: // each group has measured at another moment
				key.Text = ""
			}
			if !seen[key] {
				found, seen[key] = append(found, o), true
			}
		}
	}
	slices.SortStableFunc(found, func(a, b object) int { return compare(b["urgent"], a["urgent"]) })
	return found, nil
}

func mergeAlarms(r *request, all []answerFrom[[]object]) (any, error) {
	var alarms []object
	for _, a := range all {
		for _, o := range a.body {
			if !slices.ContainsFunc(alarms, func(p object) bool { return p["node"] == o["node"] && p["resource"] == o["resource"] }) {
				alarms = append(alarms, o)
			}
		}
	}
	return r.reportAlarms(alarms)
}

// mergeChecks fails a health check if any group does.
func mergeChecks(r *request, all []answerFrom[object]) (any, error) {
	for _, a := range all {
		if a.body["status"] != "ok" {
			return unhealthy(fmt.Sprint(a.body["reason"]), a.body)
		}
	}
	return checkFine(r)
}

// mergeExport adds the contents of all virtual hosts to this group's copy of the directory.
func mergeExport(r *request) (any, error) {
	s := r.api.Broker.Access()
	all, err := gather[map[string][]json.RawMessage](r, r.wholeQuery())
	if err != nil {
		return nil, err
	}
	if len(r.missing) > 0 {
		return nil, r.errMissing()
	}
	e := r.exportDirectory(s)
	for _, list := range contentLists {
		byHost := make(map[string][]json.RawMessage)
		for _, a := range all {
			for _, item := range a.body[list] {
				var in struct {
					VHost string `json:"vhost"`
				}
				if json.Unmarshal(item, &in) != nil {
					return nil, errCutOff
				}
				byHost[in.VHost] = append(byHost[in.VHost], item)
			}
		}
		items := []json.RawMessage{}
		for v := range s.VHosts() { // leaves out a virtual host that was created meanwhile
			items = append(items, byHost[v.Name]...)
		}
		e[list] = items
	}
	return object(e), nil
}

// cursorBits is how many bits of a merged list's cursor are a record number. The others are its group. The sum stays exact in JavaScript.
const cursorBits = 47

// mergeTransactions lists the transactions group by group, since record numbers order them only within one.
func mergeTransactions(r *request) (any, error) {
	after, badAfter := wholeNumber(r.URL.Query(), "after", 0)
	count, badCount := wholeNumber(r.URL.Query(), "count", defaultTransactions)
	if err := cmp.Or(badAfter, badCount); err != nil {
		return nil, err
	}
	all, err := gather[api.TransactionList](r, func(group int) url.Values {
		query := r.URL.Query()
		query.Set("after", strconv.FormatInt(max(0, after-int64(group)<<cursorBits), 10))
		return query
	})
	if err != nil {
		return nil, err
	}
	list := api.TransactionList{Items: []api.Transaction{}}
	var last uint64
	for _, a := range all {
		taken := list.Add(&a.body, int(count))
		if len(taken) > 0 {
			last = uint64(a.group)<<cursorBits | taken[len(taken)-1].Record
		}
		if a.body.Next != 0 || len(taken) < len(a.body.Items) {
			list.Next = last
		}
	}
	return list, nil
}

func mergeCharts(r *request) (any, error) {
	if r.URL.Query().Get("at") != "" {
		return r.mergeDeepest()
	}
	all, err := gather[api.Chart](r, r.wholeQuery())
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(all, func(a answerFrom[api.Chart]) bool { return !a.body.Complete() }) {
		return nil, errCutOff
	}
	// The longest history has the longest step, and all the points that are needed.
	base := slices.MaxFunc(all, func(a, b answerFrom[api.Chart]) int {
		return cmp.Or(cmp.Compare(a.body.Step, b.body.Step), cmp.Compare(len(a.body.Times), len(b.body.Times)))
	})
	c := &base.body
	for _, a := range all {
		if a.group != base.group {
			c.Add(&a.body)
		}
	}
	slices.SortStableFunc(c.Marks, func(a, b api.ChartMark) int { return cmp.Compare(a.At, b.At) })
	return c, nil
}

func (r *request) mergeDeepest() (any, error) {
	all, err := gather[struct {
		At     int64
		Queues []api.QueueDepth
	}](r, r.wholeQuery())
	if err != nil {
		return nil, err
	}
	queues := []api.QueueDepth{}
	for _, a := range all {
		queues = append(queues, a.body.Queues...)
	}
	slices.SortStableFunc(queues, func(a, b api.QueueDepth) int {
		return cmp.Or(cmp.Compare(b.Ready+b.Unacked+b.Waiting, a.Ready+a.Unacked+a.Waiting), cmp.Compare(a.VHost, b.VHost))
	})
	return object{"at": all[0].body.At, "queues": queues[:min(len(queues), deepestListed)]}, nil
}
