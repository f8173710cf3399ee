package role

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

// serveShared serves the clients of another node, in all groups that this node leads now or later.
func (m *member) serveShared(from string, conn net.Conn) {
	relay.Host{
		Serve:     func(client net.Conn) { m.serveRelayed(from, client) },
		Unread:    &m.unread,
		AwaitAcks: m.awaitRelayedAcks,
		StopInterrupted: func() {
			for _, t := range m.terms() {
				t.conns.StopInterrupted()
			}
		},
	}.ServeShared(conn)
}

func (m *member) awaitRelayedAcks(ctx context.Context) {
	var waiting sync.WaitGroup
	for _, t := range m.terms() {
		waiting.Go(func() { t.use(func() { t.broker.AwaitRelayedAcks(ctx) }) })
	}
	waiting.Wait()
}

// drainRelayed begins a stop by closing the clients that this node relays. The groups that it leads begin no long job meanwhile, so that
// all consumers share one wait.
func (m *member) drainRelayed() {
	wait := m.cfg.HandoverWait
	if wait > 0 {
		due := time.Now().Add(wait)
		m.acksDue.Store(&due)
		var holding sync.WaitGroup
		defer holding.Wait()
		ctx, cancel := context.WithDeadline(context.Background(), due)
		defer cancel()
		for _, t := range m.terms() {
			holding.Go(func() { t.use(func() { t.broker.HoldLongJobs(ctx) }) })
		}
	}
	m.relay.Drain(wait)
}

// otherLeaders returns the other nodes that lead a group.
func (m *member) otherLeaders() (names []string) {
	for group := range m.groups.Count() {
		if name, _ := m.groups.Leader(group); name != "" && name != m.cfg.Name && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
