package server

import (
	"context"
	"time"

	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// closeGrace is how long the clients of a term that has ended may take to read and answer the news. The data folder stays closed until
// they have gone.
const closeGrace = 100 * time.Millisecond

// leader is a term as the cluster sees it.
type leader struct {
	member *member
	term   *term
}

// lead opens the data folder as a broker.
func (m *member) lead(takeover cluster.Takeover) (cluster.Leader, error) {
	<-m.opened
	s, cfg := m.server, m.server.config.Load()
	open := cfg.broker()
	open.Cluster, open.Node, open.Clock.Start = takeover.Cluster, m.name, takeover.Now
	open.NoFirstStart = !takeover.Founding || s.definitions.hasUsers
	t, err := s.openTerm(cfg, open, func(t *term) error {
		if isClosed(m.defined) { // otherwise the warnings follow the definitions, which may remove their cause
			t.logAccessWarnings()
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return leader{m, t}, nil
}

// serving returns the term that serves, or nil, and a channel that is closed when that changes.
func (m *member) serving() (*term, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.term, m.mu.changed
}

func (m *member) setServing(t *term) {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.mu.changed)
	m.mu.term, m.mu.changed = t, make(chan struct{})
}

// Serve implements cluster.Leader.
func (l leader) Serve() {
	s := l.member.server
	s.mu.Lock()
	defer s.mu.Unlock()
	l.term.reconfigure(s.config.Load()) // the settings may have changed since the term was opened
	l.member.setServing(l.term)
	l.term.bridges.Start()
}

// Drain implements cluster.Leader. New clients wait for the next leader.
func (l leader) Drain(ctx context.Context) {
	l.member.setServing(nil)
	l.term.bridges.Stop(ctx) // first, because they need the broker to settle what is under way
	l.term.broker.Drain(ctx)
}

// Close implements cluster.Leader.
func (l leader) Close() error {
	t := l.term
	l.member.setServing(nil)
	t.refuse()
	t.cancelLogins()
	defer time.AfterFunc(closeGrace, func() {
		t.cut()
		t.conns.Abort()
	}).Stop()
	t.bridges.Abort()
	return t.close()
}

// Backup implements cluster.Leader.
func (l leader) Backup(ctx context.Context, to string) (store.Backup, error) {
	return l.term.broker.Backup(ctx, to)
}

// Now implements cluster.Leader.
func (l leader) Now() int64 { return l.term.broker.Now() }

// memberFolder is the data folder of a member in any role.
type memberFolder struct{ member *member }

// Backup implements folder.
func (f memberFolder) Backup(ctx context.Context, to string) (store.Backup, error) {
	return f.member.node.Backup(ctx, to)
}

// CopyIndex implements folder.
func (f memberFolder) CopyIndex(name string) error {
	if t, _ := f.member.serving(); t != nil && t.enter(&t.requests) {
		defer t.requests.Done()
		return t.broker.CopyIndex(name)
	}
	return f.member.node.CopyIndex(name)
}
