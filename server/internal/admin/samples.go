package admin

import (
	"time"

	"github.com/millrace-mq/millrace/server/internal/monitor"
	"github.com/millrace-mq/millrace/server/internal/timeline"
)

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
