package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/selection"
)

// blindSpots counts the messages that a selection may mean, but cannot recognize. Compaction drops the lists of publishers, and takes
// the queues that a message has left out of its route, together with what happened there.
type blindSpots struct {
	log          *logscan.Reader
	completeFrom segment.LSN
	rest         *selection.Filter // the selection without the filters that need such records; nil if it has none

	published, untold *roaring64.Bitmap // see [logscan.Reader.PublishedBy]; nil unless they are needed
	byPublisher       bool              // the selector tests the publisher
	queues            []string
	needsRoutes       bool

	publishers, routes selection.Untold
	scratch            router.Scratch[*history.Queue]
}

func newBlindSpots(log *logscan.Reader, q *logquery.Query, filter *selection.Filter) (b *blindSpots, err error) {
	b = &blindSpots{log: log, completeFrom: log.CompleteFrom(), byPublisher: filter.TestsPublishers(), queues: q.Queues}
	b.needsRoutes = len(q.Queues) > 0 || filter.TestsEndings()
	if q.Publisher != "" || b.byPublisher {
		if b.published, b.untold, err = log.PublishedBy(q.Publisher, filter.Start(log.Log.Find), log.Interrupted); err != nil {
			return nil, err
		}
	}
	if q.Publisher == "" {
		b.published = nil
	}
	if rest := q.Selection; b.needsRoutes || b.untold != nil {
		if rest.Queues, rest.AckedBy, rest.RejectedBy = nil, nil, nil; selection.NeedsOutcomes(&rest) {
			rest.Selector = ""
		}
		b.rest, err = log.Filter(&rest)
	}
	return b, err
}

// candidates returns the records that --publisher may select, or nil for all.
func (b *blindSpots) candidates() *roaring64.Bitmap {
	if b.published == nil {
		return nil
	}
	return roaring64.Or(b.published, b.untold)
}

// admits reports whether a message that has the texts is selected. matches says that it has passed the filter.
func (b *blindSpots) admits(m *storedMessage, matches bool) bool {
	lsn := m.LSN()
	isPublished := b.published == nil || b.published.Contains(uint64(lsn))
	if matches && isPublished || b.rest == nil {
		return matches
	}
	isUntold := b.untold != nil && b.untold.Contains(uint64(lsn)) && !strings.HasPrefix(string(amqp.Keys(m.parts.Keys).Exchange()), ownExchanges)
	passesRest := func() bool { return b.rest.Match(m.Record, b.log.Time, b.log.Queues) }
	switch {
	case isUntold && (matches || b.byPublisher && b.isInQueues(m) && passesRest()):
		b.publishers.Count(lsn)
	case b.needsRoutes && lsn < b.completeFrom && (isPublished || isUntold) && b.hasLostQueue(m) && passesRest():
		b.routes.Count(lsn)
	}
	return false
}

// ownExchanges begins the names of the exchanges for traces, events and logs, whose messages have no publisher.
const ownExchanges = "amq.rabbitmq."

func (b *blindSpots) isInQueues(m *storedMessage) bool {
	return len(b.queues) == 0 || slices.ContainsFunc(m.queues, func(id segment.QueueID) bool {
		name, _ := b.log.QueueName(id)
		return slices.Contains(b.queues, name)
	})
}

// hasLostQueue reports whether the bindings lead to a selected queue that is older than a message, and is not in its route.
func (b *blindSpots) hasLostQueue(m *storedMessage) bool {
	routes := b.log.Topology.Router(m.VHost())
	if routes == nil || m.flags&segment.FlagUnroutable != 0 {
		return false
	}
	exchange, key := amqp.Keys(m.parts.Keys).Split()
	routed := router.Message{Exchange: exchange, Key: key, ExtraKeys: routingkey.Further(&m.header, m.flags, key), Headers: func() (map[string]any, error) {
		table, _ := m.header.Headers()
		return table.Decode()
	}}
	queues, _, _ := routes.Route(nil, &routed, &b.scratch) // a deleted exchange leads nowhere
	return slices.ContainsFunc(queues, func(q *history.Queue) bool {
		return segment.LSN(q.ID) < m.LSN() && (len(b.queues) == 0 && !q.Stream || slices.Contains(b.queues, q.Name)) &&
			!slices.Contains(m.queues, q.ID) && !slices.Contains(m.queues, q.ID.Former())
	})
}

// doubts describes the counted messages. first is the oldest of them.
func (b *blindSpots) doubts() (all []string, first uint64) {
	add := func(u selection.Untold, what string) {
		if u.Messages > 0 {
			all = append(all, fmt.Sprintf("the log no longer has %s of %s, from record %d on; select those by a text or an id, or leave them out with --from",
				what, units.Count(u.Messages, "message"), u.First))
			first = min(cmp.Or(first, uint64(u.First)), uint64(u.First))
		}
	}
	add(b.publishers, "the publishers")
	add(b.routes, "the former queues and outcomes")
	return all, first
}
