package role

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/backupstream"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/role/backup"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

const (
	// backupPath is where a node asks another for a copy of a group. The answer is a tar stream, described by backupHeader.
	backupPath   = "/cluster/backup/"
	backupHeader = "Millrace-Backup"
	// backupStall is how long such a stream may make no progress.
	backupStall = time.Minute
	// confirmedPath is where a follower asks the leader of group 0 for [cluster.Node.Confirmed].
	confirmedPath = "/cluster/confirmed"
	// catchUpInterval is the time between two checks whether a replica has all confirmed records.
	catchUpInterval = 20 * time.Millisecond
)

// memberOperator answers the control socket of a member, whether it leads or not. Its backups cover all groups.
type memberOperator struct{ member *member }

// ServeHTTP implements http.Handler.
func (o memberOperator) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.member.route(w, r, relay.Client{Protocol: relay.Operator})
}

// Backup implements control.Operator.
func (o memberOperator) Backup(ctx context.Context, to string) (control.Backup, error) {
	m, data := o.member, o.member.node.data
	groups, err := m.groupsToCopy()
	if err != nil {
		return control.Backup{}, control.Refused(err)
	}
	if len(groups) == 1 {
		asked, current := time.Now(), m.catchUp(ctx)
		b, err := m.backupReplica(ctx, 0, to)
		if current {
			b.Stale, b.Time = false, asked
		}
		return backup.Result(b, m.node.version, err)
	}
	return backup.Groups(ctx, data, to, m.node.version, groups, func(group int, to string) (store.Backup, error) {
		return m.copyGroup(ctx, group, func(node string) (store.Backup, error) { return m.copyFrom(ctx, node, group, to) })
	})
}

// groupsToCopy lists the groups that the node knows or has a folder of.
func (m *member) groupsToCopy() (groups []int, err error) {
	present, err := groupdir.List(m.node.data)
	if err != nil {
		return nil, err
	}
	for group := range max(m.groups.Count(), slices.Max(present)+1) {
		groups = append(groups, group)
	}
	return groups, nil
}

// sendBackup implements admin.Backup.
func (m *member) sendBackup(ctx context.Context, to io.Writer) error {
	return backup.Send(ctx, to, m.node.data, m.node.logger, m.sendGroups)
}

// sendGroups streams what memberOperator.Backup would write.
func (m *member) sendGroups(ctx context.Context, s *backup.Sender) (done backupstream.Summary, err error) {
	groups, err := m.groupsToCopy()
	if err != nil {
		return done, err
	}
	source := func(group int) copyFunc {
		return func(node string) (store.Backup, error) {
			b, err := m.sendFrom(ctx, node, group, s)
			if err == nil && node != m.cfg.Name {
				done.Fetched = append(done.Fetched, group)
			}
			return b, err
		}
	}
	if len(groups) == 1 {
		var b store.Backup
		if asked := time.Now(); m.catchUp(ctx) { // its own copy can be linked, and spares the leader
			b, err = source(0)(m.cfg.Name)
			b.Stale, b.Time = false, asked
		} else {
			b, err = m.copyGroup(ctx, 0, source(0))
		}
		done.Backup, err = backup.Result(b, m.node.version, err)
		return done, err
	}
	done.Backup, err = backup.EachGroup(ctx, m.node.version, groups, func(group int) (store.Backup, error) {
		var known uint64 // the directory's revision just before it is copied
		if directory := m.directory.Control(); group == 0 && directory != nil {
			known = directory.State().Revision().Record
		}
		b, err := m.copyGroup(ctx, group, source(group))
		done.Outdated = b.Stale && known > uint64(b.Last) // group 0 comes last
		return b, err
	})
	return done, backup.MarkRefused(err)
}

