package role

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/cluster/directory"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

// directoryPath is where nodes exchange revisions of the directory.
const directoryPath = "/cluster/directory"

const (
	// spreadTimeout is how long a change of access waits for the other groups. It outlasts the lease of a leader that is cut off.
	spreadTimeout = 10 * time.Second
	// refreshTimeout is how long a new leader waits for nodes that do not answer, if group 0's leader is among them.
	refreshTimeout = 500 * time.Millisecond
	// firstDirectoryWait is how long after a node's start its new leaders wait for group 0.
	firstDirectoryWait = 5 * time.Second
)

// openDirectory creates the node's view of the directory.
func (m *member) openDirectory(cfg *Settings, logins []access.Step) {
	m.directory = directory.New(directory.Config{
		Peers:   m.withoutSelf(m.roster.Names()),
		Cluster: m.clusterID, Ask: m.askForDirectory, Up: m.nodesUp, Logger: m.node.logger,
		Access: access.Config{LoopbackUsers: cfg.Broker.LoopbackUsers, Steps: logins},
	})
	m.nodeRequests.HandleFunc("POST "+directoryPath, m.serveDirectory)
}

func (m *member) clusterID() string { return m.groups.Node(0).ClusterID() }

// shareDirectory exchanges the directory with the other nodes once there are several groups.
func (m *member) shareDirectory() {
	if m.groups.AwaitSeveral(m.running) {
		m.directory.Run(m.running)
	}
}

func (m *member) askForDirectory(ctx context.Context, node string, message []byte) ([]byte, error) {
	return m.post(ctx, relay.Leader{Name: node}, directoryPath+"?from="+url.QueryEscape(m.cfg.Name), message)
}

func (m *member) serveDirectory(w http.ResponseWriter, r *http.Request) {
	message, err := io.ReadAll(r.Body)
	if err == nil {
		message, err = m.directory.Answer(r.Context(), r.URL.Query().Get("from"), message)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	_, _ = w.Write(message) // if the other node has gone, it asks again
}

// joinDirectory brings a new term and the node's view of the directory up to date with each other, before the term serves. It fails
// if the term ends first.
func (m *member) joinDirectory(t *term) error {
	if t.group == 0 {
		_, err := m.offerDirectory(t)
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	t.clients.Go(func() {
		defer cancel()
		<-t.broker.TermDone()
	})
	m.directory.Offer(t.broker.Access())
	if first, _ := m.serving(0); first == nil || !first.broker.Leads() {
		m.awaitFirstDirectory(ctx)
		firstLeader, _ := m.groups.Leader(0)
		refreshing, stop := context.WithTimeout(ctx, refreshTimeout)
		m.directory.Refresh(refreshing, firstLeader)
		stop()
	}
	if err := m.reclaimHosts(ctx, t); err != nil {
		return err
	}
	wait, err := m.directory.Follow(ctx, t.broker.CopyDirectory)
	t.clients.Go(wait)
	return err
}

// awaitFirstDirectory gives group 0 time to elect a leader after the node's start. If all nodes have restarted, a change that a group
// has missed is in no node's view until then.
func (m *member) awaitFirstDirectory(ctx context.Context) {
	ctx, cancel := context.WithDeadline(ctx, m.started.Add(firstDirectoryWait))
	defer cancel()
	if reply, err := m.call(ctx, 0, &call{Revision: true}, firstDirectoryWait); err == nil {
		m.directory.Await(ctx, reply.Revision)
	}
}

// offerDirectory gives the node's view what a term of group 0 has committed, and returns its revision.
func (m *member) offerDirectory(t *term) (access.Revision, error) {
	s, lsn, err := t.broker.SafeAccess()
	if err != nil {
		return access.Revision{}, err
	}
	s = m.revisionAt(s, lsn)
	m.directory.Offer(s)
	return s.Revision(), nil
}

// reclaimHosts keeps a group from deleting the virtual hosts that group 0 has lost in a recovery or a restore. It returns when the node's
// view has them again, or with the error of ctx.
func (m *member) reclaimHosts(ctx context.Context, t *term) error {
	for attempts := 0; m.directory.Await(ctx, access.Revision{}); attempts++ {
		lost := t.broker.Access().LostIn(m.directory.Control().State())
		if len(lost) == 0 {
			return nil
		}
		reply, err := m.call(ctx, 0, &call{Reclaim: lost}, clientWait)
		if err == nil && m.directory.Await(ctx, reply.Revision) {
			return nil
		}
		if ctx.Err() == nil && attempts%60 == 0 {
			m.node.logger.Error("a group does not serve until group 0 has its virtual hosts again", "group", t.group, "error", err)
		}
		if !chans.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
	return ctx.Err()
}

// revisionAt marks group 0's state as the directory after a record.
func (m *member) revisionAt(s *access.State, lsn segment.LSN) *access.State {
	s, _ = s.With(access.NoteDirectory{Revision: access.Revision{Cluster: m.clusterID(), Record: uint64(lsn)}}) // cannot fail
	return s
}

// Spread implements topology.Groups.
func (g ownGroup) Spread(s *access.State, lsn segment.LSN) error {
	m := g.member
	s = m.revisionAt(s, lsn)
	m.directory.Offer(s) // before counting the groups, so that a group that is formed meanwhile gets the change
	if m.groups.Count() == 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(g.ctx, spreadTimeout)
	defer cancel()
	return m.directory.Spread(ctx, s, m.leadsAnyGroup)
}

func (m *member) leadsAnyGroup(node string) bool {
	for group := range m.groups.Count() {
		if leader, _ := m.groups.Leader(group); leader == node {
			return true
		}
	}
	return false
}
