package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// The rate of an outage is that since its start, within these bounds. It comes from the times in the log, so it needs no samples.
const (
	shortestRatePeriod = 10 * time.Second
	longestRatePeriod  = 10 * time.Minute
)

// longestForecast keeps a slow rate from overflowing a duration.
const longestForecast = 100 * 365 * 24 * time.Hour

// ColdTier is the part of a monitor that looks at the uploads and the readers of cold messages. It makes no request to the target.
type ColdTier struct {
	m           *Monitor
	otherGroups func(period time.Duration) store.Filling // nil on a single node
}

// WatchOtherGroups sets the source for the other logs on this node's disk. Call it before the monitor is shared.
func (t *ColdTier) WatchOtherGroups(filling func(period time.Duration) store.Filling) {
	t.otherGroups = filling
}

// ColdProblems is the work of the cold tier that fails or hangs.
type ColdProblems struct {
	Storing, Reading []tiering.Problem
}

// Problems returns those of the virtual hosts that pass.
func (t *ColdTier) Problems(pass func(vhost string) bool) (c ColdProblems) {
	for _, p := range t.m.broker.Tier.Problems() {
		switch {
		case !pass(p.VHost):
		case p.Kind == tiering.Reading:
			c.Reading = append(c.Reading, p)
		default:
			c.Storing = append(c.Storing, p)
		}
	}
	return c
}

func everyHost(string) bool { return true }

// Outage is the forecast for this node's disk while streams cannot upload.
type Outage struct {
	Pending int64         // bytes that wait for their upload, in all groups of the node
	Fills   bool          // false if the disk is not filling
	Left    time.Duration // until publishers are blocked
}

// Outage returns nil unless a stream has a problem with storing.
func (t *ColdTier) Outage(n Node) *Outage {
	failing := t.Problems(everyHost).Storing
	if len(failing) == 0 {
		return nil
	}
	began := slices.MinFunc(failing, func(a, b tiering.Problem) int { return a.Since.Compare(b.Since) }).Since
	period := min(max(time.Since(began), shortestRatePeriod), longestRatePeriod)
	f := t.m.broker.Filling(period)
	if t.otherGroups != nil {
		f.Add(t.otherGroups(period))
	}
	rate := float64(f.Recent) / period.Seconds()
	if left, ok := t.m.sampledDiskLeft(n); ok && left > 0 { // something else may fill the disk faster
		rate = max(rate, float64(n.DiskFree-n.DiskFreeLimit)/left.Seconds())
	}
	o, room := &Outage{Pending: f.Pending}, float64(max(t.m.broker.RoomForPublishers()+f.Yields, 0))
	if o.Fills = room == 0 || room < rate*longestForecast.Seconds(); o.Fills && room > 0 {
		o.Left = time.Duration(room / rate * float64(time.Second))
	}
	return o
}

// hiddenCause replaces a cause for users who may not see the machine. It may name the target and its hosts.
const hiddenCause = "an administrator can see the cause"

// findings reports paused readers, and streams that cannot store.
func (t *ColdTier) findings(pass func(vhost string) bool, machine bool) []Finding {
	c := t.Problems(pass)
	found := pausedReaders(c.Reading, machine)
	if len(c.Storing) == 0 {
		return found
	}
	first := c.Storing[0]
	streams := fmt.Sprintf("stream %q in vhost %q", first.Queue, first.VHost)
	if len(c.Storing) > 1 {
		streams += " and others"
	}
	f := Finding{
		Kind: ColdFailing, Text: fmt.Sprintf("old messages of %s cannot be moved to the target, or expire there", streams),
		Advice: "fix the cause, or check the network to the target; the broker retries by itself. " +
			"To gain time, add disk space or slow down the publishers",
	}
	if !machine {
		f.Text += "; " + hiddenCause
		return append(found, f)
	}
	if o := t.Outage(t.m.Node()); o != nil { // unless it has just ended
		forecast := "the disk is not filling at present"
		if f.Urgent = o.Fills && o.Left < time.Hour; o.Fills {
			forecast = fmt.Sprintf("the disk will be full in %v at the current rate", units.RoundDuration(o.Left.Round(time.Second)))
		}
		f.Text += fmt.Sprintf("; %s not uploaded, and %s", units.RoundSize(o.Pending), forecast)
	}
	f.Text += "; cause: " + first.Text
	return append(found, f)
}

// pausedReaders has one finding for the readers of a stream that share a cause.
func pausedReaders(problems []tiering.Problem, withCause bool) (found []Finding) {
	type key struct{ vhost, queue, cause string }
	var order []key
	readers := make(map[key][]tiering.Problem)
	for _, p := range problems {
		k := key{p.VHost, p.Queue, hiddenCause}
		if withCause {
			k.cause = "cause: " + p.Text
		}
		if readers[k] = append(readers[k], p); len(readers[k]) == 1 {
			order = append(order, k)
		}
	}
	for _, k := range order {
		first, who := readers[k][0], "a consumer is"
		if n := len(readers[k]); n > 1 {
			who = fmt.Sprintf("consumer %q and %d more are", first.Consumer, n-1)
		} else if first.Consumer != "" {
			who = fmt.Sprintf("consumer %q is", first.Consumer)
		}
		found = append(found, Finding{
			Kind: ColdReaderPaused, Urgent: true, VHost: k.vhost, Queue: k.queue,
			Text: fmt.Sprintf("%s paused, because cold messages cannot be read from the target; %s", who, k.cause),
			Advice: "check the network to the target; the broker retries by itself. If an object is missing or damaged, restore it, " +
				"for example from the bucket's versions, or restart the consumer after the named offsets",
		})
	}
	return some(found)
}
