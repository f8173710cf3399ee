package admin

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// rescue gives unroutable messages to the queues that they reach now.
func rescue(r *request, p *plan.Plan) error {
	c, b, err := r.restorerAndBody()
	if err != nil {
		return err
	}
	var answer api.Rescue
	asked, err := r.rescueRequest(p, b, &answer.Undecoded)
	if err != nil {
		return err
	}
	rescued := func() {}
	if vh, leads := c.Host.Leader().(*broker.VHost); leads && !p.DryRun {
		asked.Found, rescued = vh.CountRescue()
	}
	found, err := c.Rescue(asked)
	if err != nil {
		return err
	}
	rescued()
	p.Title = "Rescue unroutable messages"
	answer.Queues, answer.Left, answer.Forbidden, answer.Withheld = map[string]int{}, found.Left, found.Forbidden, found.Withheld
	answer.DryRun, answer.NoDryRun, answer.BeforeSubscription = p.DryRun, found.NoDryRun, found.BeforeSubscription
	if answer.Gap = r.gapAfter(c, asked.From); answer.Gap != nil {
		selected := b.selection("select")
		answer.Gap.NoStart = !b.has("from") && !selected.Has("since") && !selected.Has("from")
	}
	for _, q := range slices.SortedFunc(maps.Keys(found.Forecasts), func(a, b *queue.Queue) int { return cmp.Compare(a.Name, b.Name) }) {
		f := found.Forecasts[q]
		addSideEffects(&answer.Restore, f)
		answer.Queues[q.Name] = f.Staying
		answer.Expired += f.Expired
		answer.Replaced += f.Replaced
		answer.OverLimit += f.NoRoom
		describeRescueInto(stepsFor(p, c.Host.Name, q.Name, q.ID), f)
		if len(p.Samples) == 0 {
			r.sampleRestored(p, q.Name, found.ByQueue[q])
		}
	}
	describeUnrescued(stepsFor(p, c.Host.Name, "", ""), found, answer.Gap)
	// Without a selection, the other unroutable messages are not what was asked for.
	p.Incomplete = !p.DryRun && (found.Forbidden+found.Withheld > 0 || b.has("select") && found.Left > 0)
	r.leave(p, int(answer.Undecoded.Bodies), "left out", "the filter cannot decode the body")
	return p.SetAnswer(answer)
}

// rescueRequest reads which messages a rescue is for, and adds those filters to the plan.
func (r *request) rescueRequest(p *plan.Plan, b *body, undecoded *api.Undecoded) (asked topology.RescueRequest, err error) {
	matcher := func(field, noun string) func([]byte, bool) bool {
		given, wanted := b.has(field), b.text(field)
		if asked.Named = asked.Named || given; given {
			p.Filters = append(p.Filters, fmt.Sprintf("%s %.256q", noun, wanted))
		}
		asTopic := strings.ReplaceAll(wanted, "/", ".")
		return func(name []byte, mayBeTopic bool) bool {
			return !given || string(name) == wanted || mayBeTopic && string(name) == asTopic
		}
	}
	ofExchange, ofKey := matcher("exchange", "exchange"), matcher("routing_key", "routing key")
	asked.Wanted = func(exchange, key []byte) bool {
		return ofExchange(exchange, false) && ofKey(key, r.isMQTTExchange(string(exchange)))
	}
	if asked.From = b.record("from", 1); asked.From > 1 {
		p.Filters = append(p.Filters, fmt.Sprint("from record ", asked.From))
	}
	asked.Force, asked.DryRun = b.flag("force", false), p.DryRun
	selection := b.selection("select")
	if b.fault != nil {
		return asked, b.fault
	}
	asked.Selected = func(lsn segment.LSN) bool { return lsn <= p.UpTo }
	if selection != nil {
		selection.Del("unroutable") // as the title says
		p.Filters = append(p.Filters, selectionFilters(selection)...)
		var listed *roaring64.Bitmap
		listed, err = r.listUnroutable(selection, undecoded)
		asked.Named = asked.Named || selection.Has("exchange") || selection.Has("key")
		asked.Selected = func(lsn segment.LSN) bool { return lsn <= p.UpTo && listed.Contains(uint64(lsn)) }
	}
	asked.Filters = strings.Join(p.Filters, ", ")
	return asked, err
}

// listUnroutable returns the records of the unroutable messages that the log's list shows for a selection, in the path's virtual host.
// It counts the bodies that the selection could not read.
func (r *request) listUnroutable(selection url.Values, undecoded *api.Undecoded) (*roaring64.Bitmap, error) {
	if r.api.LogTool == nil {
		return nil, notFound
	}
	flags := maps.Clone(selection)
	flags.Set("vhost", r.names["vhost"])
	flags.Set("unroutable", "true")
	r.warnings = selector.Doubts(flags.Get("selector"))
	q, err := parseQuery(logquery.Plan, flags)
	if err != nil {
		return nil, err
	}
	q.Scope = logquery.WholeLog
	listed := roaring64.New()
	err = r.api.runLogTool(r.Context(), q, func(f logquery.Frame) error {
		if f.Planned != nil {
			undecoded.Add(f.Planned.Undecoded)
		}
		for _, m := range f.Send {
			listed.Add(m.LSN)
		}
		return nil
	})
	if err != nil {
		return nil, queryFailure(r.Context(), err)
	}
	return listed, nil
}

func describeRescueInto(s restoreSteps, f *past.Forecast) {
	s.add(api.Sends, f.Staying, "message", "rescued", "into "+s.queue()).Bytes = f.StayingBytes
	s.lose(f.Expired, "further message", "expired", "at once in "+s.queue(), "expire")
	s.lose(f.NoRoom, "further message", "dropped", "by the length limit of "+s.queue()+" unless consumers take them", "drop")
	s.lose(f.Replaced, "further message", "replaced", "at once by newer last values in "+s.queue(), "replace")
	var effects api.Restore
	addSideEffects(&effects, f)
	s.sideEffects(&effects)
}

func describeUnrescued(s restoreSteps, found *past.Unroutable, gap *api.HistoryGap) {
	s.add(api.Skips, found.Left-found.Forbidden-found.Withheld, "message", "left unroutable", "")
	s.skip(found.Forbidden, "message", "you have no read permission for their exchange or topic")
	s.skip(found.Withheld, "message", "another user has redeclared their deleted queue or exchange (force delivers them)")
	s.count(found.BeforeSubscription, "MQTT clients that subscribed later do not get %s; name an exchange or a key to include them.")
	if gap != nil {
		s.Notef("%s.", capitalized(gap.String()))
	}
}
