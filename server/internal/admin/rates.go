package admin

import (
	"fmt"
	"math"
	"net/url"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/store/timeline"
)

// counted adds a counter and its rate (API-09).
func counted(o object, name string, now, before uint64, span int64) {
	o[name] = now
	o[name+"_details"] = object{"rate": monitor.Rate(now, before, span)}
}

// level adds a gauge and its rate of change.
func level(o object, name string, now, before int, span int64) {
	o[name] = now
	rate := 0.0
	if span > 0 {
		rate = float64(now-before) * 1000 / float64(span)
	}
	o[name+"_details"] = object{"rate": rate}
}

// addCounts adds the counters of deliveries and acknowledgements.
func addCounts(o object, now, before queue.Counts, span int64) {
	counted(o, "deliver", now.Delivered, before.Delivered, span)
	counted(o, "deliver_no_ack", now.DeliveredSettled, before.DeliveredSettled, span)
	counted(o, "get", now.Got, before.Got, span)
	counted(o, "get_no_ack", now.GotSettled, before.GotSettled, span)
	counted(o, "get_empty", now.GotNothing, before.GotNothing, span)
	all := func(n *queue.Counts) uint64 { return n.Delivered + n.DeliveredSettled + n.Got + n.GotSettled }
	counted(o, "deliver_get", all(&now), all(&before), span)
	counted(o, "redeliver", now.Redelivered, before.Redelivered, span)
	counted(o, "ack", now.Acked, before.Acked, span)
}

// messageStats returns the message_stats of virtual hosts.
func (r *request) messageStats(t *monitor.Trend) object {
	o := object{}
	now, before := &t.Now.Published, &t.Before.Published
	counted(o, "publish", now.Messages, before.Messages, t.Span)
	counted(o, "confirm", now.Confirmed, before.Confirmed, t.Span)
	counted(o, "return_unroutable", now.Returned, before.Returned, t.Span)
	counted(o, "drop_unroutable", now.Dropped, before.Dropped, t.Span)
	addCounts(o, t.Now.Counts, t.Before.Counts, t.Span)
	return r.overHosts(messageRates, t, o)
}

// queueTotals returns the message counts of virtual hosts, with samples for the group's time range.
func (r *request) queueTotals(group string, t *monitor.Trend) object {
	w := t.Now.Waiting
	o := objectOf(api.WaitingCounts{
		Delayed: w.Scheduled + w.Retrying, Scheduled: w.Scheduled, Retrying: w.Retrying, Parked: w.Parked, BlockedGroups: w.BlockedGroups,
	})
	waiting := w.Total() // has no history, so it does not count towards the rate
	level(o, "messages", t.Now.Ready+t.Now.Unsettled+waiting, t.Before.Ready+t.Before.Unsettled+waiting, t.Span)
	level(o, "messages_ready", t.Now.Ready, t.Before.Ready, t.Span)
	level(o, "messages_unacknowledged", t.Now.Unsettled, t.Before.Unsettled, t.Span)
	return r.overHosts(group, t, o)
}

// The groups of numbers for which a request can give a time range, as its parameters name them (API-09).
const (
	lengths      = "lengths"   // of queues
	messageRates = "msg_rates" // what is published, delivered and acknowledged
	dataRates    = "data_rates"
)

// mostSamples is how many steps a time range may have.
const mostSamples = 500

// rangesOf parses the time ranges of a request: GROUP_age is the length and GROUP_incr the step, in seconds. As in RabbitMQ, a range is
// ignored unless both are seconds or durations.
func rangesOf(query url.Values) (map[string]monitor.Range, error) {
	var ranges map[string]monitor.Range
	for _, group := range []string{lengths, messageRates, dataRates} {
		age, err := parseSeconds(query.Get(group + "_age"))
		step, err2 := parseSeconds(query.Get(group + "_incr"))
		if err != nil || err2 != nil {
			continue
		}
		if age <= 0 || step <= 0 || age/step > mostSamples || age > math.MaxInt32 {
			return nil, badRequest(fmt.Sprintf("Invalid range parameters: age %d, incr %d", age, step))
		}
		if ranges == nil {
			ranges = make(map[string]monitor.Range)
		}
		ranges[group] = monitor.Range{Age: time.Duration(age) * time.Second, Step: time.Duration(step) * time.Second}
	}
	return ranges, nil
}

