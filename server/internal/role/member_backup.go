package role

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/control"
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
	present, err := groupdir.List(data)
	if err != nil {
		return control.Backup{}, control.Refused(err)
	}
	groups := make([]int, max(m.groups.Count(), slices.Max(present)+1))
	if len(groups) == 1 {
		b, err := m.backupReplica(ctx, 0, to)
		return backup.Result(b, m.node.version, err)
	}
	for i := range groups {
		groups[i] = i
	}
	var leaderless []string
	done, err := backup.Groups(ctx, data, to, m.node.version, groups, func(group int, to string) (store.Backup, error) {
		b, err := m.copyFromLeader(ctx, group, to)
		if err != nil {
			if b, err = m.copyFromAny(ctx, group, to); err == nil {
				leaderless = append(leaderless, strconv.Itoa(group))
			}
		}
		return b, err
	})
	done.Leaderless = strings.Join(leaderless, ", ")
	return done, err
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

func (m *member) backupReplica(ctx context.Context, group int, to string) (store.Backup, error) {
	if node := m.groups.Node(group); node != nil {
		return node.Backup(ctx, to)
	}
	return store.Backup{}, backup.ErrNoReplica
}

// copyFromLeader copies a group from its leader, which has all confirmed messages.
func (m *member) copyFromLeader(ctx context.Context, group int, to string) (done store.Backup, err error) {
	from := func(node string) bool {
		done, err = m.copyFrom(ctx, node, group, to)
		return err == nil
	}
	wait, cancel := context.WithTimeout(ctx, requestWait)
	defer cancel()
	if m.reachLeader(wait, group, func(*term) bool { return from(m.cfg.Name) }, func(l relay.Leader) bool { return from(l.Name) }) {
		return done, nil
	}
	if leader, _ := m.groups.Leader(group); leader != "" {
		return m.copyFrom(ctx, leader, group, to)
	}
	return done, errNoLeader
}

// copyFromAny copies a group from the first node that has a replica.
func (m *member) copyFromAny(ctx context.Context, group int, to string) (store.Backup, error) {
	nodes := []string{m.cfg.Name}
	for _, other := range m.groups.Status().Members {
		if !slices.Contains(nodes, other.Name) {
			nodes = append(nodes, other.Name)
		}
	}
	var failures []error
	for _, node := range nodes {
		done, err := m.copyFrom(ctx, node, group, to)
		if err == nil {
			return done, nil
		}
		failures = append(failures, err)
	}
	return store.Backup{}, errors.Join(failures...)
}

func (m *member) copyFrom(ctx context.Context, node string, group int, to string) (done store.Backup, err error) {
	if node == m.cfg.Name {
		return m.backupReplica(ctx, group, to)
	}
	if done, err = m.fetchGroup(ctx, node, group, to); err != nil {
		err = errors.Join(fmt.Errorf("node %s: %w", node, err), os.RemoveAll(to))
	}
	return done, err
}

// fetchGroup stores and verifies another node's copy of a group. After an error, the caller removes the folder.
func (m *member) fetchGroup(ctx context.Context, node string, group int, to string) (done store.Backup, err error) {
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
	if err := backup.ReceiveFiles(answer.Body, to, func() { stalled.Reset(backupStall) }); err != nil {
		return done, err
	}
	report, err := wal.VerifyWatched(filepath.Join(to, "log"), func(int64) error { return ctx.Err() })
	if err == nil && len(report.Faults) > 0 {
		err = fmt.Errorf("the copy is damaged: %w", report.Faults[0])
	}
	return done, err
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
	dir, err := filepath.Abs(filepath.Join(groupdir.Path(m.node.data, group), store.Outgoing, rand.Text()))
	if err == nil {
		defer os.RemoveAll(dir)
		if err = os.Mkdir(filepath.Dir(dir), 0o750); err == nil || errors.Is(err, fs.ErrExist) {
			done, err = m.backupReplica(r.Context(), group, dir)
		}
	}
	if extend(); err != nil {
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
