package load

import (
	"cmp"
	"crypto/rand"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// ownPrefix begins each name that the generator makes up.
const ownPrefix = "millrace-bench."

// leftoverTime is how long the queues of a failed or killed run stay. No later run knows their names.
const leftoverTime = 24 * time.Hour

// Isolate gives the run names that no other run has. A run that only publishes or only consumes keeps the workload's fixed names,
// by which the two find each other.
func (w *Workload) Isolate() {
	if w.Run == "" && (w.Mode != ModePublish && w.Mode != ModeConsume || w.QueueName != "" || w.Existing != nil) {
		w.Run, w.isolated = strings.ToLower(rand.Text()[:6]), true
	}
}

// prefix begins the names that are made up for this run. A random id replaces the workload's name: each message carries its queue's
// name, and a longer one costs the smallest messages a few percent.
func (w *Workload) prefix() string {
	switch {
	case w.isolated:
		return ownPrefix + w.Run
	case w.Run != "":
		return ownPrefix + w.Name + "." + w.Run
	}
	return ownPrefix + w.Name
}

func (w *Workload) queueName(queue int) string {
	switch {
	case w.Recording != nil:
		return w.Recording.Queues[queue].Name
	case w.Existing != nil:
		return w.Existing.Queues[queue]
	case w.superStream:
		return w.superStreamName() + "-" + strconv.Itoa(queue)
	case w.QueueName != "" && w.Queues == 1:
		return w.QueueName
	}
	return cmp.Or(w.QueueName, w.prefix()) + "." + strconv.Itoa(queue)
}

// nameOf names the queues and then the idle ones.
func (w *Workload) nameOf(i int) string {
	if i < w.Queues || w.Recording != nil {
		return w.queueName(i)
	}
	return w.prefix() + ".idle." + strconv.Itoa(i-w.Queues)
}

func (w *Workload) superStreamName() string { return cmp.Or(w.QueueName, w.prefix()+".super") }

func (w *Workload) exchangeName() string {
	switch w.Exchange {
	case ExchangeDefault:
		return ""
	case ExchangeExisting:
		return w.Existing.Exchange
	}
	return w.prefix()
}

// isUnique reports whether no other run can have a name.
func (w *Workload) isUnique(name string) bool {
	return w.isolated && strings.HasPrefix(name, w.prefix())
}

// withExpiry adds an expiry to the arguments of a queue that no later run would delete. A stream cannot have one.
func (w *Workload) withExpiry(name string, arguments amqp.Table) amqp.Table {
	if !w.isolated && w.Instances == 0 || !strings.HasPrefix(name, w.prefix()) || w.keepsConsumed() {
		return arguments
	}
	all := amqp.Table{"x-expires": (leftoverTime + w.WarmUp + w.Duration).Milliseconds()}
	maps.Copy(all, arguments)
	return all
}