// over adds samples to each counter of an exchange, channel or connection, if the request has a time range for their group. of identifies
// the object.
func (r *request) over(group, of string, o object) object {
	wanted, ok := r.ranges[group]
	if !ok {
		return o
	}
	var names []string
	for name := range o {
		if _, ok := o[name+"_details"]; ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	now := make([]int64, len(names))
	for i, name := range names {
		n, _ := numeric(o[name])
		now[i] = int64(n)
	}
	past := r.api.Monitor.Past(monitor.Numbers{Of: of, Now: now}, wanted)
	for i, name := range names {
		addSamples(o[name+"_details"].(object), past, i)
	}
	return o
}

// addSamples adds the samples of one number, newest first, with their average and average rate.
func addSamples(details object, past []monitor.Moment, number int) {
	samples := make([]object, len(past))
	sum := 0.0
	for i, m := range past {
		samples[i] = object{"sample": m.Numbers[number], "timestamp": m.At}
		sum += float64(m.Numbers[number])
	}
	details["samples"] = samples
	if n := len(past); n > 1 {
		first, last := past[n-1], past[0]
		details["avg"] = sum / float64(n)
		details["avg_rate"] = float64(last.Numbers[number]-first.Numbers[number]) * 1000 / float64(last.At-first.At)
	}
}

// recordedGauges and recordedCounters say how the timeline gives the API's numbers. "publish" differs between queues and virtual hosts.
var (
	recordedGauges = map[string]func(timeline.Depth) int64{
		"messages":                timeline.Depth.Messages,
		"messages_ready":          func(d timeline.Depth) int64 { return d.Ready },
		"messages_unacknowledged": func(d timeline.Depth) int64 { return d.Unacked },
	}
	recordedCounters = map[string][]timeline.Event{
		"confirm": {timeline.Confirmed}, "return_unroutable": {timeline.Returned}, "drop_unroutable": {timeline.Dropped},
		"deliver": {timeline.Delivered}, "deliver_no_ack": {timeline.DeliveredNoAck}, "get": {timeline.Got}, "get_no_ack": {timeline.GotNoAck},
		"deliver_get": {timeline.Delivered, timeline.DeliveredNoAck, timeline.Got, timeline.GotNoAck},
		"get_empty":   {timeline.GotNothing}, "redeliver": {timeline.Redelivered}, "ack": {timeline.Acked},
	}
)

// overQueue adds recorded samples to the numbers of a queue, if the request has a time range for their group.
func (r *request) overQueue(group string, q *monitor.Queue, o object) object {
	return r.addRecorded(group, o, timeline.Entered, func(age time.Duration) (*timeline.History, error) { return r.api.Monitor.QueueHistory(q, age) })
}

// overHosts is overQueue for virtual hosts.
func (r *request) overHosts(group string, t *monitor.Trend, o object) object {
	return r.addRecorded(group, o, timeline.Published, func(age time.Duration) (*timeline.History, error) { return r.api.Monitor.TrendHistory(t, age) })
}

func (r *request) addRecorded(group string, o object, publish timeline.Event, read func(age time.Duration) (*timeline.History, error)) object {
	wanted, ok := r.ranges[group]
	if !ok {
		return o
	}
	past, err := read(wanted.Age + timeline.Interval*time.Millisecond)
	if err != nil {
		return o // the current numbers are still right
	}
	times := sampleTimes(past, wanted)
	depths, events := make([]timeline.Depth, len(times)), make([]timeline.Events, len(times))
	for i, t := range times {
		if i == 0 {
			t = past.Now // as in RabbitMQ, the newest sample is the current value
		}
		depths[i], events[i] = past.At(t)
	}
	add := func(name string, value func(i int) int64) {
		if details, ok := o[name+"_details"].(object); ok {
			moments := make([]monitor.Moment, len(times))
			for i, t := range times {
				moments[i] = monitor.Moment{At: t, Numbers: []int64{value(i)}}
			}
			addSamples(details, moments, 0)
		}
	}
	addCounter := func(name string, kinds ...timeline.Event) {
		total := func(i int) (n int64) {
			for _, kind := range kinds {
				n += events[i][kind]
			}
			return n
		}
		// The samples end at the counter's value. If a restart has reset the counter within the range, they begin at 0 instead.
		current, _ := numeric(o[name])
		offset := max(int64(current)-total(0), -total(len(times)-1))
		add(name, func(i int) int64 { return total(i) + offset })
	}
	for name, of := range recordedGauges {
		add(name, func(i int) int64 { return of(depths[i]) })
	}
	for name, kinds := range recordedCounters {
		addCounter(name, kinds...)
	}
	addCounter("publish", publish)
	return o
}

// sampleTimes returns the times of a range's samples, newest first. Before its history begins, only an empty queue is taken to have been
// the same.
func sampleTimes(past *timeline.History, over monitor.Range) []int64 {
	newest, step := past.Now-past.Now%timeline.Interval, over.Step.Milliseconds()
	oldest := newest - over.Age.Milliseconds()
	if first, _ := past.At(past.Begin - 1); first != (timeline.Depth{}) {
		oldest = max(oldest, past.Begin-step)
	}
	times := []int64{newest}
	for t := newest - step; t >= oldest; t -= step {
		times = append(times, t)
	}
	return times
}
