package role

import (
	"context"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// closeGrace is how long the clients of a term that has ended may take to complete the close handshake. The data folder stays closed until
// they have disconnected.
const closeGrace = 100 * time.Millisecond

// leader adapts a term to cluster.Leader.
type leader struct {
	member   *member
	term     *term
	starting *sync.WaitGroup    // the goroutine of Serve, which ends with the term at the latest
	cancel   context.CancelFunc // cancels the term's waits for other groups
}

// lead opens a group's folder as a broker.
func (m *member) lead(group int, takeover cluster.Takeover) (cluster.Leader, error) {
	<-m.opened
	n, cfg := m.node, m.node.settings.Load()
	open := cfg.Broker
	open.Cluster, open.Node, open.Clock.Start = takeover.Cluster, m.cfg.Name, takeover.Now
	open.NoFirstStart = !takeover.Founding || n.definitions.hasUsers
	open.Identity = m.clusterID
	open.Alarms.Sources.Unread = m.unread.Memory
	ctx, cancel := context.WithCancel(m.running)
	open.Groups, open.ExportEvents = ownGroup{m, group, ctx}, m.exportEvents
	if group != 0 { // its users and its name come from the directory
		open.Data, open.Logger = groupdir.Path(n.data, group), n.logger.With("group", group)
		open.NoFirstStart, open.NewClusterName = true, ""
	}
	t, err := n.openTerm(cfg, open, m, func(t *term) error {
		if group == 0 && chans.Closed(m.defined) { // otherwise the warnings follow the definitions, which may remove their cause
			t.logAccessWarnings()
		}
		return nil
	})
	if err != nil {
		cancel()
		return nil, err
	}
	return leader{m, t, new(sync.WaitGroup), cancel}, nil
}

// serving says which term of this node serves a group.
type serving struct {
	term    *term         // nil if there is none
	changed chan struct{} // closed and replaced when term changes
}

// serving returns the term that serves a group, or nil, and a channel that is closed when that changes.
func (m *member) serving(group int) (*term, <-chan struct{}) {
	if group < 0 || group >= groupdir.Max {
		return nil, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.serving[group].term, m.mu.serving[group].changed
}

// terms returns the terms that serve, in the order of their groups.
func (m *member) terms() (all []*term) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range &m.mu.serving {
		if s.term != nil {
			all = append(all, s.term)
		}
	}
	return all
}

func (m *member) setServing(group int, t *term) {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.mu.serving[group].changed)
	m.mu.serving[group] = serving{t, make(chan struct{})}
}

// Serve implements cluster.Leader. Clients are admitted once the group has the newest directory.
func (l leader) Serve() {
	l.term.broker.StartUploads()
	l.starting.Go(func() {
		if l.member.joinDirectory(l.term) == nil {
			l.admitClients()
		}
	})
}

func (l leader) admitClients() {
	n := l.member.node
	n.mu.Lock()
	defer n.mu.Unlock()
	l.term.reconfigure(n.settings.Load()) // the settings may have changed since the term was opened
	l.member.setServing(l.term.group, l.term)
	l.term.bridges.Start()
}

// FinishDeliveries implements cluster.Leader. New clients are still admitted, so that they can publish.
func (l leader) FinishDeliveries(ctx context.Context) {
	if due := l.member.acksDue.Load(); due != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, *due)
		defer cancel()
	}
	l.term.broker.FinishDeliveries(ctx)
}

// Drain implements cluster.Leader. New clients wait for the next leader.
func (l leader) Drain(ctx context.Context) {
	l.starting.Wait()
	l.member.setServing(l.term.group, nil)
	l.term.bridges.Stop(ctx) // first, because they need the broker to settle the messages in flight
	l.term.broker.Drain(ctx)
}

// Close implements cluster.Leader.
func (l leader) Close() error {
	t := l.term
	l.cancel()
	l.starting.Wait()
	l.member.setServing(t.group, nil)
	t.refuse()
	t.cancelLogins()
	defer time.AfterFunc(closeGrace, func() {
		t.abortRequests()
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

// AdjustTime implements cluster.Leader.
func (l leader) AdjustTime(by time.Duration) { l.term.broker.AdjustTime(by) }

// SetAhead implements cluster.Leader.
func (l leader) SetAhead(by time.Duration) { l.term.broker.TimeOfDay().SetAhead(by) }
