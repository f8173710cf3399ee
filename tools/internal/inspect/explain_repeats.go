package inspect

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// Repeated events are counted instead of listed. A poison message can be requeued thousands of
// times, or cycle through a dead-letter exchange.

// Up to fewReturns requeues are listed one by one, and up to fewConsumers consumers are named.
const (
	fewReturns   = 3
	fewConsumers = 3
)

// fewRetries are shown one by one.
const fewRetries = 10

// runs splits the events of a queue into lines. A long series of requeues and retries gives at most one run of each kind. Any other
// event is a run of its own.
func runs(events []history.Event, id segment.QueueID) (cut [][]history.Event) {
	var series []history.Event
	flush := func() {
		only := func(what history.Happening) []history.Event {
			return slices.DeleteFunc(slices.Clone(series), func(e history.Event) bool { return e.What != what })
		}
		if returned, retries := only(history.Returned), only(history.Retrying); len(returned) > fewReturns || len(retries) > fewRetries {
			cut = append(cut, slices.DeleteFunc([][]history.Event{returned, retries}, func(run []history.Event) bool { return len(run) == 0 })...)
		} else {
			cut = slices.AppendSeq(cut, slices.Chunk(series, 1))
		}
		series = nil
	}
	for _, event := range events {
		switch {
		case event.Queue != id:
		case event.What == history.Returned || event.What == history.Retrying:
			series = append(series, event)
		default:
			flush()
			cut = append(cut, []history.Event{event})
		}
	}
	flush()
	return cut
}

// examples returns the queues to show. If there are many, one queue stands for all that have the same events, and more counts the others.
func (e *explanation) examples() (shown []segment.QueueID, more map[segment.QueueID]int) {
	queues := e.allQueues()
	if len(queues) <= display.MaxQueues {
		return queues, nil
	}
	happened := map[segment.QueueID]string{}
	for _, event := range e.story.Events() {
		if !strings.HasSuffix(happened[event.Queue], " "+string(event.What)) {
			happened[event.Queue] += " " + string(event.What)
		}
	}
	first := map[string]segment.QueueID{}
	more = map[segment.QueueID]int{}
	for _, id := range queues {
		if example, ok := first[happened[id]]; ok {
			more[example]++
			continue
		}
		first[happened[id]] = id
		shown = append(shown, id)
	}
	return shown, more
}

// allQueues returns the queues that the message was routed or restored to.
func (e *explanation) allQueues() []segment.QueueID {
	queues := slices.Clip(e.queues)
	for _, event := range e.story.Events() {
		if event.What == history.Restored && !slices.Contains(queues, event.Queue) {
			queues = append(queues, event.Queue)
		}
	}
	return queues
}

// countRequeues returns how often a message was requeued in a queue.
func countRequeues(events []history.Event, id segment.QueueID) (n int) {
	for _, event := range events {
		if event.Queue == id && event.What == history.Returned {
			n++
		}
	}
	return n
}

// requeuesText summarizes a run of requeues and their consumers.
func requeuesText(run []history.Event, out terminal.Terminal) string {
	last := run[len(run)-1]
	text := fmt.Sprintf("%s %d times, last at %s, record %d", out.Paint(terminal.Yellow, "requeued"), len(run), display.Time(last.Time), last.LSN)
	var names []string // in their order
	times := map[string]int{}
	for _, event := range run {
		if event.Consumer == nil {
			continue
		}
		name := display.Consumer(event.Consumer)
		if times[name]++; times[name] == 1 {
			names = append(names, name)
		}
	}
	switch {
	case len(names) == 0:
		return text
	case len(names) == 1:
		return text + ", from " + names[0]
	case len(names) > fewConsumers:
		return fmt.Sprintf("%s, from %d consumers, last from %s", text, len(names), display.Consumer(last.Consumer))
	}
	for i, name := range names {
		names[i] = fmt.Sprintf("%d from %s", times[name], name)
	}
	return text + ": " + strings.Join(names, ", ")
}

// routeCounts counts the routes of a chain of dead letters, so that a cycle is printed only a few times.
type routeCounts struct {
	times   map[string]int
	omitted int         // messages that were not printed
	last    segment.LSN // the last of these
}

// isNew counts a message's route, and reports whether it is still rare enough to print.
func (w *routeCounts) isNew(e *explanation) bool {
	var way strings.Builder
	m := e.message()
	fmt.Fprintf(&way, "%q %q %q", m.Exchange, m.RoutingKey, m.Queues)
	for _, id := range e.queues {
		var happened []string
		for _, event := range e.story.Events() {
			if event.Queue == id && !slices.Contains(happened, string(event.What)) {
				happened = append(happened, string(event.What))
			}
		}
		fmt.Fprintf(&way, " %q", happened)
	}
	if w.times == nil {
		w.times = map[string]int{}
	}
	if w.times[way.String()]++; w.times[way.String()] <= fewReturns {
		return true
	}
	w.omitted, w.last = w.omitted+1, m.LSN
	return false
}

// printOmitted prints how many messages were not shown.
func (w *routeCounts) printOmitted(out io.Writer) {
	if w.omitted > 0 {
		_ = display.Printf(out, "\n%s more took the same routes; the last is message %d\n", units.Count(w.omitted, "message"), w.last)
	}
}
