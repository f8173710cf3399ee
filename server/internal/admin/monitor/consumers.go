package monitor

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Channel is a channel of a connection.
type Channel struct {
	broker.SessionView
	Of *Connection
}

// Name is how operators call the channel.
func (c *Channel) Name() string { return broker.ChannelName(c.Of.Name, c.Number) }

// Channels returns the channels of connections.
func Channels(of []Connection) []Channel {
	var all []Channel
	for i := range of {
		for _, s := range of[i].Sessions() {
			all = append(all, Channel{s, &of[i]})
		}
	}
	return all
}

// Consumer is a subscription.
type Consumer struct {
	broker.ConsumerView
	Of *Channel
}

// Consumers returns the subscriptions of channels.
func Consumers(of []Channel) []Consumer {
	var all []Consumer
	for i := range of {
		for _, c := range of[i].Consumers {
			all = append(all, Consumer{c, &of[i]})
		}
	}
	return all
}

// ConsumersOf returns the subscriptions to a queue, those with the most unacked messages first.
func (m *Monitor) ConsumersOf(q *Queue) []Consumer {
	all := slices.DeleteFunc(Consumers(Channels(m.Connections())), func(c Consumer) bool { return c.Queue != q.Name || c.Of.Of.VHost != q.VHost })
	slices.SortStableFunc(all, func(a, b Consumer) int { return cmp.Compare(b.Unsettled, a.Unsettled) })
	return all
}

// Policies are those that apply to the queue.
func (q *Queue) Policies() policy.Applied { return q.settings().policies }

// applied is what is in force for a queue.
type applied struct {
	settings policy.Settings
	policies policy.Applied
}

func (q *Queue) settings() *applied {
	if q.applied == nil {
		q.applied = &applied{}
		q.applied.settings, q.applied.policies = q.in.SettingsOf(q.host, &q.Declaration)
	}
	return q.applied
}

// DeadLetters tells where the queue's dead messages go; key is empty if they keep theirs.
func (q *Queue) DeadLetters() (exchange, key string, ok bool) {
	s := &q.settings().settings
	return s.DeadLetterExchange.Value, s.DeadLetterRoutingKey.Value, s.DeadLetterExchange.OK
}

// Growth returns the change in the number of messages per second. It includes messages that expire or are dropped.
func (q *Queue) Growth() float64 {
	if q.Activity.Span == 0 {
		return 0
	}
	return float64(q.Activity.Grown) * 1000 / float64(q.Activity.Span)
}

// EmptyIn tells when the queue will be empty if it goes on like this.
func (q *Queue) EmptyIn() (time.Duration, bool) {
	shrinks := -q.Growth()
	if shrinks <= 0 || q.Ready == 0 {
		return 0, false
	}
	return time.Duration(float64(q.Ready) / shrinks * float64(time.Second)), true
}

// Capacity estimates how well the queue's consumers keep up, from 0 to 1.
func (q *Queue) Capacity() float64 {
	return state.Capacity(q.Consumers, q.Ready > 0 && !q.Stream, func() queue.Activity { return q.Activity })
}

// OwnedBy returns the connection whose exclusive queue it is.
func (q *Queue) OwnedBy() (Connection, bool) {
	c, ok := q.ExclusiveTo.(*broker.Connection)
	if !ok || c.Facts() == nil {
		return Connection{}, false
	}
	return Connection{Connection: c, Facts: c.Facts(), Name: c.Facts().Name(), VHost: q.VHost, User: c.User().Name}, true
}
