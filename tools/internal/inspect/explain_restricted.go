package inspect

import (
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/tools/history"
)

// hiddenQueue stands for the name of a queue that the user may not read.
const hiddenQueue = "(hidden)"

// errHidden does not say whether a record is another user's message, or no message.
var errHidden = errors.New("is not a message of a queue that you may read")

// hideConsumers removes the consumers that the user may not see from the message's events.
func (e *explanation) hideConsumers() {
	for i, event := range e.story.Events() {
		if event.Consumer != nil && !e.log.MaySeeConsumerOf(event.Consumer.User) {
			e.story.Events()[i].Consumer = nil
		}
	}
}

// hideRoutes removes the queues that the user may not read from the message's route, with their bindings.
func (e *explanation) hideRoutes() {
	e.route.Queues = slices.DeleteFunc(e.route.Queues, func(q *history.Queue) bool { return !e.log.MayRead(q.ID) })
	readable := make(map[string]bool)
	for _, q := range e.route.Queues {
		readable[q.Name] = true
	}
	for i := range e.route.Steps {
		step := &e.route.Steps[i]
		step.Matched = slices.DeleteFunc(slices.Clone(step.Matched), func(b router.Binding) bool {
			return b.DestinationKind == router.ToQueue && !readable[b.Destination]
		})
	}
}