// catchUp waits briefly until this node has all that group 0 had confirmed at the call, and reports whether it has.
func (m *member) catchUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, requestWait)
	defer cancel()
	node := m.groups.Node(0)
	var confirmed uint64
	own := func(*term) bool { return awaitLease(ctx, node) }
	other := func(leader relay.Leader) bool {
		answer, err := m.post(ctx, leader, confirmedPath, nil)
		return err == nil && json.Unmarshal(answer, &confirmed) == nil
	}
	if !m.reachLeader(ctx, 0, own, other) {
		return false
	}
	for node.Status().Committed < confirmed {
		if !chans.Sleep(ctx, catchUpInterval) {
			return false
		}
	}
	return true
}

// serveConfirmed is the leader's side of catchUp.
func (m *member) serveConfirmed(w http.ResponseWriter, _ *http.Request) {
	if last, known := m.groups.Node(0).Confirmed(); known {
		fmt.Fprint(w, uint64(last))
	} else {
		http.Error(w, errNoLeader.Error(), http.StatusServiceUnavailable)
	}
}

// awaitLease reports whether a replica leads, and no other can. It waits briefly for a leader's next heartbeats.
func awaitLease(ctx context.Context, node *cluster.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, requestWait)
	defer cancel()
	for {
		if _, known := node.Confirmed(); known {
			return true
		}
		if node.Status().Role != api.RoleLeader || !chans.Sleep(ctx, catchUpInterval) {
			return false
		}
	}
}

// sendFrom streams one node's replica of a group. That of another node never touches this node's disk.
func (m *member) sendFrom(ctx context.Context, node string, group int, s *backup.Sender) (store.Backup, error) {
	if node != m.cfg.Name {
		return m.fetchGroup(ctx, node, group, func(files io.Reader) error { return s.Forward(group, files) })
	}
	if m.groups.Node(group) == nil {
		return store.Backup{}, backup.ErrNoReplica
	}
	return s.Local(group, func(ctx context.Context, to string) (store.Backup, error) { return m.backupReplica(ctx, group, to) })
}

// CopyIndex implements control.IndexCopier. A name below groups/N asks for the index of that group.
func (o memberOperator) CopyIndex(name string) error {
	group := 0
	for n := 1; n < groupdir.Max && group == 0; n++ {
		if filepath.Dir(name) == groupdir.Path("", n) {
			group, name = n, filepath.Base(name)
		}
	}
	node := o.member.groups.Node(group)
	if node == nil {
		return backup.ErrNoReplica
	}
	var err error
	if t, _ := o.member.serving(group); t == nil || !t.use(func() { err = t.broker.CopyIndex(name) }) {
		err = node.CopyIndex(name)
	}
	return backup.MarkRefused(err)
}

// backupReplica copies this node's replica of a group. The copy counts as stale unless the node leads with a lease.
func (m *member) backupReplica(ctx context.Context, group int, to string) (store.Backup, error) {
	node := m.groups.Node(group)
	if node == nil {
		return store.Backup{}, backup.ErrNoReplica
	}
	leads := awaitLease(ctx, node)
	done, err := node.Backup(ctx, to)
	if !leads {
		done = done.AsStale()
	}
	return done, err
}

// copyFunc copies one node's replica of a group.
type copyFunc func(node string) (store.Backup, error)

// copyGroup copies a group from its leader. Failing that, it takes any replica, which counts as stale.
func (m *member) copyGroup(ctx context.Context, group int, copyFrom copyFunc) (store.Backup, error) {
	b, err := m.copyFromLeader(ctx, group, copyFrom)
	if err != nil && ctx.Err() == nil {
		b, err = m.copyFromAny(copyFrom)
		b = b.AsStale()
	}
	return b, err
}

// copyFromLeader copies a group from its leader, which has all confirmed messages.
func (m *member) copyFromLeader(ctx context.Context, group int, copyFrom copyFunc) (done store.Backup, err error) {
	from := func(node string) bool {
		done, err = copyFrom(node)
		return err == nil
	}
	wait, cancel := context.WithTimeout(ctx, requestWait)
	defer cancel()
	if m.reachLeader(wait, group, func(*term) bool { return from(m.cfg.Name) }, func(l relay.Leader) bool { return from(l.Name) }) {
		return done, nil
	}
	if leader, _ := m.groups.Leader(group); leader != "" {
		return copyFrom(leader)
	}
	return done, errNoLeader
}

// copyFromAny copies a group from the first node that has a replica. Nodes that are down come last, since a frozen one takes long to fail.
func (m *member) copyFromAny(copyFrom copyFunc) (store.Backup, error) {
	var nodes []string
	for _, node := range slices.Concat([]string{m.cfg.Name}, m.nodesUp(), m.roster.Names()) {
		if !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	var failures []error
	for _, node := range nodes {
		done, err := copyFrom(node)
		if err == nil {
			return done, nil
		}
		failures = append(failures, err)
	}
	return store.Backup{}, errors.Join(failures...)
}

// copyFrom stores one node's replica of a group, and verifies it if it comes from another node.
func (m *member) copyFrom(ctx context.Context, node string, group int, to string) (done store.Backup, err error) {
	if node == m.cfg.Name {
		return m.backupReplica(ctx, group, to)
	}
	done, err = m.fetchGroup(ctx, node, group, func(files io.Reader) error {
		if err := backup.ReceiveFiles(files, to); err != nil {
			return err
		}
		report, err := wal.VerifyWatched(filepath.Join(to, "log"), func(int64) error { return ctx.Err() })
		if err == nil && len(report.Faults) > 0 {
			err = fmt.Errorf("the copy is damaged: %w", report.Faults[0])
		}
		return err
	})
	if err != nil {
		err = errors.Join(err, os.RemoveAll(to))
	}
	return done, err
}

// fetchGroup passes another node's copy of a group to receive.
func (m *member) fetchGroup(ctx context.Context, node string, group int, receive func(files io.Reader) error) (done store.Backup, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("node %s: %w", node, err)
		}
	}()
	stream, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(backupStall, cancel)
	defer stalled.Stop()
	answer, err := m.relay.Fetch(stream, relay.Leader{Name: node}, backupPath+strconv.Itoa(group), nil)
	if err != nil {
		return done, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(answer.Body, 1<<10)) // a partial message is still useful
		return done, errors.New(cmp.Or(strings.TrimSpace(string(text)), answer.Status))
	}
	if err := json.Unmarshal([]byte(answer.Header.Get(backupHeader)), &done); err != nil {
		return done, err
	}
	if group > 0 && done.Last == 0 { // the node has not got its first copy
		return done, backup.ErrNoReplica
	}
	return done, receive(watchedReader{answer.Body, stalled})
}

// watchedReader runs a timer for backupStall during each read.
type watchedReader struct {
	from    io.Reader
	stalled *time.Timer
}

func (r watchedReader) Read(p []byte) (int, error) {
	r.stalled.Reset(backupStall)
	defer r.stalled.Stop()
	return r.from.Read(p)
}

// serveBackup is the other node's side of fetchGroup. A start removes the links that a crash has left behind.
func (m *member) serveBackup(w http.ResponseWriter, r *http.Request) {
	group, err := strconv.Atoi(r.PathValue("group"))
	if err != nil || m.groups.Node(group) == nil {
		http.Error(w, backup.ErrNoReplica.Error(), http.StatusNotFound)
		return
	}
	conn := http.NewResponseController(w)
	_ = conn.SetReadDeadline(time.Time{}) // the server's deadlines would end a long answer
	extend := func() { _ = conn.SetWriteDeadline(time.Now().Add(backupStall)) }
	var done store.Backup
	dir, err := groupdir.OutgoingPath(groupdir.Path(m.node.data, group))
	if err == nil {
		defer os.RemoveAll(dir)
		done, err = m.backupReplica(r.Context(), group, dir)
	}
	extend()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	head, _ := json.Marshal(done) // numbers and a time
	w.Header().Set(backupHeader, string(head))
	if err := backup.SendFiles(w, dir, extend); err != nil {
		m.node.logger.Warn("backup not sent", "group", group, "error", err)
		panic(http.ErrAbortHandler) // so that the receiver sees no regular end
	}
}
